package grpcapi

import (
	"context"
	"fmt"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	headers "google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// eachOrder runs a test for a group W of each kind. It has no retries unless the test sets some.
func eachOrder(t *testing.T, f func(t *testing.T, r *rig, order string)) {
	for _, order := range []string{"none", "key", "queue"} {
		t.Run(order, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig, _ *testClient) {
				r.workGroup(order, 0)
				f(t, r, order)
			})
		})
	}
}

// workGroup sets up the group W. attributes are names and values in turn.
func (r *rig) workGroup(order string, retries int32, attributes ...string) {
	r.group("W", func(g *remoting.GroupConfig) {
		g.RetryMaxTimes, g.ConsumeMessageOrderly, g.Attributes = retries, order == "queue", map[string]string{}
		if order == "key" {
			g.Attributes["+"+metadata.AttrConsumeOrder] = metadata.OrderByKey
		}
		for i := 0; i < len(attributes); i += 2 {
			g.Attributes["+"+attributes[i]] = attributes[i+1]
		}
	})
}

// worker returns a consumer of the group W that names its library, such as "JAVA 5.2.2".
func (r *rig) worker(id, library string) *testClient {
	c := r.dial(id).in("W", "T")
	language, version, _ := strings.Cut(library, " ")
	c.ctx = headers.AppendToOutgoingContext(c.ctx, "x-mq-language", language, "x-mq-client-version", version)
	return c
}

// sendJobs sends n messages to T, each with a key of its own, to the queues in turn. Their bodies count from 0.
func (r *rig) sendJobs(n int) {
	c := r.worker("first", "GOLANG")
	c.receive() // the group begins before them
	for i := range n {
		m := toStored(c.message(strconv.Itoa(i), func(sys *pb.SystemProperties) { sys.MessageGroup = new(strconv.Itoa(i)) }), netip.AddrPort{})
		m.QueueID = int32(i % 4)
		must(r.local.Send(r.t.Context(), &m))
	}
	synctest.Wait()
}

// fetch receives as a push consumer does, until nothing more comes.
func (c *testClient) fetch(changes ...func(*pb.ReceiveMessageRequest)) (held []*pb.Message) {
	changes = append(changes, push)
	for got := c.receive(changes...); got.code == pb.Code_OK; got = c.receive(changes...) {
		held = append(held, got.messages...)
	}
	return held
}

func (c *testClient) finish(messages ...*pb.Message) {
	c.t.Helper()
	for _, m := range messages {
		equal(c.t, "ack of "+string(m.Body), c.ack(m.SystemProperties.GetReceiptHandle()), pb.Code_OK)
	}
}

// workBeside lets time pass with the heartbeats of c, and fails if another consumer gets a message.
func (c *testClient) workBeside(other *testClient, d time.Duration) {
	c.t.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(25 * time.Second) {
		c.beat()
		other.expect(nothing, push)
	}
}

// deadLetters returns the bodies and reasons of the dead letters of W.
func (r *rig) deadLetters() string {
	synctest.Wait()
	got, _ := r.store.Get(metadata.DLQTopic("W"), 0, 0, store.GetOptions{Max: 1000})
	var all []string
	for _, m := range must(got.Messages()) {
		reason, _ := m.Properties.Get(popwire.PropReason)
		all = append(all, fmt.Sprintf("%s: %s", m.Body, reason))
	}
	return strings.Join(all, "; ")
}

func TestConsumerKeepsItsMessagesAcrossARestart(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, _ string) {
		r.sendJobs(8)
		held := r.worker("slow", "JAVA 5.2.2").receive(push).messages
		equal(t, "held", len(held), 8)
		synctest.Wait()
		r.stop()
		time.Sleep(2 * time.Minute) // longer than the invisible time
		r.start()
		slow, quick := r.worker("slow", "JAVA 5.2.2"), r.worker("quick", "JAVA 5.2.2")
		quick.expect(nothing, push) // before the first heartbeat
		slow.workBeside(quick, 10*time.Minute)
		slow.finish(held[:6]...)
		slow.terminate()
		time.Sleep(65 * time.Second)
		equal(t, "messages after its end", len(quick.fetch()), 2)
	})
}

