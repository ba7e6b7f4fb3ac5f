//go:build interop && linux

package memory

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	growthLimit = 256 * mib
	// The topics Hot and Jobs have as many messages each. Hot has one message group in each queue, and
	// in Jobs each message has its own.
	backlog, backlogQueues     = 160_000, 16
	stuckGroups, pollingGroups = 18, 200
)

// A growth adds to something that a server keeps, until the server takes no more. Without a bound, each
// would continue until the server is killed.
type growth struct {
	name string
	// use is the part of the quota that must have rejected something. It is "" for what is bounded otherwise.
	use          string
	needsBacklog bool
	grow         func(*grower) (n int)
}

// growths are in the order in which they are added up. Connections are last, because the others need some.
var growths = []growth{
	{"messages that wait for their key", "messages", true, func(g *grower) int { return g.hoard("keyed", "Hot", 32, false) }},
	{"failed jobs", "messages", true, func(g *grower) int { return g.hoard("failing", "Jobs", 32, true) }},
	{"messages that are popped singly", "messages", true, func(g *grower) int { return g.hoard("plain", "Jobs", 1, false) }},
	{"messages of gRPC push consumers", "messages", true, (*grower).pushedMessages},
	{"transactions", "transactions", false, (*grower).transactions},
	{"offsets of commits", "offsets", false, (*grower).commits},
	{"offsets in many topics", "offsets", false, (*grower).pairs},
	{"offsets of pops", "offsets", false, (*grower).poppedQueues},
	{"topics", "topics", false, (*grower).topics},
	{"groups", "topics", false, (*grower).groups},
	{"lite topics", "topics", false, (*grower).liteTopics},
	{"timers with dedup keys", "", false, (*grower).timers},
	{"subscriptions", "clients", false, func(g *grower) int { return g.subscriptions(remoting.ExpressionTag, "a || b || c") }},
	{"SQL filters", "clients", false, func(g *grower) int { return g.subscriptions("SQL92", strings.Repeat("a=1 OR ", 100)+"b=2") }},
	{"lite subscriptions", "clients", false, (*grower).liteSubscriptions},
	{"queue locks", "clients", false, (*grower).locks},
	{"waiting pulls", "", false, (*grower).waitingPulls},
	{"waiting pops", "", false, (*grower).waitingPops},
	{"gRPC long polls", "", false, (*grower).grpcPolls},
	{"HTTP long polls", "connections", false, (*grower).httpPolls},
	{"gRPC connections", "connections", false, func(g *grower) int { return g.connections((*client).sendGRPC) }},
	{"remoting connections", "connections", false, func(g *grower) int { return g.connections((*client).send) }},
}

// Growth must take a server past its limit neither while it runs nor at its next start.
func TestGrowthWithinTheLimit(t *testing.T) {
	for _, one := range growths {
		t.Run(one.name, func(t *testing.T) {
			g := newGrower(t, one.needsBacklog)
			g.add(one)
			g.checkAndRestart()
		})
	}
	t.Run("all together", func(t *testing.T) {
		g := newGrower(t, true)
		for _, one := range growths {
			g.add(one)
		}
		g.sendLargeBodies()
		g.checkAndRestart()
	})
}

// 30 000 gRPC long polls must not make a server's requests time out.
func TestLongPollsAtAProxy(t *testing.T) {
	g := newGrower(t, false)
	proxy := start(t, growthLimit, "proxy", "--namesrv", g.s.NameServer)
	groups := make(map[*client]string) // a proxy connects to the broker anew when a client changes its group
	for i := range g.senders {
		g.senders[i] = newClient(t, proxy, nil)
		groups[g.senders[i]] = fmt.Sprint("reader", i)
	}
	n := g.keepPolling(30_000, func(c *client, _ string) {
		_, _ = c.receivePushed(g.ctx, groups[c], "idle", 20*time.Second) // it may be rejected
	})

	// A consumer with one receive may wait beside them, or it would miss this message.
	var sending sync.WaitGroup
	sending.Go(func() {
		time.Sleep(3 * time.Second)
		g.c.mustSend(t, message.Message{Topic: "sent", Body: []byte("m")})
	})
	if got, err := g.senders[0].receivePushed(g.ctx, "plain0", "sent", 20*time.Second); got != 1 {
		t.Errorf("a consumer beside them has got %d messages: %v", got, err)
	}
	sending.Wait()
	g.checkAlive("beside the proxy")
	t.Logf("RESULT %d gRPC long polls: peak %d MiB, live heap and stacks %.0f MiB; the broker's peak is %d MiB", n, proxy.peak.Load()/mib, proxy.live()/mib, g.s.peak.Load()/mib)
	if proxy.peak.Load() > growthLimit {
		t.Error("the proxy has exceeded its limit")
	}
}

