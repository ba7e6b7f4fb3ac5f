package ops

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/changes"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/subscriptions"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/messaging/transaction"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// A rig is the operations on a store in memory.
type rig struct {
	*Broker
	*lookup.Finder
	*offsets.Keeper
	*changes.Editor
	t    *testing.T
	opts options
	cfg  atomic.Pointer[settings.Values]
	stop func() // closes what open has opened; it may be called twice

	beforeReport func() // is called when messages have left the store, and before they are counted

	registered atomic.Uint64 // the last change that name servers were told
}

// options are what a rig is started with.
type options struct {
	store.Options
	settings     []string      // for rig.set
	saveInterval time.Duration // of Broker.Save
	memory       *base.Budget
	archive      objects.Store
	replicated   func(context.Context) message.PhysicalOffset
	hasReplicas  bool
	replicas     Replicas
	forks        func() *replica.Forks
	others       subscriptions.OtherBrokers
	master       bool // do all that a broker does when it becomes master
}

// with is the option that starts a rig with settings; see rig.set.
func with(pairs ...string) func(*options) {
	return func(o *options) { o.settings = append(o.settings, pairs...) }
}

func crashable(o *options) { o.FS = memfs.NewCrashable(1) }
func smallLog(o *options)  { o.CommitLogFileSize = 64 << 10 }
func largeLog(o *options)  { o.CommitLogFileSize = 16 << 20 }

// neverFlushed leaves it to the test to sync the store.
func neverFlushed(o *options) {
	o.Flush = store.FlushAsync
	o.FlushInterval, o.FlushThoroughInterval, o.CheckpointInterval = time.Hour, time.Hour, time.Hour
}

// startRig starts a master that has only the system topics. It checks transactions,
// serves pops and saves its offsets until the test ends.
func startRig(t *testing.T, change ...func(*options)) *rig {
	t.Helper()
	r := &rig{t: t, opts: options{master: true, saveInterval: 5 * time.Second, Options: store.Options{
		Reserved: 72 * time.Hour,
		FS:       memfs.New(), Timers: true, StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"), Logger: slog.New(slog.DiscardHandler),
		CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 400,
		DelayLevels: "1s 2s" + strings.Repeat(" 1s", 16),
	}}}
	r.cfg.Store(new(settings.Values))
	r.open(change...)
	t.Cleanup(func() { r.stop() })
	return r
}

// newRig starts operations that do nothing by themselves, with topic T of one queue.
func newRig(t *testing.T) *rig {
	r := startRig(t, func(o *options) { o.master = false })
	r.createTopic("T", 1)
	return r
}

// set changes settings, given as RocketMQ's name and the value in turn. It returns a func
// that changes them back.
func (r *rig) set(pairs ...string) (undo func()) {
	r.t.Helper()
	old := r.cfg.Load()
	for pair := range slices.Chunk(pairs, 2) {
		next, err := r.cfg.Load().WithText(pair[0], pair[1])
		r.want(err, nil)
		r.cfg.Store(next)
	}
	return func() { r.cfg.Store(old) }
}