func TestConsumerWithAChangedIDKeepsItsMessagesAcrossARestart(t *testing.T) {
	for name, id := range map[string]string{"too long": strings.Repeat("x", 300), "taken by another user": "taken"} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(t *testing.T, r *rig, _ *testClient) {
				r.useAccounts(accounts + "- {accessKey: workers, secretKey: password, topicPerms: [T=SUB], groupPerms: [W=SUB]}\n")
				r.restart()
				r.workGroup("none", 16)
				connect := func() (slow, quick *testClient) {
					equal(t, "the other user", r.dial("taken").in("G", "T").as("consumer", "password").beat(), pb.Code_OK)
					return r.worker(id, "JAVA 5.2.2").as("workers", "password"), r.worker("quick", "JAVA 5.2.2").as("workers", "password")
				}
				slow, _ := connect()
				r.dial("producer").in("G", "T").as("producer", "password").send("m")
				held := slow.fetch()
				equal(t, "held", len(held), 1)
				synctest.Wait()
				r.restart()
				slow, quick := connect()
				slow.workBeside(quick, 10*time.Minute)
				slow.finish(held...)
			})
		})
	}
}

// dyingServer is a cluster for a server that can lose its broker without a word.
type dyingServer struct {
	*gateway.Local
	isCutOff *atomic.Bool
}

func (dyingServer) LocalMaster() *gateway.Local { return nil }

func (d dyingServer) Broker(context.Context, string) (gateway.Broker, error) {
	if d.isCutOff.Load() {
		return nil, gateway.ErrNoMaster
	}
	return d.Local, nil
}

func TestConsumerKeepsItsMessagesWhenItsServerDies(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, _ string) {
		r.sendJobs(8)
		var isDead atomic.Bool
		shared := r.shared
		shared.Cluster = dyingServer{r.local, &isDead}
		gw := gateway.New(shared)
		first := &rig{t: t, server: New(gw, r.opts), listener: bufconn.Listen(64 << 10)}
		go first.server.Serve(first.listener, nil, false)
		held := first.worker("slow", "JAVA 5.2.2").fetch()
		time.Sleep(sweepInterval)
		isDead.Store(true)
		gw.Shutdown(t.Context(), first.server)

		slow, quick := r.worker("slow", "JAVA 5.2.2"), r.worker("quick", "JAVA 5.2.2")
		for _, m := range held[:6] { // much longer than one of them is kept without progress
			slow.workBeside(quick, 2*time.Minute)
			slow.finish(m)
		}
		// The acks of the rest may have died with the server.
		slow.work(3 * time.Minute)
		equal(t, "messages whose acks are missing", len(quick.fetch()), 2)
	})
}

func TestRenewalsResumeWhenTheBrokerIsBack(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, _ string) {
		var isAway atomic.Bool
		r.wrap = func(l *gateway.Local) gateway.Cluster { return dyingServer{l, &isAway} }
		r.restart()
		r.sendJobs(8)
		slow := r.worker("slow", "JAVA 5.2.2")
		held := slow.fetch()
		time.Sleep(sweepInterval)
		isAway.Store(true)
		slow.work(2 * time.Minute)
		isAway.Store(false)
		slow.workBeside(r.worker("quick", "JAVA 5.2.2"), 6*time.Minute)
		slow.finish(held...)
	})
}

func TestLongJobOutlastsARestartInEveryLanguage(t *testing.T) {
	for _, library := range []string{"PYTHON 5.1.2", "CPP 5.0.0", "RUST 5.0.0"} {
		t.Run(library, func(t *testing.T) {
			eachOrder(t, func(t *testing.T, r *rig, _ string) {
				r.sendJobs(1)
				held := r.worker("slow", library).receive(push).messages
				synctest.Wait()
				r.restart()
				slow := r.worker("slow", library)
				slow.workBeside(r.worker("quick", library), 20*time.Minute)
				slow.finish(held[0])
			})
		})
	}
}

