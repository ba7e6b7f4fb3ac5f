package nouncmd

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/drain"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// withJava runs a test in which broker-b looks like Apache's. G reads T there.
func withJava(t *testing.T, test func(*rig, *admintest.Java), settings ...string) {
	withRig(t, func(r *rig) {
		r.SetOffset("G", r.B, 0, 0)
		test(r, r.AsJava(r.B))
	}, settings...)
}

func (r *rig) wantPermission(addr, want string) {
	r.t.Helper()
	if config, err := r.Config(r.t.Context(), addr, remoting.ReqGetBrokerConfig); err != nil || config["brokerPermission"] != want {
		r.t.Errorf("%s has brokerPermission=%s, want %s; %v", addr, config["brokerPermission"], want, err)
	}
}

// drainsWhile drains broker-b to its end, and calls meanwhile after a time. It returns how long the drain has lasted from then on.
func (r *rig) drainsWhile(after time.Duration, meanwhile func()) time.Duration {
	r.t.Helper()
	var wg sync.WaitGroup
	began := time.Now()
	wg.Go(func() {
		time.Sleep(after)
		meanwhile()
	})
	r.prints("cluster drain broker-b --wait 1h", `can be switched off\.\n.*run:\n gantry cluster retire broker-b`)
	defer wg.Wait()
	return time.Since(began) - after
}

func (r *rig) newClient(o client.Options) *client.Client {
	c, err := client.New(o)
	r.Must(err)
	r.t.Cleanup(func() { c.Close() })
	return c
}

func isClosing(req *remoting.Command) bool {
	return req.Code == remoting.ReqUpdateBrokerConfig && strings.Contains(string(req.Body), "brokerPermission=4")
}

func TestJavaBrokerIsDrainedAndUndrained(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withJava(t, func(r *rig, _ *admintest.Java) {
		r.prints("topic create ReadOnly --permission read-only", "")
		r.prints("cluster drain broker-b --dry-run", `(?s)is not draining.*make it\s+read-only`)
		r.wantPermOfB("T", 6)
		r.Put(r.B, 0, "unread")
		r.notYet("cluster drain broker-b --wait 3m", `lag T G 1 .*No member of group G`)
		r.wantPermOfB("T", 4)
		r.wantPermission(r.B.Addr(), "6") // the consumer may still send its message back
		r.prints("topic create Later", "created on broker-a\n")

		if took := r.drainsWhile(time.Minute, func() { r.SetOffset("G", r.B, 0, 1) }); took < drainwire.Grace || took > time.Minute {
			t.Errorf("it has ended %v after the last message", took)
		}
		r.wantPermission(r.B.Addr(), "4")
		r.notYet("cluster drain broker-b --wait 0", "sends, for 35s more") // one count proves nothing
		r.wantPermission(r.B.Addr(), "4")
		r.prints("cluster drain broker-b --json", `"canSwitchOff":true,"java":true|"canSwitchOff":true.*"java":true`)

		r.prints("cluster undrain broker-b", "is not draining")
		r.wantPermission(r.B.Addr(), "6")
		r.wantPermOfB("T", 6)
		route, err := r.Route(r.t.Context(), "ReadOnly")
		for _, q := range route.QueueDatas {
			if err != nil || q.Perm&remoting.PermWrite != 0 {
				t.Errorf("the way back has opened a read-only topic: %+v, %v", q, err)
			}
		}
	})
}

func TestStatusShowsTheDrainOfAJavaBroker(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withJava(t, func(r *rig, _ *admintest.Java) {
		r.AsJava(r.StartBroker("broker-b", "brokerId=1", "brokerRole=SLAVE"))
		time.Sleep(time.Minute)
		states := func(ofB string) string {
			return `(?s)broker-a master \S+ up .*broker-b master \S+ ` + ofB + ` .*broker-b slave \S+ ` + ofB
		}
		r.prints("cluster status", states("up"))
		r.notYet("cluster drain broker-b --wait 0", "sends")
		r.both("cluster status", states("draining")+".*producers may return", `"name":"broker-b".*"draining":true,"version"`)
		r.prints("cluster drain broker-b", "can be switched off")
		r.both("cluster status", states("read-only")+".*a finished drain", `"name":"broker-b".*"draining":true,"readOnly":true`)
		r.prints("cluster undrain broker-b", "")
		r.prints("cluster status", states("up"))
	})
}