// open opens the store and the files under config, and makes the operations on them.
func (r *rig) open(change ...func(*options)) {
	r.t.Helper()
	r.opts.settings = nil
	for _, f := range change {
		f(&r.opts)
	}
	r.set(r.opts.settings...)

	var opened atomic.Pointer[Broker] // nil while the store opens
	so := r.opts.Options
	if so.Now == nil {
		so.Now = func() int64 { return time.Now().UnixMilli() }
	}
	so.Events.AfterArrivals = func() {
		if b := opened.Load(); b != nil {
			b.AfterArrivals()
		}
	}
	so.Events.Arrived = func(a store.Arrival) {
		if b := opened.Load(); b != nil {
			b.Arrived(a)
		}
	}
	so.KeepQueueEnds = func() bool { return opened.Load() != nil && opened.Load().Archive().InUse() }
	so.Events.Expiring = func(atMost []store.Expiry) func([]store.Expiry) {
		report := opened.Load().Expiring(atMost)
		return func(ranges []store.Expiry) {
			if r.beforeReport != nil {
				r.beforeReport()
			}
			report(ranges)
		}
	}
	also := so.IsBatchTopic
	so.IsBatchTopic = func(topic string) bool {
		b := opened.Load()
		return b != nil && b.env.Topics.IsBatch(topic) || also != nil && also(topic)
	}
	st := must(store.Open(r.t.Context(), "/store", &so))

	const dir = "/store/config"
	fs, log, cfg := so.FS, so.Logger, r.cfg.Load()
	defaults := metadata.Defaults{
		ClusterName: settings.ClusterName.Of(cfg), BrokerName: settings.BrokerName.Of(cfg), AutoCreateTopic: settings.AutoCreateTopic.Of(cfg),
		DefaultTopicQueueNums: 8, ClusterTopic: true, BrokerTopic: true,
	}
	openOffsets, hasReplicas := metadata.OpenOffsets, r.opts.hasReplicas
	if so.LightQueues {
		openOffsets = metadata.OpenLightOffsets
	}
	b := New(Env{
		Store: st, StoreHost: so.StoreHost, IsBatchTopic: so.IsBatchTopic, Topics: must(metadata.OpenTopics(fs, dir, defaults, log)),
		Groups: must(metadata.OpenGroups(fs, dir, log)), Offsets: must(openOffsets(fs, dir, log)),
		Filters: must(metadata.OpenFilters(fs, dir, log)), Static: must(statictopic.Open(fs, dir, log)), Modes: metadata.OpenModes(fs, dir, log), Versions: metadata.OpenVersions(fs, dir, log),
		Clients: membership.New(membership.Options{Quota: r.opts.memory.Quota()}), Settings: r.cfg.Load, Now: so.Now, Log: log, Observer: unobserved{}, Memory: r.opts.memory,
		Archive: r.opts.archive, Replicated: r.opts.replicated, Replicas: r.opts.replicas, Forks: r.opts.forks, OtherBrokers: r.opts.others, HasReplicas: func() bool { return hasReplicas },
		Register:          func(_ context.Context, change uint64) { r.registered.Store(change) },
		FindProducer:      func(_, _ string) func(transaction.Check) error { return nil },
		PermissionChanged: func(context.Context) {},
	})
	if so.LightQueues {
		b.env.Topics.ServeLight()
		b.env.Groups.ServeLight()
	}
	r.Broker, r.Finder, r.Keeper, r.Editor = b, b.lookup, b.offsets, b.changes
	opened.Store(b)

	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	master, interval := r.opts.master, r.opts.saveInterval
	r.stop = sync.OnceFunc(func() {
		cancel()
		b.StopHolding()
		loops.Wait()
		b.env.Clients.Close()
		if master {
			r.want(b.Save(), nil)
			b.StopPop()
		}
		r.want(st.Close(), nil)
	})
	if !master {
		return
	}
	b.Reconcile()
	r.want(b.Transactions().Restore(), nil)
	r.want(b.StartPop(ctx), nil)
	loops.Go(func() { b.Lifetime().Run(ctx) })
	loops.Go(func() { b.Archive().Run(ctx) })
	loops.Go(func() { b.Lite().Expire(ctx) })
	loops.Go(func() { b.Lite().ExpireClients(ctx) })
	loops.Go(func() { b.Subscriptions().AskOtherBrokers(ctx) })
	loops.Go(func() { b.Retries().Run(ctx) })
	loops.Go(func() { b.DeadLetters().Run(ctx) })
	loops.Go(func() { b.Transactions().RunChecks(ctx) })
	loops.Go(func() {
		for base.Sleep(ctx, interval) {
			if err := b.Save(); err != nil {
				r.t.Errorf("save: %v", err)
			}
		}
	})
}

// restart stops cleanly and starts again on the same files.
func (r *rig) restart(change ...func(*options)) {
	r.t.Helper()
	r.stop()
	r.open(change...)
}