func TestMessageStaysWithItsConsumerWhileItsAckFails(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, _ string) {
		var isAway atomic.Bool
		r.wrap = func(l *gateway.Local) gateway.Cluster { return dyingServer{l, &isAway} }
		r.restart()
		r.sendJobs(1)
		c := r.worker("w", "PYTHON 5.1.2")
		held := c.receive(push)
		time.Sleep(sweepInterval)
		isAway.Store(true)
		if c.ack(held.handle()) == pb.Code_OK {
			t.Fatal("the ack has reached the broker")
		}
		isAway.Store(false)
		c.workBeside(r.worker("quick", "PYTHON 5.1.2"), 5*time.Minute)
		c.finish(held.messages...)
	})
}

func TestSeekLeavesAPushConsumerItsKey(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, order string) {
		r.sendJobs(1)
		slow, quick := r.worker("slow", "JAVA 5.2.2"), r.worker("quick", "JAVA 5.2.2")
		held := slow.fetch()
		_, _, err := r.local.Ops.Offsets().ResetOffsets(offsets.ResetRequest{Group: "W", Topic: "T", QueueID: -1})
		must(0, err)
		if order != "none" {
			slow.workBeside(quick, 5*time.Minute)
			slow.finish(held...)
		}
		quick.expect("0/1", push)
	})
}

func TestGoodbyeBeforeTheCacheHasRun(t *testing.T) {
	for library, waits := range map[string]bool{"JAVA 5.0.7": true, "PYTHON 5.1.1": true, "JAVA 5.0.8": false, "PYTHON 5.1.2": false, "GOLANG 5.1.4": false} {
		t.Run(library, func(t *testing.T) {
			eachOrder(t, func(t *testing.T, r *rig, _ string) {
				r.sendJobs(24)
				closing, next := r.worker("closing", library), r.worker("next", library)
				held := closing.receive(push).messages
				for _, m := range held[:4] { // one in 10 s, so the other 20 take 200 s
					time.Sleep(10 * time.Second)
					closing.finish(m)
				}
				closing.terminate()
				if waits {
					next.workBeside(next, 200*time.Second)
					next.work(3 * time.Minute)
				}
				equal(t, "messages", len(next.fetch()), 20)
				equal(t, "dead letters", r.deadLetters(), "")
			})
		})
	}
}

// kill ends a consumer without a word, and returns when the server has noticed that.
func (c *testClient) kill() {
	c.subscribe(pb.Language_JAVA)
	c.conn.Close()
	time.Sleep(channelGrace + 2*sweepInterval)
}

func TestKilledConsumerCostsItsBacklogNoAttempt(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, order string) {
		r.workGroup(order, 0, metadata.AttrConsumePrefetch, metadata.PrefetchUnlimited)
		jobs := 100
		if order == "queue" { // one batch
			jobs = gateway.MaxReceived
		}
		r.sendJobs(jobs)
		killed := r.worker("killed", "JAVA 5.2.2")
		equal(t, "held", len(killed.fetch()), jobs)
		killed.kill()
		again := r.worker("next", "JAVA 5.2.2").fetch()
		equal(t, "held by the next", len(again), jobs)
		for _, m := range again {
			equal(t, "attempt", m.SystemProperties.GetDeliveryAttempt(), 1)
		}
		equal(t, "dead letters", r.deadLetters(), "")
	})
}

// runCrashingJob restarts a worker until it has nothing left to do. The job "7" ends it as soon as it has
// that, and before it has finished any other that it holds. It returns the finished jobs and the crashes.
func runCrashingJob(start func(id string) *testClient, afterCrash func(), brokers ...string) (finished map[string]bool, crashes int) {
	finished = make(map[string]bool)
	c := start("worker-0")
	fetch := func() (held []*pb.Message) {
		for range 2 { // a response that was withheld is offered again
			for _, broker := range brokers {
				held = append(held, c.fetch(func(req *pb.ReceiveMessageRequest) { req.MessageQueue.Broker = &pb.Broker{Name: broker} })...)
			}
		}
		return held
	}
	for held := fetch(); len(held) > 0 && crashes < 20; held = fetch() {
		if strings.Contains(" "+received{messages: held}.String(), " 7/") {
			c.kill()
			afterCrash()
			crashes++
			c = start(fmt.Sprint("worker-", crashes))
			continue
		}
		for _, m := range held {
			c.finish(m)
			finished[string(m.Body)] = true
		}
	}
	return finished, crashes
}