func TestJavaDrainCountsEveryStateOfAMessage(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withJava(t, func(r *rig, _ *admintest.Java) {
		const look = "cluster drain broker-b --wait 0"
		first := r.Put(r.B, 0, "first")
		half := r.Prepare(r.B, "P", "tx", time.Now())
		r.PutDelayed(r.B, "timer", "TIMER_DELIVER_MS", strconv.FormatInt(time.Now().Add(40*time.Second).UnixMilli(), 10))
		r.notYet(look, `timers T - 1 open transactions - - 1 STUCK .* lag T G 1 `) // the end of so young a transaction may not show yet
		time.Sleep(41 * time.Second)
		r.notYet(look, `lag T G 2 .*open transactions T P 1 .*No producer of group P`)
		r.End(r.B, half, remoting.TransactionCommit, true)
		popped := r.Pop(r.B, 3, false)
		r.notYet(look, `COUNT in flight - - 1 To wait`)
		time.Sleep(time.Minute) // the checkpoint becomes a timer
		r.notYet(look, `COUNT (in flight|timers) - - 1 To wait`)
		for _, m := range popped {
			r.Must(r.Client.Ack(r.t.Context(), r.B.Addr(), "G", "T", m.Handle))
		}
		time.Sleep(2 * time.Hour)
		r.notYet(look, `COUNT sends, for 35s more - - - To wait`)

		sendBack := func(level int32) {
			r.Must(r.Do(r.t.Context(), r.B.Addr(), remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "G", Offset: int64(first.PhysicalOffset), DelayLevel: level, MaxReconsumeTimes: 16}, nil))
		}
		sendBack(1)
		r.notYet(look, `COUNT timers of level 1, last in 1s - - 1 To wait`)
		r.follow(r.notYet("cluster drain broker-b", `lag %RETRY%G G 1`), "group seek")
		sendBack(-1)
		r.notYet("cluster drain broker-b", `ONLY HERE .* dead letters %DLQ%G G 1`)
		r.wantPermission(r.B.Addr(), "6")
		r.prints("cluster drain broker-b --force", "can be switched off")
	}, "transactionTimeOut=600000")
}

func TestJavaDrainNamesWhatWouldWaitForEver(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withJava(t, func(r *rig, java *admintest.Java) {
		r.AddTopic("Unread", 1, 1)
		r.Must(r.sendToB("Unread"))
		r.follow(r.notYet("cluster drain broker-b", `lag Unread - 1`), "topic delete")

		r.Put(r.B, 1, "out of reach")
		r.prints("topic update T --broker broker-b --read-queues 1 --force", "")
		r.follow(r.notYet("cluster drain broker-b --wait 0", `lag T G 1 .*beyond its read queues`), "topic update")
		r.SetOffset("G", r.B, 1, 1)

		java.Show("popConsumerKVServiceEnable", "true")
		r.notYet("cluster drain broker-b", `not counted \(popConsumerKVServiceEnable=true\)`)
		r.prints("cluster drain broker-b --force", "can be switched off")
		r.prints("cluster undrain broker-b", "")

		due := strconv.FormatInt(time.Now().Add(48*time.Hour).UnixMilli(), 10)
		r.PutDelayed(r.B, "far", "TIMER_DELIVER_MS", due)
		r.notYet("cluster drain broker-b --force", `timers T - 1 .*take its directory over`)
		java.Show("timerCongestNum", "0") // as after a repeated recall of another timer
		r.notYet("cluster drain broker-b --force --wait 1m", `timers T - 1 `)
		r.PutDelayed(r.B, "recall", "TIMER_DELIVER_MS", due, "TIMER_DEL_UNIQKEY", "T+far") // the metrics still have the timer
		r.prints("cluster drain broker-b --force", "can be switched off")
		java.Show("timerCongestNum", "")
		r.refuses("cluster drain broker-b --force", "timerCongestNum is not a number")
	})
}