// A grower drives one server.
type grower struct {
	t   *testing.T
	s   *server
	ctx context.Context // ends with the server
	// These have connected before the server was full.
	c       *client
	senders []*client
}

// elsewhere dials as another machine would. A full server keeps a few connections for its own.
var elsewhere = &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IP{127, 0, 0, 2}}}

func newGrower(t *testing.T, needsBacklog bool) *grower {
	s := serve(t, growthLimit, "--http-messages", "--set", "enableLmq=true", "--set", "enableMultiDispatch=true",
		"--set", "maxLiteSubscriptionCount=100000000", "--set", "flushDiskType=ASYNC_FLUSH", "--set", "transactionTimeOut=3600000")
	g := attach(t, s)
	c := g.c
	c.createTopics(t, 1, "small", "work", "idle", "sent")
	c.createTopics(t, backlogQueues, "Hot", "Jobs")
	c.createTopics(t, 1000, "wide")
	c.createTopics(t, 1, narrowTopics...)
	must(0, c.tryTopics(g.ctx, 1, map[string]string{"+message.type": "LITE"}, "parent"))
	must(0, g.createGroups("lite", 0, 1, map[string]string{"+lite.bind.topic": "parent"}))
	for _, prefix := range []string{"keyed", "failing", "worker"} {
		must(0, g.createGroups(prefix, 0, stuckGroups, map[string]string{"+consume.order": "key"}))
	}
	for prefix, n := range map[string]int{"plain": stuckGroups, "pushed": stuckGroups, "reader": 4000} {
		must(0, g.createGroups(prefix, 0, n, nil))
	}
	for range 40 {
		sender := newClient(t, s, nil)
		must(0, errors.Join(sender.send(g.ctx, smallMessage), sender.sendGRPC(g.ctx, smallMessage)))
		g.senders = append(g.senders, sender)
	}
	if needsBacklog {
		g.repeat(2*backlog, func(i int) error {
			topic, key := "Hot", i/2%backlogQueues
			if i%2 == 1 {
				topic, key = "Jobs", i/2
			}
			return c.send(g.ctx, keyed(topic, int32(key%backlogQueues), fmt.Sprint(key), "m"))
		})
	}
	g.checkWork()
	for i := range pollingGroups { // they have to begin before the offsets are full
		must(g.pop(fmt.Sprint("reader", i), "idle", 1, 0))
	}
	return g
}

func attach(t *testing.T, s *server) *grower {
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-s.ended
		cancel()
	}()
	return &grower{t: t, s: s, ctx: ctx, c: newClient(t, s, nil)}
}

var narrowTopics = func() (names []string) {
	for i := range 200 {
		names = append(names, fmt.Sprint("narrow", i))
	}
	return names
}()

var smallMessage = message.Message{Topic: "small", Body: []byte("m")}

func keyed(topic string, queueID int32, key, body string) message.Message {
	return message.Message{Topic: topic, QueueID: queueID, Body: []byte(body), Properties: message.NewProperties(message.PropShardingKey, key)}
}

func (g *grower) add(one growth) {
	began := time.Now()
	n := one.grow(g)
	g.checkAlive(fmt.Sprintf("after %d %s", n, one.name))
	var page string
	g.s.await(g.t, "the metrics", func() bool {
		page, _ = g.s.get("/metrics") // a scrape may be rejected
		return page != ""
	})
	g.t.Logf("RESULT %d %s in %.0f s: peak %d MiB, live heap and stacks %.0f MiB, counted %.0f MiB",
		n, one.name, time.Since(began).Seconds(), g.s.peak.Load()/mib, g.s.live()/mib, ofUse(page, "used_bytes", one.use)/mib)
	if one.use != "" && ofUse(page, "refusals_total", one.use) == 0 {
		g.t.Errorf("%s have not reached their bound", one.name)
	}
}