func TestOneCrashingJobIsOneDeadLetter(t *testing.T) {
	for name, restarts := range map[string]bool{"one server": false, "restarts": true} {
		t.Run(name, func(t *testing.T) {
			eachOrder(t, func(t *testing.T, r *rig, order string) {
				r.workGroup(order, 1)
				r.sendJobs(101)
				finished, crashes := runCrashingJob(func(id string) *testClient { return r.worker(id, "JAVA 5.2.2") }, func() {
					if restarts {
						r.restart()
					}
				}, "b")
				equal(t, "finished", len(finished), 100)
				equal(t, "dead letters", r.deadLetters(), fmt.Sprintf("7: consumer worker-%d vanished while it held the message", crashes-1))
				if order != "queue" { // which finds the job only once it is the first of its queue
					equal(t, "crashes", crashes, 5)
				}
			})
		})
	}
}

func TestGoodbyeCostsNoAttemptUnlessTheJobCausesIt(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, _ string) {
		r.sendJobs(1)
		for i := range 4 {
			c := r.worker(fmt.Sprint("worker-", i), "GOLANG 5.1.4")
			c.expect("0/1", push)
			c.terminate()
		}
		r.worker("last", "GOLANG 5.1.4").expect(nothing, push)
		equal(t, "dead letters", r.deadLetters(), "0: consumer worker-3 vanished while it held the message")
	})
}

// twoBrokers is a cluster of the brokers of two rigs.
type twoBrokers struct {
	*gateway.Local
	second *gateway.Local
}

func (c twoBrokers) Route(ctx context.Context, topic string) (gateway.Route, error) {
	route, err := c.Local.Route(ctx, topic)
	route.Brokers = append(route.Brokers, must(c.second.Route(ctx, topic)).Brokers...)
	return route, err
}

func (c twoBrokers) Broker(ctx context.Context, name string) (gateway.Broker, error) {
	if name == c.second.Name {
		return c.second, nil
	}
	return c.Local.Broker(ctx, name)
}

func TestCrashingJobTakesNoJobOfAnotherBrokerWithIt(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, order string) {
		second := &rig{t: t, name: "c", fs: memfs.New()}
		second.start()
		defer func() { second.stop() }()
		second.topic("T", func(*remoting.TopicConfig) {})
		second.workGroup(order, 0)
		second.sendJobs(5)
		r.sendJobs(8)
		r.wrap = func(l *gateway.Local) gateway.Cluster { return twoBrokers{l, second.local} }
		r.restart()
		_, crashes := runCrashingJob(func(id string) *testClient { return r.worker(id, "JAVA 5.2.2") }, func() {}, "b", "c")
		equal(t, "dead letters", r.deadLetters(), fmt.Sprintf("7: consumer worker-%d vanished while it held the message", crashes-1))
		equal(t, "dead letters of the other broker", second.deadLetters(), "")
		equal(t, "in flight there", second.local.Ops.Pops().InFlight("W", "T", 0).Count, 0)
	})
}

func TestCrashingJobInALiteTopicIsOneDeadLetter(t *testing.T) {
	withLite(t, func(t *testing.T, r *rig, producer *testClient) {
		lites := []string{"a", "b", "c"}
		r.group("W", func(g *remoting.GroupConfig) {
			g.RetryMaxTimes, g.Attributes = 0, map[string]string{"+lite.bind.topic": producer.topic}
		})
		start := func(id string) *testClient {
			c := r.worker(id, "JAVA 5.2.2").in("W", producer.topic)
			c.addLite(lites...)
			return c
		}
		start("worker-0")
		for i := range 9 {
			producer.send(strconv.Itoa(i), inLite(lites[i%len(lites)]))
		}
		finished, crashes := runCrashingJob(start, func() {}, "b")
		equal(t, "finished", len(finished), 8)
		equal(t, "dead letters", r.deadLetters(), fmt.Sprintf("7: consumer worker-%d vanished while it held the message", crashes-1))
	})
}