// Consumers behind Apache's separate proxy are no members at the broker.
func TestJavaDrainWaitsForAGroupWhoseOffsetsMove(t *testing.T) {
	withJava(t, func(r *rig, _ *admintest.Java) {
		for range 5 {
			r.Put(r.B, 0, "unread")
		}
		d, err := drain.Start(r.t.Context(), drain.EnvOf(r.Admin), "broker-b", false)
		r.Must(err)
		r.SetOffset("G", r.B, 0, 1)
		if later, _ := drain.Await(r.t.Context(), drain.EnvOf(r.Admin), d, drain.Wait{Limit: 10 * time.Second}); !d.Items[0].Stuck || !later.Items[0].EndsByItself() {
			t.Errorf("at first %+v, then %+v", d.Items, later.Items)
		}
	})
}

func TestJavaDrainDoesNotWaitForGRPCClientsOfGantry(t *testing.T) {
	withJava(t, func(r *rig, _ *admintest.Java) {
		heartbeat := []byte(`{"clientID":"host@4711@0@5x1k9qz","producerDataSet":[{"groupName":"T"}]}`)
		for _, addr := range []string{r.A.Addr(), r.B.Addr()} { // as the client's endpoint passes it on
			r.Must(r.Do(r.t.Context(), addr, remoting.ReqHeartBeat, nil, heartbeat))
		}
		r.prints("cluster drain broker-b --wait 90s", "can be switched off")
	})
}

func TestJavaDrainNamesClientsThatIgnoreTheRoute(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withJava(t, func(r *rig, _ *admintest.Java) {
		r.Must(r.Do(r.t.Context(), r.B.Addr(), remoting.ReqHeartBeat, nil, []byte(`{"clientID":"host@4711@0@5x1k9qz","producerDataSet":[{"groupName":"T"}]}`)))
		r.prints("cluster drain broker-b --dry-run", "A proxy in this broker has gRPC clients")
		r.notYet("cluster drain broker-b", "ONLY HERE .* gRPC clients") // they may send rarely
		ctx, stop := context.WithCancel(r.t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			for n := int64(1); ctx.Err() == nil; n++ {
				r.Put(r.B, 0, "sent")
				r.SetOffset("G", r.B, 0, n)
				time.Sleep(17 * time.Second)
			}
		})
		r.notYet("cluster drain broker-b --wait 4m", "Producers of T ignore their route")
		stop()
		wg.Wait()
	})
}

// A producer that has got a route to the broker may use it for 30 s.
func TestJavaDrainBeginsAgainWhenProducersMayHaveReturned(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, disturb := range map[string]func(*rig, *admintest.Java){
		"the name server forgets": func(r *rig, _ *admintest.Java) {
			r.Must(r.Do(r.t.Context(), admin.AnyNameServer, remoting.ReqAddWritePermOfBroker, &remoting.BrokerNameRequest{BrokerName: "broker-b"}, nil))
		},
		"a topic is created":  func(r *rig, _ *admintest.Java) { r.AddTopic("New", 1, 1) },
		"the master restarts": func(_ *rig, java *admintest.Java) { java.Show("bootTimestamp", "1") },
		"a message comes and goes": func(r *rig, _ *admintest.Java) {
			r.Put(r.B, 0, "late")
			r.SetOffset("G", r.B, 0, 1)
		},
		"the master is silent": func(r *rig, _ *admintest.Java) {
			defer r.Cut(r.B.Addr())()
			time.Sleep(6 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withJava(t, func(r *rig, java *admintest.Java) {
				if took := r.drainsWhile(31*time.Second, func() { disturb(r, java) }); took < drainwire.Grace {
					t.Errorf("it has ended after another %v", took)
				}
				r.wantPermOfB("T", 4)
			})
		})
	}
}

