package doctor

import (
	"context"
	"errors"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/spread"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A trouble is planted in a live rig. plant returns how the operator fixes it, which may be nil.
type trouble struct {
	name     string
	cause    Cause
	settings []string
	plant    func(r *rig) (mend func())
	parts    []string // of the finding
}

const critical, warning = `"critical"`, `"warning"`

var noAutoTopics = []string{"autoCreateTopicEnable=false"}

func (r *rig) retire(what string) func() {
	return func() { must(r.Retire(r.Context(), what))(r) }
}

var troubles = []trouble{
	{"a broker is killed", VanishedBroker, nil, func(r *rig) func() {
		b, kill := r.second()
		r.topic(b, "Own", 1, 1)
		r.consume("m", options{Subscriptions: wants("Own", "*")})
		kill()
		return r.retire("broker-b")
	}, []string{critical, "Broker broker-b of cluster DefaultCluster is offline", "Its topics (2): Own, T.", "No other broker has Own", "as after a crash", "gantry cluster retire broker-b"}},
	{"a broker is killed after a refusal that was mended", VanishedBroker, noAutoTopics, func(r *rig) func() {
		_, _ = r.sender.Send(r.Context(), &message.Message{Topic: "Late", Body: []byte("x")})
		b, kill := r.second(noAutoTopics...)
		r.topic(r.a, "Late", 1, 1)
		r.topic(b, "Late", 1, 1)
		time.Sleep(20 * time.Second)
		kill()
		return nil
	}, []string{"Its topics (2): Late, T.", "not: asked for Late"}},
	{"a broker is killed whose topic has a producer", VanishedBroker, noAutoTopics, func(r *rig) func() {
		b, kill := r.second(noAutoTopics...)
		r.topic(b, "Own", 1, 1)
		time.Sleep(time.Second)
		kill()
		r.produce("Own", time.Second)
		return nil
	}, []string{"asked for Own"}},
	{"a broker is stopped and not retired", VanishedBroker, nil, func(r *rig) func() {
		b, _ := r.second()
		r.stop(b)
		return func() { r.second() } // at another port
	}, []string{critical, "was stopped", "has not been retired"}},
	{"the only broker is stopped", VanishedBroker, nil, func(r *rig) func() {
		r.stop(r.a)
		r.produce("T", time.Second)
		return nil
	}, []string{"Broker broker-a", "Its topics (1): T.", "of group shop, asked for T"}},
	{"a broker is killed, and the name server restarts", VanishedBroker, nil, func(r *rig) func() {
		_, kill := r.second()
		kill()
		r.restartNameServer(func() {})
		return r.retire("broker-b")
	}, []string{"Broker broker-b", "Its topics (1): T.", "as after a crash"}},
	{"a broker is killed while the name server is down", VanishedBroker, nil, func(r *rig) func() {
		_, kill := r.second()
		r.restartNameServer(kill)
		return nil
	}, []string{"Broker broker-b", "Its topics (1): T.", "has not registered since"}},
	{"a replica is killed", ReplicaBehind, nil, func(r *rig) func() {
		s, kill := r.slave()
		kill()
		return r.retire(s.Addr())
	}, []string{critical, "Broker broker-a is missing a replica", "as after a crash", "gantry cluster retire 127.0.0.1:"}},
	{"a replica is stopped and stays away", ReplicaBehind, nil, func(r *rig) func() {
		s, _ := r.slave()
		r.stop(s)
		time.Sleep(time.Minute)
		return func() { r.slave() }
	}, []string{critical, "was stopped"}},
	{"a master is stopped", NoMaster, nil, func(r *rig) func() {
		r.slave()
		r.stop(r.a)
		r.produce("T", time.Second)
		return nil
	}, []string{"was stopped", "of group shop, asked for T", "restart it with brokerRole=SYNC_MASTER"}},

	{"a broker is missing the group", MissingGroup, nil, func(r *rig) func() {
		b, _ := r.second("autoCreateSubscriptionGroup=false")
		r.consume("m", options{})
		r.produce("T", time.Second)
		time.Sleep(90 * time.Second)
		return func() {
			r.check(r.Do(r.Context(), b.Addr(), remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(new(remoting.NewGroupConfig("G")))))
			time.Sleep(time.Minute)
		}
	}, []string{critical, "Group G does not exist on broker-b", "autoCreateSubscriptionGroup=false", "Messages that wait there in T: ", "Client m at", "gantry group create G --broker broker-b"}},
	{"all brokers lack the group", MissingGroup, []string{"autoCreateSubscriptionGroup=false"}, func(r *rig) func() {
		r.consume("m", options{})
		return nil
	}, []string{critical, "Group G does not exist on broker-a"}},
	{"a broker lacks the topic", PartialTopic, nil, func(r *rig) func() {
		b, _ := r.second()
		r.topic(r.a, "Half", 2, 2)
		return func() { r.permit(b, "Half", 0) }
	}, []string{warning, "Broker broker-b is missing Half", "gantry cluster spread broker-b"}},
	{"a spread was interrupted", PartialTopic, nil, func(r *rig) func() {
		r.startBroker("broker-b", nil)
		spread := func(ctx context.Context) error {
			p, err := spread.Prepare(ctx, spread.EnvOf(r.Admin), spread.Request{Broker: "broker-b", Lead: new(2 * time.Second)})
			r.check(err)
			return spread.CarryOut(ctx, spread.EnvOf(r.Admin), p)
		}
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		_ = spread(ctx) // the finding shows that it has not ended
		return func() { r.check(spread(r.Context())) }
	}, []string{warning, "Broker broker-b is missing T", "has not opened it", "gantry cluster spread broker-b"}},

	{"a producer names a missing topic", NoRoute, noAutoTopics, func(r *rig) func() {
		r.topic(r.a, "Orders", 2, 2)
		r.produce("Ordres", time.Second)
		return func() { r.topic(r.a, "Ordres", 2, 2) }
	}, []string{critical, "Ordres, which does not exist", "autoCreateTopicEnable", "There is a topic Orders", "Client till at 127.0.0.1:", "of group shop", "gantry topic create Ordres"}},
	{"a Java producer names a missing topic once", NoRoute, noAutoTopics, func(r *rig) func() {
		r.asJava()("None", "TBW102")
		return nil
	}, []string{critical, "None, which does not exist", "The client at 127.0.0.1:"}},
	{"a gRPC client names a missing topic", NoRoute, noAutoTopics, func(r *rig) func() {
		m := r.dialGRPC("host@1@0@a", "", "")
		must(m.service.QueryRoute(m.ctx, &pb.QueryRouteRequest{Topic: &pb.Resource{Name: "None"}}))(r)
		return nil
	}, []string{"None, which does not exist", "Client host@1@0@a at"}},
	{"a producer names a read-only topic", NoRoute, nil, func(r *rig) func() {
		r.permit(r.a, "T", remoting.PermRead)
		r.produce("T", time.Second)
		return func() { r.permit(r.a, "T", 6) }
	}, []string{critical, "no queue to send to", "the topic is read-only", "of group shop", "topic update T --permission read-write --broker broker-a"}},
	{"a Java producer names a read-only topic that has a consumer", NoRoute, nil, func(r *rig) func() {
		r.permit(r.a, "T", remoting.PermRead)
		r.consume("m", options{})
		ask := r.asJava()
		r.every(time.Second, func() { ask("T") })
		return nil
	}, []string{critical, "the topic is read-only", "The client at 127.0.0.1:"}},
	{"the only broker is read-only", NoRoute, nil, func(r *rig) func() {
		r.produce("T", time.Second)
		time.Sleep(3 * time.Second)
		r.set(r.a, "brokerPermission=4")
		return func() { r.set(r.a, "brokerPermission=6") }
	}, []string{critical, "brokerPermission=4", "settings set brokerPermission=6"}},
	{"a write permission was wiped", NoRoute, nil, func(r *rig) func() {
		r.check(r.Do(r.Context(), r.names, remoting.ReqWipeWritePermOfBroker, &remoting.BrokerNameRequest{BrokerName: "broker-a"}, nil))
		r.produce("T", time.Second)
		return nil
	}, []string{"as after wipeWritePerm", "addWritePerm -b broker-a"}},
	{"messages are too large", SendsRefused, []string{"maxMessageSize=1024"}, func(r *rig) func() {
		_, _ = r.sender.Send(r.Context(), &message.Message{Topic: "T", Body: make([]byte, 2000)})
		return func() { time.Sleep(5 * time.Minute) }
	}, []string{warning, "Broker broker-a rejects sends to T", "of group senders", "the body has 2000 bytes"}},
	{"a producer insists on a closed broker", SendsRefused, nil, func(r *rig) func() {
		r.second()
		r.permit(r.a, "T", remoting.PermRead)
		r.every(time.Second, func() {
			_, _ = r.sender.SendTo(r.Context(), &message.Message{Topic: "T", Body: []byte("x")}, remoting.MessageQueue{Topic: "T", BrokerName: "broker-a"})
		})
		time.Sleep(time.Minute)
		return nil
	}, []string{critical, "sending message is forbidden"}},

	{"filled queues are taken away", UnreadableQueues, nil, func(r *rig) func() {
		r.topic(r.a, "T", 16, 16)
		r.send(3, "a", 0, 9, 15)
		forced := &remoting.CreateTopicRequest{Topic: "T", ReadQueueNums: 8, WriteQueueNums: 8, Perm: 6, TopicFilterType: remoting.FilterTypeSingle, Force: true}
		r.check(r.Do(r.Context(), r.a.Addr(), remoting.ReqUpdateAndCreateTopic, forced, nil))
		return func() { r.topic(r.a, "T", 16, 8) }
	}, []string{critical, "Messages out of reach: 6", "at least 16 queues", "topic update T --read-queues 16 --broker broker-a"}},
	{"a consumer is killed", GroupOffline, nil, func(r *rig) func() {
		p := &plug{Network: r.network}
		r.joinBy(r.connect(client.Options{Dial: p.Dial}), options{RebalanceInterval: time.Minute})
		r.produce("T", time.Second)
		time.Sleep(10 * time.Second)
		p.pull()
		time.Sleep(90 * time.Second)
		return nil
	}, []string{warning, "without unregistering"}},
	{"an idle group has waited for half the retention time", GroupOffline, []string{"fileReservedTime=1"}, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.send(1, "a", 0)
		time.Sleep(31 * time.Minute)
		return nil
	}, []string{warning, "In about 28 min"}},
	{"a listener outlasts its time limit", StuckMember, nil, func(r *rig) func() {
		r.consume("m", options{Handler: hangOn(3)})
		r.produce("T", 10*time.Second)
		time.Sleep(17 * time.Minute)
		return nil
	}, []string{critical, "stuck on offset 3"}},
	{"a slow listener is outrun", SlowGroup, nil, func(r *rig) func() {
		r.consume("m", options{Orderly: true, Handler: taking(20 * time.Second)})
		r.produce("T", 500*time.Millisecond)
		time.Sleep(2 * time.Minute)
		return nil
	}, []string{"consumes more slowly"}},
	{"tags are separated by a comma", FilterMatchesNothing, nil, func(r *rig) func() {
		r.send(10, "paid", 0)
		r.consume("m", options{Subscriptions: wants("T", "paid,new")})
		return nil
	}, []string{warning, "is treated as one tag"}},
}