func ofUse(page, metric, use string) float64 {
	return figure(page, "gantry_memory_quota_"+metric+`\{.*use="`+regexp.QuoteMeta(use)+`".*\}`)
}

func (g *grower) checkAlive(when string) {
	g.t.Helper()
	if !base.Sleep(g.ctx, 100*time.Millisecond) || g.s.peak.Load() > growthLimit {
		g.t.Fatalf("RESULT killed or beyond the limit, at a peak of %d MiB, %s", g.s.peak.Load()/mib, when)
	}
}

func (g *grower) checkAndRestart() {
	g.checkWork()
	base.Sleep(g.ctx, 6*time.Second) // the server saves its tables
	g.checkAlive("while it was full")
	again := attach(g.t, g.s.restart(g.t))
	again.checkWork()
	again.checkAlive("after the start")
	g.t.Logf("RESULT lives, peak %d MiB, and %d MiB at the next start", g.s.peak.Load()/mib, again.s.peak.Load()/mib)
}

// checkWork checks that a group which is ordered by key gets new jobs in order, at their first attempt.
func (g *grower) checkWork() {
	const jobs = 100
	for i := range jobs {
		g.c.mustSend(g.t, keyed("work", 0, "customer", fmt.Sprint(i)))
	}
	next := 0
	g.s.await(g.t, "the jobs of a working group", func() bool {
		for {
			popped, err := g.pop("worker0", "work", 32, 0)
			if err != nil || len(popped) == 0 {
				return next == jobs
			}
			m := must(popped[0].Decode("work"))
			if len(popped) > 1 || string(m.Body) != fmt.Sprint(next) || m.ReconsumeTimes > 0 {
				g.t.Fatalf("got %d jobs from %s on, after %d attempts; want job %d", len(popped), m.Body, m.ReconsumeTimes, next)
			}
			g.c.mustInvoke(g.t, remoting.ReqAckMessage, new(ackOf("worker0", "work", popped[0].Handle)), nil)
			next++
		}
	})
}

// repeat calls step with the numbers below most, several at a time, until one fails. It returns how many have succeeded.
func (g *grower) repeat(most int, step func(i int) error) int {
	var done atomic.Int64
	err := base.Parallel(g.ctx, 32, most, func(_, i int) error {
		err := step(i)
		if err == nil {
			done.Add(1)
		}
		return err
	})
	if err != nil {
		g.t.Logf("after %d steps: %.300v", done.Load(), err)
	}
	return int(done.Load())
}

func (g *grower) invoke(code int32, h remoting.Header, body []byte) error {
	_, err := g.c.invoke(g.ctx, sendTimeout, code, h, body)
	return err
}

func (g *grower) createGroups(prefix string, from, n int, attributes map[string]string) error {
	var list remoting.GroupConfigList
	for i := range n {
		group := remoting.NewGroupConfig(fmt.Sprint(prefix, from+i))
		group.Attributes = attributes
		list.Groups = append(list.Groups, group)
	}
	return g.invoke(remoting.ReqUpdateSubscriptionGroupList, nil, remoting.EncodeBody(&list))
}

func popRequest(group, topic string, most int32, wait time.Duration) *remoting.PopMessageRequest {
	return &remoting.PopMessageRequest{
		ConsumerGroup: group, Topic: topic, QueueID: -1, MaxMsgNums: most, InvisibleTime: time.Hour.Milliseconds(),
		PollTime: wait.Milliseconds(), BornTime: time.Now().UnixMilli(),
	}
}

// pop returns no error if it finds nothing.
func (g *grower) pop(group, topic string, most int32, wait time.Duration) ([]popwire.Message, error) {
	resp, err := g.c.invoke(g.ctx, pollTimeout, remoting.ReqPopMessage, popRequest(group, topic, most, wait), nil)
	if errors.Is(err, errRefused) || resp != nil && resp.Code == remoting.CodePullNotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var h remoting.PopMessageResponse
	must(0, remoting.DecodeHeader(resp.Ext, &h))
	var records [][]byte
	for body := resp.Body; len(body) > 0; body = body[message.Size(body):] {
		records = append(records, body[:message.Size(body)])
	}
	offsets := popwire.Offsets{Starts: h.StartOffsetInfo, Messages: h.MsgOffsetInfo}
	return offsets.Decode(records, group, popwire.Handle{PopTime: h.PopTime, Invisible: h.InvisibleTime, ReviveQueue: h.ReviveQid, Broker: "broker-a"})
}