// A closed broker rejects send-backs, and some clients then lose the retry.
func TestJavaBrokerIsNeverLeftClosedWithAMessage(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withJava(t, func(r *rig, java *admintest.Java) {
		var once sync.Once
		java.Before(func(req *remoting.Command) error {
			if isClosing(req) {
				once.Do(func() { r.Put(r.B, 0, "at the last moment") })
			}
			return nil
		})
		r.notYet("cluster drain broker-b", "lag T G 1")
		r.wantPermission(r.B.Addr(), "6")
		r.wantPermOfB("T", 4)

		r.Must(r.UpdateSetting(r.t.Context(), r.B.Addr(), "brokerPermission", "4")) // as a command that was killed leaves it
		r.notYet("cluster drain broker-b --wait 0", "lag T G 1")
		r.wantPermission(r.B.Addr(), "6")

		r.SetOffset("G", r.B, 0, 1)
		ctx, interrupt := context.WithCancel(r.t.Context())
		defer interrupt()
		var closed atomic.Bool
		java.Before(func(req *remoting.Command) error {
			if closed.Load() {
				interrupt()
			}
			closed.CompareAndSwap(false, isClosing(req))
			return nil
		})
		d, err := drain.Start(ctx, drain.EnvOf(r.Admin), "broker-b", false)
		r.Must(err)
		if _, err := drain.Await(ctx, drain.EnvOf(r.Admin), d, drain.Wait{Limit: time.Hour}); !errors.Is(err, context.Canceled) {
			t.Errorf("got %v", err)
		}
		r.wantPermission(r.B.Addr(), "6")
	})
}

func TestJavaDrainNeedsEveryReplica(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withJava(t, func(r *rig, java *admintest.Java) {
		slave := r.StartBroker("broker-b", "brokerId=1", "brokerRole=SLAVE")
		time.Sleep(time.Minute)
		r.prints("cluster drain broker-b", "can be switched off")
		r.wantPermission(slave.Addr(), "4")

		mend := r.Cut(slave.Addr())
		r.notYet("cluster drain broker-b --force --dry-run", "Unknown: broker broker-b")
		r.refuses("cluster undrain broker-b", "cut off")
		mend()
		r.prints("cluster undrain broker-b", "is not draining")
		r.wantPermission(slave.Addr(), "6")

		java.Show("enableDLegerCommitLog", "true")
		java.Show("dLegerPeers", "n0-a:1;n1-b:1;n2-c:1")
		r.notYet("cluster drain broker-b --force --wait 2m", "only 2 of the 3 replicas")
		java.Show("enableDLegerCommitLog", "false")
		r.Must(slave.Shutdown(r.t.Context()))
		r.notYet("cluster drain broker-b --force --wait 2m", "replicas of broker-b are not running: "+slave.Addr())
		r.wantPermission(r.B.Addr(), "6")
	})
}