func TestTroublesAreNamedUntilTheyAreMended(t *testing.T) {
	t.Parallel()
	testTroubles(t, tier.Sample(3, troubles))
}

func testTroubles(t *testing.T, all []trouble) {
	for _, c := range all {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, c.settings...).live()
				mend := c.plant(r)
				time.Sleep(35 * time.Second) // for heartbeats, routes and registrations
				r.expect(r.examineLive(), c.cause, c.parts...)
				if mend != nil {
					mend()
					r.expectHealthy(r.examineLive())
				}
			})
		})
	}
}

// destructive matches the commands that skip or delete.
var destructive = regexp.MustCompile(`resetOffsetByTime .* -o |giveUpArchive| delete | purge | prune |cluster retire 127|fileReservedTime`)

// checkFirstAdvice fails if a fix begins with skipping or deleting. A slow group's fileReservedTime is a longer one.
func (r *rig) checkFirstAdvice(f Finding) {
	r.Helper()
	first, _, _ := strings.Cut(strings.ToLower(f.Remedy.String()), " ")
	if destructive.MatchString(f.Commands[0]) && f.Cause != SlowGroup && f.Cause != BrokersDiffer || first == "skip" || first == "delete" {
		r.Errorf("%s advises first: %s %s", f.Cause, f.Remedy, f.Commands[0])
	}
}