func ackOf(group, topic string, h popwire.Handle) remoting.AckMessageRequest {
	return remoting.AckMessageRequest{ConsumerGroup: group, Topic: topic, QueueID: h.QueueID, ExtraInfo: h.String(), Offset: int64(h.Offset)}
}

// hoard lets groups pop until they get nothing more. They acknowledge nothing, and may report each message as failed.
func (g *grower) hoard(prefix, topic string, batch int32, fails bool) int {
	var held atomic.Int64
	g.repeat(stuckGroups, func(i int) error {
		group := fmt.Sprint(prefix, i)
		for {
			popped, err := g.pop(group, topic, batch, 5*time.Second) // it reads ahead while it waits
			if len(popped) == 0 {
				return err
			}
			held.Add(int64(len(popped)))
			for _, m := range popped {
				change := remoting.ChangeInvisibleTimeRequest{AckMessageRequest: ackOf(group, topic, m.Handle), InvisibleTime: 2 * time.Hour.Milliseconds()}
				if fails {
					err = errors.Join(err, g.invoke(remoting.ReqChangeMessageInvisibleTime, &change, nil))
				}
			}
			if err != nil {
				return err
			}
		}
	})
	return int(held.Load())
}

// receivePushed returns the number of messages of a push consumer's receive.
func (c *client) receivePushed(ctx context.Context, group, topic string, wait time.Duration) (n int, _ error) {
	ctx, cancel := c.call(ctx, wait+pollTimeout)
	defer cancel()
	stream, err := c.grpc.ReceiveMessage(ctx, &pb.ReceiveMessageRequest{
		Group: &pb.Resource{Name: group}, MessageQueue: &pb.MessageQueue{Topic: &pb.Resource{Name: topic}, Id: -1}, BatchSize: 32,
		AutoRenew: true, LongPollingTimeout: durationpb.New(wait),
	})
	var st *pb.Status
	for err == nil {
		var resp *pb.ReceiveMessageResponse
		if resp, err = stream.Recv(); resp.GetMessage() != nil {
			n++
		}
		st = cmp.Or(st, resp.GetStatus())
	}
	if err == io.EOF {
		err = nil
	}
	return n, outcome(st, err)
}

func (g *grower) pushedMessages() int {
	var held atomic.Int64
	g.repeat(stuckGroups, func(i int) error {
		for {
			n, _ := g.senders[i].receivePushed(g.ctx, fmt.Sprint("pushed", i), "Jobs", 5*time.Second) // the last finds nothing
			if held.Add(int64(n)); n == 0 {
				return nil
			}
		}
	})
	return int(held.Load())
}

func (g *grower) transactions() int {
	return g.repeat(1<<20, func(i int) error {
		properties := message.NewProperties(message.PropTransactionPrepared, "true", message.PropProducerGroup, "P", message.PropUniqKey, fmt.Sprint("id", i))
		return g.c.send(g.ctx, message.Message{Topic: "sent", Body: []byte("m"), SysFlag: message.TxPrepared, Properties: properties})
	})
}

func (g *grower) commits() int {
	return g.commitEverywhere(1000, func(i int) (string, int) { return "wide", i })
}

func (g *grower) pairs() int {
	return g.commitEverywhere(len(narrowTopics), func(i int) (string, int) { return narrowTopics[i], 0 })
}

// commitEverywhere lets one group after the other commit an offset in each of a number of queues.
func (g *grower) commitEverywhere(queues int, queue func(i int) (topic string, id int)) int {
	const atOnce = 100 // first offsets wait for the disk, and those that wait together share one save
	return atOnce * g.repeat(4000*queues/atOnce, func(step int) error {
		return base.Parallel(g.ctx, atOnce, atOnce, func(_, i int) error {
			i += step * atOnce
			topic, id := queue(i % queues)
			return g.invoke(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: fmt.Sprint("reader", i/queues), Topic: topic, QueueID: int32(id)}, nil)
		})
	})
}