func TestDeadLetterNamesItsConsumer(t *testing.T) {
	for reason, fail := range map[string]func(c *testClient){
		"failed":                             func(c *testClient) { c.change(c.receive(push).handle(), time.Second) },
		"vanished while it held the message": func(c *testClient) { c.receive(push); c.kill() },
		"failed to acknowledge the message within its invisible time": func(c *testClient) { c.receive(); c.work(time.Minute) },
	} {
		t.Run(reason, func(t *testing.T) {
			eachOrder(t, func(t *testing.T, r *rig, _ string) {
				r.sendJobs(1)
				fail(r.worker("w", "JAVA 5.2.2"))
				r.worker("next", "JAVA 5.2.2").expect(nothing)
				equal(t, "dead letters", r.deadLetters(), "0: consumer w "+reason)
			})
		})
	}
	eachOrder(t, func(t *testing.T, r *rig, _ string) {
		r.sendJobs(1)
		c := r.worker("w", "JAVA 5.2.2")
		c.giveUp(c.receive(push).handle())
		equal(t, "given up", r.deadLetters(), "0: consumer w failed")
	})
}

func TestPrefetchLimitsEachConsumer(t *testing.T) {
	eachOrder(t, func(t *testing.T, r *rig, order string) {
		r.workGroup(order, 0, metadata.AttrConsumePrefetch, "3")
		r.sendJobs(40)
		full := r.worker("full", "JAVA 5.2.2")
		held := full.fetch()
		equal(t, "held", len(held), 3)
		equal(t, "held by a simple consumer", len(r.worker("simple", "JAVA 5.2.2").receive().messages), 3)

		var waiting sync.WaitGroup
		waiting.Go(func() {
			began := time.Now()
			equal(t, "after an ack", len(full.receive(push).messages), 1)
			equal(t, "wait", time.Since(began), 2200*time.Millisecond)
		})
		time.Sleep(2200 * time.Millisecond)
		full.finish(held[0])
		waiting.Wait()

		r.restart()
		r.worker("full", "JAVA 5.2.2").expect(nothing, push)
	})
}

func TestFullConsumerKeepsNoMessageFromAnother(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, producer *testClient) {
		r.workGroup("none", 0, metadata.AttrConsumePrefetch, "1")
		r.sendJobs(1)
		full := r.worker("full", "JAVA 5.2.2")
		full.expect("0/1", push)
		var waiting sync.WaitGroup
		waiting.Go(func() { full.expect(nothing, push) })
		synctest.Wait()
		waiting.Go(func() {
			began := time.Now()
			r.worker("idle", "JAVA 5.2.2").expect("m/1", push)
			equal(t, "wait", time.Since(began), time.Second)
		})
		time.Sleep(time.Second)
		producer.send("m")
		waiting.Wait()
	})
}

func TestDefaultPrefetchByKeyFollowsThePace(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.workGroup("key", 0)
		r.sendJobs(500)
		c := r.worker("w", "JAVA 5.2.2")
		held := c.fetch()
		equal(t, "held at first", len(held), pop.DefaultPrefetch)
		c.finish(held...)
		for range 2 {
			c.finish(c.receive(push).messages...)
		}
		held = c.fetch()
		equal(t, "held after a quick second", len(held), 2*pop.DefaultPrefetch)
		c.finish(held[:pop.DefaultPrefetch]...)
		c.expect(nothing, push)

		simple := r.worker("simple", "JAVA 5.2.2")
		for range 3 {
			equal(t, "a simple consumer has no limit", len(simple.receive().messages), gateway.MaxReceived)
		}
	})
}