func TestDeniedProducerIsNamed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		r.guarded()
		for range minRefused {
			r.expectHealthy(r.examineLive())
			_, _ = r.sender.SendTo(r.Context(), &message.Message{Topic: "T", Body: []byte("x")}, remoting.MessageQueue{Topic: "T", BrokerName: "broker-b"})
		}
		r.expect(r.examineLive(), SendsRefused, critical, "Access control rejects clients of T", "of group senders", "Failed requests: 3,", "current password", "not: user allow")
		unentitled := must(client.NewProducer(r.connect(client.Options{Credentials: client.Credentials{AccessKey: "worker", SecretKey: password}}), client.ProducerOptions{Group: "senders"}))(r)
		_, _ = unentitled.SendTo(r.Context(), &message.Message{Topic: "T", Body: []byte("x")}, remoting.MessageQueue{Topic: "T", BrokerName: "broker-b"})
		r.expect(r.examineLive(), SendsRefused, critical, "user allow NAME --topic T --actions pub")
	})
}

func TestRetireRefuses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t).live()
		for _, running := range []string{"broker-a", r.a.Addr()} {
			if _, err := r.Retire(t.Context(), running); err == nil || !strings.Contains(err.Error(), "stop it first") {
				t.Errorf("%s: %v", running, err)
			}
		}
		for _, unknown := range []string{"broker-x", "127.0.0.1:1"} {
			if _, err := r.Retire(t.Context(), unknown); !errors.Is(err, admin.ErrNotFound) {
				t.Errorf("%s: %v", unknown, err)
			}
		}
	})
}

