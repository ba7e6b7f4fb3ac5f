package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/drain"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A workload is unusual and healthy. It begins while the doctor is examining again and again.
type workload struct {
	name string
	note Cause // that the doctor has to note at some time, unless it is ""
	run  func(r *rig)
}

// A workload is watched for so long, which is more than any patience of the doctor but a listener's time limit.
const watched = 150 * time.Second

var workloads = []workload{
	{"a listener needs 45 s", StuckMember, func(r *rig) {
		r.consume("m", options{Handler: taking(45 * time.Second)})
		r.produce("T", 50*time.Second)
	}},
	{"a listener needs 45 s for each of many messages", "", func(r *rig) {
		r.consume("m", options{Handler: taking(45 * time.Second)})
		r.produce("T", 3*time.Second)
	}},
	{"an orderly listener needs 45 s for each of a batch", StuckMember, func(r *rig) {
		r.send(4, "a", 0, 1)
		r.consume("m", options{Orderly: true, Handler: taking(45 * time.Second)})
	}},
	{"one message takes minutes while the others pass", StuckMember, func(r *rig) {
		r.consume("m", options{Handler: hangOn(1)})
		r.produce("T", time.Second)
	}},
	{"a gRPC consumer works on a message within its invisible time", StuckMember, func(r *rig) {
		r.startAtZero("G", 2)
		r.send(1, "a", 0)
		r.joinGRPC("host@1@0@a", "G", "*").receive(1, false)
	}},
	{"nobody has sent the tag yet", FilterMatchesNothing, func(r *rig) {
		r.consume("m", options{Subscriptions: wants("T", "refund")})
		r.produce("T", time.Second, "TAGS", "paid")
	}},
	{"the tag differs from the sent one in a letter", FilterMatchesNothing, func(r *rig) {
		r.consume("m", options{Subscriptions: wants("T", "TagB")})
		r.produce("T", time.Second, "TAGS", "TagA")
	}},
	{"a condition is rarely true", FilterMatchesNothing, func(r *rig) {
		r.consume("m", options{Subscriptions: map[string]client.Expression{"T": client.SQL("price > 1000")}})
		r.produce("T", time.Second, "price", "5")
	}},
	{"a group is online and its topic is idle", "", func(r *rig) { r.consume("m", options{}) }},
	{"a group was created and never ran", GroupOffline, func(r *rig) {
		r.startAtZero("G", 2)
		r.produce("T", time.Second)
	}},
	{"a batch job has ended until tomorrow", GroupOffline, func(r *rig) {
		r.produce("T", time.Second)
		job := r.consume("m", options{})
		time.Sleep(10 * time.Second)
		r.check(job.Close())
	}},
	{"a batch job starts on an old backlog", "", func(r *rig) {
		r.startAtZero("G", 2)
		r.send(100, "a", 0, 1)
		r.produce("T", 2*time.Second)
		time.Sleep(70 * time.Second)
		r.consume("m", options{Orderly: true, Handler: taking(time.Second)})
	}},
	{"a consumer commits every two minutes", NoCommits, func(r *rig) {
		r.produce("T", time.Second)
		commit := r.pullWithoutCommits()
		time.Sleep(2 * time.Minute)
		commit()
	}},
	{"a slow listener works off a burst while a few messages arrive", "", func(r *rig) {
		r.send(30, "a", 0, 1)
		r.consume("m", options{Orderly: true, Handler: taking(14 * time.Second)})
		r.produce("T", 20*time.Second)
	}},
	{"a monitor asks for the members of a group that is offline", "", func(r *rig) {
		r.repeat(r.a.Addr(), func() *remoting.Command {
			return remoting.NewRequest(remoting.ReqGetConsumerListByGroup, &remoting.ConsumerGroupRequest{ConsumerGroup: "G"})
		})
	}},
	{"a master is switched again and again", "", func(r *rig) {
		settings := []string{"enableControllerMode=true", "controllerAddr=" + servertest.Controller(r, r.network)}
		b, _ := r.second(settings...)
		r.startBroker("broker-b", nil, settings...)
		r.consume("m", options{})
		r.produce("T", time.Second)
		for master, n := b.Addr(), 0; n < 6; n++ {
			time.Sleep(20 * time.Second)
			master = must(r.ElectAnother(r.Context(), master))(r)
		}
	}},
	{"a broker is drained", "", func(r *rig) {
		r.topic(r.startBroker("broker-b", nil), "T", 2, 2)
		r.consume("m", options{})
		r.produce("T", time.Second)
		must(drain.Start(r.Context(), drain.EnvOf(r.Admin), "broker-b", false))(r)
		r.topic(r.a, "New", 2, 2)
		r.topic(r.a, "T", 3, 3)
	}},
	{"a burst is worked off", "", func(r *rig) {
		r.consume("m", options{Orderly: true, Handler: taking(time.Second)})
		r.send(120, "a", 0, 1)
	}},
	{"a rolling deployment", "", func(r *rig) {
		r.produce("T", time.Second)
		old := []*client.Consumer{r.consume("old0", options{}), r.consume("old1", options{})}
		for i, m := range old {
			time.Sleep(20 * time.Second)
			r.consume(fmt.Sprint("new", i), options{})
			time.Sleep(20 * time.Second)
			r.check(m.Close())
		}
	}},
	{"a deployment stops all members for 40 s", "", func(r *rig) {
		r.produce("T", time.Second)
		old := r.consume("old", options{Orderly: true})
		time.Sleep(20 * time.Second)
		r.check(old.Close())
		time.Sleep(40 * time.Second)
		r.consume("new", options{Orderly: true})
	}},
	{"members stand by", IdleMembers, func(r *rig) {
		r.produce("T", time.Second)
		for i := range 4 {
			r.consume(fmt.Sprint("m", i), options{})
		}
	}},
	{"members broadcast", "", func(r *rig) {
		r.produce("T", time.Second)
		for i := range 3 {
			r.consume(fmt.Sprint("m", i), options{Broadcast: true})
		}
	}},
	{"all messages have one key", HotQueue, func(r *rig) {
		r.consume("m", options{Orderly: true})
		r.send(250, "a", 1)
	}},
	{"a local transaction takes 100 s", "", func(r *rig) {
		began := time.Now()
		r.halfMessage(func(context.Context, *message.Ext) client.TransactionState {
			if time.Since(began) < 100*time.Second {
				return client.TransactionUnknown
			}
			return client.TransactionCommit
		})
	}},
	{"messages are delayed", "", func(r *rig) {
		r.consume("m", options{})
		r.produce("T", time.Second, "DELAY", "5")
	}},
	{"a first send creates its topic, which is then deleted", "", func(r *rig) {
		r.asJava()("New", "TBW102")
		must(r.sender.Send(r.Context(), &message.Message{Topic: "New", Body: []byte("x")}))(r)
		time.Sleep(20 * time.Second)
		r.check(r.Do(r.Context(), r.a.Addr(), remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: "New"}, nil))
		r.check(r.Do(r.Context(), r.names, remoting.ReqDeleteTopicInNamesrv, &remoting.DeleteTopicRequest{Topic: "New"}, nil))
	}},
	{"an operator mistypes a topic", "", func(r *rig) {
		r.asJava()("Typo")
		for range 5 {
			_, _ = r.Route(r.Context(), "Typo")
		}
	}},
	{"a Java consumer reads a read-only topic", "", func(r *rig) {
		r.send(5, "a", 0)
		r.permit(r.a, "T", remoting.PermRead)
		r.consume("m", options{})
		ask := r.asJava()
		ask("T", "T", "T", "T")
		r.every(routeInterval, func() { ask("T") })
	}},
	{"queues are consumed and then taken away", "", func(r *rig) {
		r.topic(r.a, "T", 4, 4)
		r.send(5, "a", 0, 3)
		r.consume("m", options{})
		r.topic(r.a, "T", 4, 2)
		time.Sleep(20 * time.Second)
		r.topic(r.a, "T", 2, 2)
	}},
	{"a spread has left out an ordered topic", PartialTopic, func(r *rig) {
		r.second()
		ordered := admin.NewTopicConfig("Ordered")
		ordered.Attributes = map[string]string{"+message.type": "FIFO"}
		r.check(r.UpdateTopic(r.Context(), r.a.Addr(), ordered))
	}},
	{"each broker has topics of its own", PartialTopic, func(r *rig) { r.topic(r.startBroker("broker-b", nil), "U", 2, 2) }},
	{"a broker is drained, stopped and retired", "", func(r *rig) {
		b, _ := r.second()
		r.consume("m", options{})
		r.produce("T", time.Second)
		time.Sleep(10 * time.Second)
		r.permit(b, "T", remoting.PermRead)
		time.Sleep(70 * time.Second)
		r.stop(b)
		r.retire("broker-b")()
	}},
	{"the chart is scaled down before the broker stops", "", func(r *rig) {
		b, _ := r.second()
		s, _ := r.slave()
		if got := must(r.Shrink(r.Context(), "DefaultCluster", []string{"broker-a"}, 1, nil))(r); !slices.Equal(got, []string{"broker-a", "broker-b"}) {
			r.Errorf("shrunk %v", got)
		}
		time.Sleep(30 * time.Second)
		r.stop(b)
		r.stop(s)
	}},
	{"a replica is restarted", ReplicaBehind, func(r *rig) {
		r.produce("T", time.Second)
		s, _ := r.slave()
		r.stop(s)
		time.Sleep(30 * time.Second)
		r.slave()
	}},
}