// crash starts again on what a power loss leaves of the files. It needs the option crashable.
func (r *rig) crash(policy memfs.Policy) {
	r.t.Helper()
	left := r.opts.FS.(*memfs.FS).CrashClone(policy)
	r.restart(func(o *options) { o.FS = left })
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

type unobserved struct{}

func (unobserved) Sent(string, int, int, bool)                      {}
func (unobserved) Received(string, traffic.Kind, []traffic.PutSize) {}
func (unobserved) SentBack(string, string)                          {}
func (unobserved) Deduplicated(string, int)                         {}
func (unobserved) DroppedDifferent(string)                          {}
func (unobserved) NotDeduplicated(string)                           {}
func (unobserved) DeadLettered(string, string)                      {}
func (unobserved) TransactionEnded(string, bool, int64)             {}
func (unobserved) Pulled(string, string, int, int)                  {}
func (unobserved) PulledTo(string, string, int32, int64)            {}
func (unobserved) QueuesRemoved(string)                             {}
func (unobserved) ReviveLogCompacted(time.Duration)                 {}
func (unobserved) PutTook(time.Duration, int)                       {}
func (unobserved) GetTook(time.Duration)                            {}

func (r *rig) want(err, kind error) {
	r.t.Helper()
	if !errors.Is(err, kind) {
		r.t.Fatalf("error %v, want %v", err, kind)
	}
}

func request(topic, body string, props ...string) *SendRequest {
	return &SendRequest{Message: message.Message{Topic: topic, Body: []byte(body), Properties: message.NewProperties(props...)}}
}

// send stores a message in T and waits until it can be pulled.
func (r *rig) send(body string, props ...string) store.PutResult {
	return r.put(request("T", body, props...)).Stored
}

func pullOf(topic string) PullRequest {
	return PullRequest{Group: "G", Topic: topic, MaxMessages: 32, OwnSubscription: true}
}

// bornAt is when the messages of sendOf were made.
const bornAt = 1_700_000_000_000

// sendOf is a request as a producer makes it: it may create its topic.
func sendOf(topic string, queue int32, body string, props ...string) *SendRequest {
	req := request(topic, body, props...)
	req.Message.QueueID, req.Message.BornTimestamp = queue, bornAt
	req.Template, req.Queues, req.MaxRetries = metadata.TemplateTopic, 4, -1
	return req
}

// put sends a request that has to succeed, and waits until its message can be pulled.
func (r *rig) put(req *SendRequest) SendResult {
	r.t.Helper()
	sent, err := r.Send(r.t.Context(), req)
	r.want(err, nil)
	r.dispatched()
	return sent
}

func (r *rig) sendTo(topic string, queue int32, body string, props ...string) SendResult {
	r.t.Helper()
	return r.put(sendOf(topic, queue, body, props...))
}

// dispatched waits until what was stored can be pulled and queried.
func (r *rig) dispatched() {
	r.t.Helper()
	r.want(r.env.Store.WaitDispatched(r.t.Context()), nil)
}

// wantRefusal checks that err is of a kind and has a text in it.
func wantRefusal(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || err != nil && !strings.Contains(err.Error(), text) {
		t.Errorf("error %q, want one of kind %q with %q", err, kind, text)
	}
}

// createTopic creates or changes a topic with n queues.
func (r *rig) createTopic(name string, n int32, change ...func(*remoting.TopicConfig)) {
	r.t.Helper()
	c := remoting.TopicConfig{
		TopicName: name, ReadQueueNums: n, WriteQueueNums: n,
		Perm: remoting.PermRead | remoting.PermWrite, TopicFilterType: remoting.FilterTypeSingle,
	}
	for _, f := range change {
		f(&c)
	}
	r.want(r.UpdateTopics(r.t.Context(), c), nil)
}

// updateGroup creates or changes a group.
func (r *rig) updateGroup(name string, change func(*remoting.GroupConfig)) {
	r.t.Helper()
	g := remoting.NewGroupConfig(name)
	change(&g)
	r.want(r.UpdateGroups(g), nil)
}

// records decodes the messages of a result.
func records(data []byte) (list []message.Ext) {
	for ; len(data) > 0; data = data[message.Size(data):] {
		list = append(list, must(message.Decode(data[:message.Size(data)])))
	}
	return list
}

// bodiesOf returns the bodies of the messages of a result.
func bodiesOf(data []byte) (list []string) {
	for _, m := range records(data) {
		list = append(list, string(m.Body))
	}
	return list
}

// pullAt is a pull by group G that brings its own subscription and is not held.
func pullAt(topic string, queue int32, offset message.QueueOffset) PullRequest {
	req := pullOf(topic)
	req.QueueID, req.Offset = queue, offset
	return req
}

// skipBeginning gives G an offset in T, so that its next pull is served as later ones are.
func (r *rig) skipBeginning() {
	r.env.Groups.Find("G", true)
	r.env.Offsets.Begin("G", "T", 0, 0)
}

// pull is a pull that has to succeed. It waits for the result if the pull is held.
func (r *rig) pull(req PullRequest) PullResult {
	r.t.Helper()
	res, err := r.beginPull(req)()
	r.want(err, nil)
	return res
}

// beginPull starts a pull and returns the func that waits for its result.
func (r *rig) beginPull(req PullRequest) (await func() (PullResult, error)) {
	later := make(chan func() (PullResult, error), 1)
	res, err := r.Pull(r.t.Context(), req, func(res PullResult, err error) {
		later <- func() (PullResult, error) { return res, err }
	})
	return func() (PullResult, error) {
		if res.Status == PullHeld {
			return (<-later)()
		}
		return res, err
	}
}

// bodies pulls all messages of a queue from an offset on. A topic that is missing has none.
func (r *rig) bodies(topic string, queue int32, offset message.QueueOffset) (list []string) {
	r.t.Helper()
	r.dispatched()
	for {
		res, err := r.beginPull(pullAt(topic, queue, offset))()
		if !errors.Is(err, ErrNoTopic) {
			r.want(err, nil)
		}
		if res.Status != PullFound {
			return list
		}
		list, offset = append(list, bodiesOf(res.Records)...), res.Next
	}
}

// wantBodies pulls queue 0 of a topic from its start.
func (r *rig) wantBodies(topic string, want ...string) {
	r.t.Helper()
	if got := r.bodies(topic, 0, 0); !slices.Equal(got, want) {
		r.t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

// last returns the newest message of a queue.
func (r *rig) last(topic string, queue int32) message.Ext {
	r.t.Helper()
	r.dispatched()
	_, end := r.QueueRange(topic, queue)
	at, err := r.env.Store.PhysicalOffsetOf(topic, queue, end-1)
	r.want(err, nil)
	return must(r.env.Store.MessageAt(at))
}

// fillDisk makes the disk full, or not any more, and lets the store notice. It needs a
// bubble of package synctest.
func (r *rig) fillDisk(full bool) {
	var usage *vfs.Usage
	if full {
		usage = &vfs.Usage{Total: 100, Used: 99, Free: 1}
	}
	r.opts.FS.(*memfs.FS).SetUsage(usage)
	r.pass(r.env.Store.Options().CleanInterval)
}

// pass lets virtual time pass, and waits for what is due by then.
func (r *rig) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	r.dispatched()
}

// forDays makes the background work rare, for tests in which hours of virtual time pass.
func forDays(o *options) {
	neverFlushed(o)
	o.Timers, o.CleanInterval, o.saveInterval = false, time.Hour, time.Minute
}

// A conn is the connection of a consumer.
type conn struct{ id uint64 }

func (c *conn) ID() uint64               { return c.id }
func (*conn) RemoteAddr() netip.AddrPort { return netip.AddrPort{} }
func (*conn) Context() context.Context   { return context.Background() }
func (*conn) Close() error               { return nil }

var lastConnID atomic.Uint64

// consumerOf is what a consumer of a group says of itself when it subscribes to topics.
func consumerOf(group string, topics ...string) remoting.ConsumerData {
	c := remoting.ConsumerData{GroupName: group, Type: remoting.ConsumePassively, Model: remoting.Clustering, From: remoting.FromLastOffset}
	for _, topic := range topics {
		c.Subscriptions = append(c.Subscriptions, remoting.Subscription{Topic: topic, SubString: "*", SubVersion: 1, ExpressionType: remoting.ExpressionTag})
	}
	return c
}

func (r *rig) join(group string, topics ...string) {
	r.t.Helper()
	r.joinAs(consumerOf(group, topics...))
}

// joinAs enters a consumer with a new connection into its group.
func (r *rig) joinAs(c remoting.ConsumerData) {
	r.t.Helper()
	var pending changes.RetryTopics
	r.want(r.PrepareGroup(c.GroupName, c.UnitMode, &pending), nil)
	r.want(r.env.Filters.Register(c.GroupName, c.Subscriptions), nil)
	hb := &remoting.Heartbeat{ClientID: "c", Consumers: []remoting.ConsumerData{c}}
	r.want(errOf(r.env.Clients.Heartbeat(&conn{lastConnID.Add(1)}, remoting.LanguageGo, 0, hb)), nil)
	r.AwaitRetryTopics(r.t.Context(), pending)
}

// commit stores an offset of a group.
func (r *rig) commit(group, topic string, queue int32, offset int64) {
	r.t.Helper()
	r.want(errOf(r.CommitOffset(group, topic, queue, offset)), nil)
}

// wantOffset checks where a group continues, as a consumer asks it.
func (r *rig) wantOffset(group, topic string, queue int32, want int64) {
	r.t.Helper()
	if got, err := r.ConsumerOffset(group, topic, queue, true); got != want || err != nil {
		r.t.Errorf("%s goes on in %s/%d at %d, %v, want %d", group, topic, queue, got, err, want)
	}
}