func (g *grower) poppedQueues() int {
	return 1000 * g.repeat(4000, func(i int) error {
		_, err := g.pop(fmt.Sprint("reader", 3999-i), "wide", 1, 0)
		return err
	})
}

func (g *grower) topics() int {
	const atOnce = 100
	return atOnce * g.repeat(2500, func(step int) error {
		names := make([]string, atOnce)
		for i := range names {
			names[i] = fmt.Sprint("topic", step*atOnce+i)
		}
		if err := g.c.tryTopics(g.ctx, 1, nil, names...); err != nil {
			return err
		}
		return base.Parallel(g.ctx, 8, atOnce, func(_, i int) error { return g.c.send(g.ctx, message.Message{Topic: names[i], Body: []byte("m")}) })
	})
}

func (g *grower) groups() int {
	const atOnce = 200
	return atOnce * g.repeat(1250, func(step int) error { return g.createGroups("group", step*atOnce, atOnce, nil) })
}

func (g *grower) liteTopics() int {
	return g.repeat(1<<20, func(i int) error {
		return g.c.send(g.ctx, message.Message{Topic: "parent", Body: []byte("m"), Properties: message.NewProperties(message.PropLiteTopic, fmt.Sprint("lite", i))})
	})
}

// timers has no bound to reach, because timers and the keys of a dedup window are on the disk.
func (g *grower) timers() int {
	return g.repeat(50_000, func(i int) error {
		properties := message.NewProperties(message.PropTimerDelaySec, fmt.Sprint(3600+i), message.PropKeys, fmt.Sprint("dedup:", i))
		return g.c.send(g.ctx, message.Message{Topic: "sent", Body: []byte("m"), Properties: properties})
	})
}

func (g *grower) subscriptions(kind, expression string) int {
	const topics = 400
	return topics * g.repeat(800, func(i int) error {
		consumer := remoting.ConsumerData{GroupName: fmt.Sprint("reader", i), Type: remoting.ConsumePassively, Model: remoting.Clustering}
		for topic := range topics {
			consumer.Subscriptions = append(consumer.Subscriptions, remoting.Subscription{Topic: fmt.Sprint("topic", topic), SubString: expression, ExpressionType: kind, SubVersion: 1})
		}
		member := g.senders[i%len(g.senders)]
		_, err := member.invoke(g.ctx, sendTimeout, remoting.ReqHeartBeat, nil, remoting.EncodeBody(&remoting.Heartbeat{ClientID: member.name, Consumers: []remoting.ConsumerData{consumer}}))
		return err
	})
}

func (g *grower) liteSubscriptions() int {
	const atOnce = 1000
	return atOnce * g.repeat(2000, func(step int) error {
		change := remoting.LiteSubscription{Action: remoting.LiteCompleteAdd, ClientID: fmt.Sprint("device", step), Group: "lite0", Topic: "parent"}
		for i := range atOnce {
			change.LiteTopics = append(change.LiteTopics, fmt.Sprint("lite", step*atOnce+i))
		}
		return g.invoke(remoting.ReqLiteSubscriptionCtl, nil, remoting.EncodeBody(&remoting.LiteSubscriptions{Changes: []remoting.LiteSubscription{change}}))
	})
}

// locks shares its use with subscriptions, and has a lower bound of its own. So it continues with those.
func (g *grower) locks() int {
	const atOnce = 1000
	n := atOnce * g.repeat(150, func(step int) error {
		batch := remoting.LockBatch{ConsumerGroup: fmt.Sprint("reader", step), ClientID: g.c.name}
		for id := range int32(atOnce) {
			batch.Queues = append(batch.Queues, remoting.MessageQueue{Topic: "wide", BrokerName: "broker-a", QueueID: id})
		}
		return g.invoke(remoting.ReqLockBatchMQ, nil, remoting.EncodeBody(&batch))
	})
	g.subscriptions(remoting.ExpressionTag, "*")
	return n
}