func TestHealthyWorkloadsGetNoWarning(t *testing.T) {
	t.Parallel()
	for _, w := range tier.Sample(6, workloads) {
		t.Run(w.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t).live()
				noted, ended := w.note == "", make(chan struct{})
				go func() {
					defer close(ended)
					for began := time.Now(); time.Since(began) < watched && !t.Failed(); time.Sleep(time.Second) {
						report, err := Examine(t.Context(), r.Admin, Options{})
						if err != nil || len(report.Findings) > 0 {
							t.Errorf("after %v: %+v, %v", time.Since(began), report.Findings, err)
						}
						noted = noted || slices.ContainsFunc(report.Notes, func(f Finding) bool { return f.Cause == w.note })
					}
				}()
				defer func() { <-ended }()
				time.Sleep(100 * time.Millisecond)
				w.run(r)
				if <-ended; !noted {
					t.Errorf("%s was never noted", w.note)
				}
			})
		})
	}
}

func TestIdleQueuesOfADrainingBrokerMakeNoOtherHot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.topic(r.startBroker("broker-b", nil), "T", 16, 16)
		must(drain.Start(t.Context(), drain.EnvOf(r.Admin), "broker-b", false))(r)
		r.send(hotCount, "a", 0, 1)
		if report := r.examine(nil); len(report.Findings)+len(report.Notes) > 0 {
			t.Errorf("%+v, %+v", report.Findings, report.Notes)
		}
	})
}

func TestNameServersRestartIsNoFinding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		r.second()
		r.restartNameServer(func() { time.Sleep(time.Second) })
		for range 10 {
			if report := r.examineLive(); len(report.Findings) > 0 {
				t.Fatalf("%+v", report.Findings)
			}
		}
	})
}

func TestTheNoteOfAStoppedSlaveSaysWhatToDo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		s, _ := r.slave()
		r.stop(s)
		notes := r.examineLive().Notes
		if len(notes) != 1 || !slices.ContainsFunc(notes[0].Evidence, func(line Text) bool {
			return strings.HasPrefix(line.String(), "Start it, or retire it if it is gone for good: gantry cluster retire "+s.Addr())
		}) {
			t.Errorf("%+v", notes)
		}
	})
}