func TestJavaDrainIsRefusedBeforeItsFirstChange(t *testing.T) {
	for name, c := range map[string]struct {
		setup      func(*rig, *admintest.Java)
		flag, want string
	}{
		"sole topic":    {func(r *rig, _ *admintest.Java) { r.prints("topic create X --broker broker-b", "") }, "", "topic only here X"},
		"fifo topic":    {func(r *rig, _ *admintest.Java) { r.prints("topic create X --type fifo", "") }, "", "(ordered) X"},
		"ordered group": {func(r *rig, _ *admintest.Java) { r.prints("group update G --ordered", "") }, "", "(ordered) T"},
		"a name server is left out": {
			func(_ *rig, java *admintest.Java) { java.Show("namesrvAddr", "a:9876;b:9876") }, "--force", "give all of them with --namesrv",
		},
		"no administrator": {func(_ *rig, java *admintest.Java) {
			java.Before(func(req *remoting.Command) error {
				if req.Code == remoting.ReqUpdateBrokerConfig {
					return &remoting.Error{Code: remoting.CodeNoPermission, Remark: "Need admin permission"}
				}
				return nil
			})
		}, "--force", "needs an administrator"},
	} {
		t.Run(name, func(t *testing.T) {
			withJava(t, func(r *rig, java *admintest.Java) {
				c.setup(r, java)
				out, err := r.run("cluster drain broker-b " + c.flag)
				if !errors.Is(err, admin.ErrRefused) || !strings.Contains(strings.Join(strings.Fields(out), " ")+err.Error(), c.want) {
					t.Errorf("%v\n%swant %s", err, out, c.want)
				}
				r.wantPermOfB("T", 6)
			})
		})
	}
}

func TestNoDrainWaitsForTheTopicOfApachesProxies(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	drain := func(r *rig) {
		r.AddTopic("DefaultHeartBeatSyncerTopic", 1, 1)
		r.Must(r.sendToB("DefaultHeartBeatSyncerTopic"))
		r.prints("cluster drain broker-b", "can be switched off")
	}
	t.Run("Gantry", func(t *testing.T) { withRig(t, drain) })
	t.Run("Java", func(t *testing.T) { withJava(t, func(r *rig, _ *admintest.Java) { drain(r) }) })
}

func TestOneTopicMovesAsATrial(t *testing.T) {
	withJava(t, func(r *rig, _ *admintest.Java) {
		r.AddTopic("Other", 1, 1)
		trial := r.StartBroker("gantry-a")
		r.prints("cluster spread gantry-a --topic T", "topics 1")
		r.noted("open only after 35s")
		r.noted("`gantry cluster drain gantry-a` ends the trial")
		if _, exists, err := r.TopicConfigAt(r.t.Context(), trial.Addr(), "Other"); exists || err != nil {
			t.Errorf("the trial has taken another topic: %v", err)
		}
		r.Put(trial, 0, "on trial")
		r.notYet("cluster drain gantry-a --wait 0", "lag T G 1")
		r.SetOffset("G", trial, 0, 1)
		r.prints("cluster drain gantry-a", "can be switched off")
		r.wantPermission(r.B.Addr(), "6")
	})
}

func TestGoConsumerThatTellsNothingForAWhileIsNotTakenForOrderly(t *testing.T) {
	for silence, want := range map[time.Duration]string{20 * time.Second: "T topic create", time.Hour: "T topic leave-out ordered"} {
		withJava(t, func(r *rig, java *admintest.Java) {
			direct := r.newClient(client.Options{NameServers: r.NameServers(), Network: r.Network}) // the front passes no request to a client
			_, err := client.NewConsumer(r.t.Context(), direct, client.ConsumerOptions{
				Group: "G", Subscriptions: map[string]client.Expression{"T": {}}, Handler: func(context.Context, message.Ext) client.Result { return client.Consumed() },
			})
			r.Must(err)
			r.StartBroker("gantry-a")
			time.Sleep(time.Second)
			until := time.Now().Add(silence)
			java.Before(func(req *remoting.Command) error {
				if req.Code == remoting.ReqGetConsumerRunningInfo && time.Now().Before(until) {
					return &remoting.Error{Code: remoting.CodeSuccess, Remark: "json marshal error: json: unsupported value: NaN"}
				}
				return nil
			})
			r.prints("cluster spread gantry-a --broker broker-b --dry-run", want)
		})
	}
}