// keepPolling starts n long polls, which are repeated for as long as the server runs.
func (g *grower) keepPolling(n int, poll func(c *client, group string)) int {
	pollers := g.senders[len(g.senders)/2:]
	for i := range n {
		go func() {
			for again := true; again; again = base.Sleep(g.ctx, 20*time.Second) {
				poll(pollers[i%len(pollers)], fmt.Sprint("reader", i%pollingGroups))
			}
		}()
	}
	base.Sleep(g.ctx, 15*time.Second)
	return n
}

func (g *grower) waitingPulls() int {
	return g.keepPolling(40_000, func(c *client, group string) {
		_, _ = c.invoke(g.ctx, 3*time.Minute, remoting.ReqPullMessage, &remoting.PullMessageRequest{ // it may be rejected
			ConsumerGroup: group, Topic: "idle", MaxMsgNums: 32, Subscription: "*", RequestSource: -1,
			SysFlag: remoting.PullSuspend | remoting.PullSubscription, SuspendTimeoutMillis: 25_000,
		}, nil)
	})
}

func (g *grower) waitingPops() int {
	return g.keepPolling(40_000, func(c *client, group string) {
		_, _ = c.invoke(g.ctx, 3*time.Minute, remoting.ReqPopMessage, popRequest(group, "idle", 1, 2*time.Minute), nil) // it may be rejected
	})
}

func (g *grower) grpcPolls() int {
	return g.keepPolling(30_000, func(c *client, group string) {
		_, _ = c.receivePushed(g.ctx, group, "idle", 20*time.Second) // it may be rejected
	})
}

func (g *grower) httpPolls() int {
	post := func(nc net.Conn, responses *bufio.Reader, wait string) error {
		fmt.Fprintf(nc, "POST /topics/idle/groups/reader0/receive?wait=%s HTTP/1.1\r\nHost: %s\r\nContent-Length: 0\r\n\r\n", wait, g.s.HTTP) // the read reports a failure
		resp, err := http.ReadResponse(responses, nil)
		if err != nil {
			return err
		}
		return resp.Body.Close()
	}
	poll := func(int) error {
		nc, err := elsewhere.DialContext(g.ctx, "tcp", g.s.HTTP)
		if err != nil {
			return err
		}
		context.AfterFunc(g.ctx, func() { nc.Close() })
		responses := bufio.NewReader(nc)
		if err := post(nc, responses, "0s"); err != nil {
			return err
		}
		go func() {
			for post(nc, responses, "20s") == nil && base.Sleep(g.ctx, time.Second) {
			}
		}()
		return nil
	}
	n := g.repeat(15_000, poll)

	// The workers that do not fit must leave room for a probe, or the server would be restarted.
	for i := range 100 {
		_ = poll(i) // it is rejected
	}
	prober := http.Client{Transport: &http.Transport{DialContext: elsewhere.DialContext, DisableKeepAlives: true}}
	if resp, err := prober.Get("http://" + g.s.HTTP + "/livez"); err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK {
		g.t.Errorf("a probe beside them: %v, %v", resp, err)
	}
	return n
}

func (g *grower) connections(send func(*client, context.Context, message.Message) error) int {
	return g.repeat(19_000, func(int) error { return send(dialClient(g.t, g.s, elsewhere, nil), g.ctx, smallMessage) })
}

// sendLargeBodies uses up the budget too, over all three protocols. Each send has to get through in the end.
func (g *grower) sendLargeBodies() {
	overHTTP := func(context.Context, *client) error {
		resp, err := http.Post("http://"+g.s.HTTP+"/topics/sent/messages", "application/octet-stream", strings.NewReader(string(largeBody)))
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode >= http.StatusBadRequest {
			return errRefused
		}
		return nil
	}
	tasks := append(slices.Repeat([]task{send, sendGRPC}, 8), overHTTP, overHTTP, overHTTP, overHTTP)
	ctx, cancel := context.WithCancel(g.ctx)
	defer time.AfterFunc(giveUp, cancel).Stop()
	var all sync.WaitGroup
	for i, task := range tasks {
		all.Go(func() {
			for err := task(ctx, g.senders[i]); err != nil; err = task(ctx, g.senders[i]) {
				if !base.Sleep(ctx, time.Second) {
					g.t.Errorf("a large message: %v", err)
					return
				}
			}
		})
	}
	all.Wait()
	g.checkAlive("during large messages")
}