func TestNarrowKeepsOnlyWhatConcernsTheGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, noAutoTopics...).live()
		b, kill := r.startMortal("broker-b")
		r.topic(r.a, "U", 2, 2)
		r.topic(b, "U", 2, 2)
		kill()
		r.consume("m", options{})
		r.consume("n", options{Group: "H", Subscriptions: wants("U", "*")})
		r.produce("Other", time.Second)
		brokenBatch(r)
		time.Sleep(5 * time.Second)
		all := must(Examine(context.Background(), r.Admin, Options{}))(r)
		for scope, want := range map[[2]string]string{
			{"", ""}: "vanished-broker no-route malformed-requests", {"G", ""}: "malformed-requests", {"H", ""}: "vanished-broker", {"", "T"}: "malformed-requests", {"", "U"}: "vanished-broker", {"", "Other"}: "no-route",
		} {
			report := all
			r.check(report.Narrow(scope[0], scope[1]))
			var got []string
			for _, f := range report.Findings {
				got = append(got, string(f.Cause))
			}
			if strings.Join(got, " ") != want {
				t.Errorf("%q: got %v, want %s", scope, got, want)
			}
		}
	})
}

func FuzzSlips(f *testing.F) {
	s := make(sample)
	for _, tag := range []string{"paid", "TagA", "order_created", "event1", ""} {
		s.add(message.PropTags, tag)
	}
	s.add("region", "east")
	s.add(message.PropKeys, "k7")
	for text, slip := range map[string]bool{
		"Paid": true, "piad": true, "order-created": true, "order_creatd": true, "paid|new": true, "order*": true, "k7": true, "TAGS = 'paid'": true,
		"refund": false, "TagB": false, "event12": false, "unpaid": false, "order_deleted": false,
		"SQL Region = 'west'": true, "SQL region = 'East'": true, "SQL region = 'west'": false, "SQL price > 5 AND TAGS IS NOT NULL": false,
	} {
		filter := client.Expression{Text: text}
		if condition, ok := strings.CutPrefix(text, "SQL "); ok {
			filter = client.SQL(condition)
		}
		if got := s.slipIn(filter); got.IsZero() == slip {
			f.Errorf("%s: %q", text, got)
		}
		f.Add(text)
	}
	f.Fuzz(func(_ *testing.T, text string) {
		s.slipIn(client.Expression{Text: text})
		s.slipIn(client.SQL(text))
	})
}