func TestWayBackGivesOffsetsToAGroupThatIsNewerThanTheMove(t *testing.T) {
	withRig(t, func(r *rig) {
		r.Put(r.B, 0, "expired")
		r.prints("topic purge T --force", "")
		r.Put(r.B, 0, "old")
		r.SetOffset("G", r.B, 0, 2)
		r.AsJava(r.B)
		r.prints("cluster drain broker-b", "can be switched off")
		r.prints("group create Newer --broker broker-a", "")
		r.SetOffset("Newer", r.A, 0, 0)

		r.refuses("cluster undrain broker-b", `first run "gantry cluster spread broker-b --no-new-topics"`)
		r.wantPermOfB("T", 4)
		r.prints("cluster spread broker-b --no-new-topics", "read from the end by .*Newer")
		r.prints("cluster undrain broker-b", "is not draining")
		all, err := admin.Ask[remoting.ConsumerOffsets](r.t.Context(), r.Admin, r.B.Addr(), remoting.ReqGetAllConsumerOffset, nil)
		if got := all.OffsetTable["T@Newer"]; err != nil || len(got) != 2 || got[0] != 2 {
			t.Errorf("its offsets are %v; %v", got, err)
		}
	})
}

func TestWaitingJavaDrainLeavesTheLastBrokerToItsProducers(t *testing.T) {
	withJava(t, func(r *rig, _ *admintest.Java) {
		d, err := drain.Start(r.t.Context(), drain.EnvOf(r.Admin), "broker-b", false)
		r.Must(err)
		r.Must(r.A.Shutdown(r.t.Context()))
		d, _ = drain.Await(r.t.Context(), drain.EnvOf(r.Admin), d, drain.Wait{Limit: 10 * time.Second, Patient: true})
		r.prints("cluster undrain broker-b", "is not draining")
		if d, err = drain.Await(r.t.Context(), drain.EnvOf(r.Admin), d, drain.Wait{Limit: time.Minute, Patient: true}); err == nil || d.Draining {
			t.Errorf("got %+v, %v", d, err)
		}
		r.wantPermOfB("T", 6)
	})
}

func TestJavaDrainDoesNotTrustNameServersThatTheBrokerLooksUp(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for setting, value := range map[string]string{"namesrvAddr": "", "fetchNameSrvAddrByDnsLookup": "true"} {
		withJava(t, func(r *rig, java *admintest.Java) {
			java.Show(setting, value)
			r.follow(r.notYet("cluster drain broker-b", "ONLY HERE .* unknown name servers"), "cluster drain broker-b --force")
		})
	}
}

func TestJavaDrainNoticesARouteDuringItsLastCount(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withJava(t, func(r *rig, java *admintest.Java) {
		undisturbed := r.drainsWhile(0, func() {})
		r.prints("cluster undrain broker-b", "")
		var once sync.Once
		lastCount := time.Now().Add(undisturbed - time.Second)
		java.Before(func(req *remoting.Command) error {
			if req.Code == remoting.ReqGetAllProducerInfo && time.Now().After(lastCount) {
				once.Do(func() { r.AddTopic("New", 1, 1) })
			}
			return nil
		})
		if took := r.drainsWhile(0, func() {}); took < undisturbed+drainwire.Grace {
			t.Errorf("it has ended after %v, and after %v without the new topic", took, undisturbed)
		}
	})
}

func TestJavaDrainIsRefusedForATopicThatIsNewerThanAnInterruptedOne(t *testing.T) {
	withJava(t, func(r *rig, _ *admintest.Java) {
		// A Java name server opens only the new topic, and the older ones stay withdrawn. Gantry's has no
		// such state, so the route of T stands in for that of the system topic.
		r.prints("topic update T --broker broker-b --permission read-only", "")
		r.connect = func() *client.Client {
			o := r.Client.Options()
			o.Check = func(req *remoting.Command) error {
				if req.Ext.Value("topic") == "SELF_TEST_TOPIC" {
					req.Ext.Set("topic", "T")
				}
				return nil
			}
			return r.newClient(o)
		}
		r.notYet("cluster drain broker-b --dry-run", "sends, for 35s more")
		r.prints("topic create X --broker broker-b", "")
		r.refuses("cluster drain broker-b", "nothing was changed")
		r.wantPermOfB("X", 6)
	})
}
