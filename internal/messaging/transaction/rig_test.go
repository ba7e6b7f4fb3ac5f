package transaction

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A rig is a Coordinator on a store in memory, with a topic T.
type rig struct {
	*Coordinator
	t    *testing.T
	opts options
	cfg  atomic.Pointer[settings.Values]
	stop func() // closes what open has opened; it may be called twice

	producer atomic.Bool // a producer of group PG is connected
	checks   chan Check  // what that producer was asked
}

// options are what a rig is started with.
type options struct {
	store.Options
	checkMax     string // the setting transactionCheckMax, if not empty
	saveInterval time.Duration
	master       bool // restore the transactions, check them and save their offsets
}

func crashable(o *options) { o.FS = memfs.NewCrashable(1) }
func smallLog(o *options)  { o.CommitLogFileSize = 64 << 10 }
func askedOnce(o *options) { o.checkMax = "1" }

// neverFlushed leaves it to the test to sync the store.
func neverFlushed(o *options) {
	o.Flush = store.FlushAsync
	o.FlushInterval, o.FlushThoroughInterval, o.CheckpointInterval = time.Hour, time.Hour, time.Hour
}

// forDays makes the background work rare, for tests in which hours of virtual time pass.
func forDays(o *options) {
	neverFlushed(o)
	o.CleanInterval, o.saveInterval = time.Hour, time.Minute
}

// startRig starts the coordinator of a master.
func startRig(t *testing.T, change ...func(*options)) *rig {
	t.Helper()
	r := &rig{t: t, opts: options{master: true, saveInterval: 5 * time.Second, Options: store.Options{
		Reserved: 72 * time.Hour,
		FS:       memfs.New(), StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"), Logger: slog.New(slog.DiscardHandler),
		CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 400,
		Now: func() int64 { return time.Now().UnixMilli() },
	}}}
	r.cfg.Store(new(settings.Values))
	for _, f := range change {
		f(&r.opts)
	}
	if r.opts.checkMax != "" {
		r.set("transactionCheckMax", r.opts.checkMax)
	}
	r.open()
	t.Cleanup(func() { r.stop() })
	return r
}

// newRig starts a coordinator that does nothing by itself. Its producer is connected, and checks are due at once.
func newRig(t *testing.T) *rig {
	r := startRig(t, func(o *options) { o.master = false })
	r.cfg.Store(settings.TransactionTimeout.With(r.cfg.Load(), 0)) // below the bound of the setting
	r.producer.Store(true)
	return r
}

func (r *rig) set(name, value string) { r.cfg.Store(must(r.cfg.Load().WithText(name, value))) }

func (r *rig) open() {
	r.t.Helper()
	r.producer.Store(false)
	r.checks = make(chan Check, 1024)
	const dir = "/store/config"
	o := r.opts
	st := must(store.Open(r.t.Context(), "/store", &o.Options))
	topics := must(metadata.OpenTopics(o.FS, dir, metadata.Defaults{ClusterName: "c", BrokerName: "b", AutoCreateTopic: true, DefaultTopicQueueNums: 1}, o.Logger))
	_, _, err := topics.CreateForSend("T", metadata.TemplateTopic, 1, 0, true)
	r.want(err, nil)
	makeReadable := func(at message.PhysicalOffset) error {
		if _, end := st.Range(); at < st.Replication().Readable() || at >= end {
			return nil
		}
		return st.Replication().Flush(context.Background())
	}
	r.Coordinator = New(Env{
		Store: st, StoreHost: o.StoreHost, Topics: topics, Offsets: must(metadata.OpenOffsets(o.FS, dir, o.Logger)), Settings: r.cfg.Load, Now: o.Now, Log: o.Logger,
		FindProducer: r.findProducer, CheckMaster: func() error { return nil }, MakeReadable: makeReadable, Put: st.PutAside,
		TopicsChanged: func(context.Context) {}, Ended: func(string, bool, int64) {},
		NamedMessage: func(at message.PhysicalOffset) (message.Ext, error) {
			if err := makeReadable(at); err != nil {
				return message.Ext{}, err
			}
			return st.MessageAt(at)
		},
		Deliver: func(ctx context.Context, m *message.Message) (bool, error) {
			_, err := st.PutAgain(ctx, m)
			return err == nil, err
		},
	})

	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	r.stop = sync.OnceFunc(func() {
		cancel()
		loops.Wait()
		if o.master {
			r.save()
		}
		r.want(st.Close(), nil)
	})
	if !o.master {
		return
	}
	r.want(r.Restore(), nil)
	loops.Go(func() { r.RunChecks(ctx) })
	loops.Go(func() {
		for base.Sleep(ctx, o.saveInterval) {
			r.save()
		}
	})
}

func (r *rig) findProducer(group, _ string) func(Check) error {
	if group != "PG" || !r.producer.Load() {
		return nil
	}
	return func(c Check) error {
		c.Message.Body = bytes.Clone(c.Message.Body)
		r.checks <- c
		return nil
	}
}

// save writes the offsets, as a broker does every few seconds.
func (r *rig) save() {
	r.CommitOffsets()
	if err := r.env.Offsets.Save(); err != nil {
		r.t.Errorf("save: %v", err)
	}
}

// restart stops cleanly and starts again on the same files.
func (r *rig) restart() {
	r.t.Helper()
	r.stop()
	r.open()
}

// crash starts again on what a power loss leaves of the files. It needs the option crashable.
func (r *rig) crash(policy memfs.Policy) {
	r.t.Helper()
	r.opts.FS = r.opts.FS.(*memfs.FS).CrashClone(policy)
	r.restart()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errOf[T any](_ T, err error) error { return err }

func (r *rig) want(err, kind error) {
	r.t.Helper()
	if !errors.Is(err, kind) {
		r.t.Fatalf("error %v, want %v", err, kind)
	}
}

// refused checks that err is a NoHalfError with a text in it.
func refused(t *testing.T, err error, text string) {
	t.Helper()
	if why, _ := errors.AsType[NoHalfError](err); !strings.Contains(string(why), text) {
		t.Errorf("error %q, want a NoHalfError with %q", err, text)
	}
}

// dispatched waits until what was stored can be read and queried.
func (r *rig) dispatched() {
	r.t.Helper()
	r.want(r.env.Store.WaitDispatched(r.t.Context()), nil)
}

// send stores a message in T that belongs to no transaction.
func (r *rig) send(body string) {
	must(r.env.Store.Put(r.t.Context(), &message.Message{Topic: "T", Body: []byte(body)}))
	r.dispatched()
}

// bornAt is when the messages of halfOf were created.
const bornAt = 1_700_000_000_000

var lastUniqKey atomic.Int64

// halfOf returns a transactional message for queue 0 of T. props override the usual properties.
func halfOf(body string, props ...string) *message.Message {
	p := message.NewProperties("TRAN_MSG", "true", "PGROUP", "PG", "UNIQ_KEY", fmt.Sprint("U", lastUniqKey.Add(1)))
	for pair := range slices.Chunk(props, 2) {
		p = p.Set(pair[0], pair[1])
	}
	return &message.Message{Topic: "T", Body: []byte(body), Properties: p, BornTimestamp: bornAt, SysFlag: message.TxPrepared}
}

func (r *rig) sendHalf(m *message.Message) (res store.PutResult, _ error) {
	half, err := Wrap(m)
	if err != nil {
		return res, err
	}
	err = r.Begin(&half, func() (store.PutResult, error) {
		res, err = r.env.Store.Put(r.t.Context(), &half)
		return res, err
	})
	return res, err
}

// messages returns all messages of queue 0 of a topic.
func (r *rig) messages(topic string) (list []message.Ext) {
	r.t.Helper()
	r.dispatched()
	for next, end := r.table.queueRange(topic); next < end; next++ {
		list = append(list, must(r.env.Store.MessageAt(must(r.env.Store.PhysicalOffsetOf(topic, 0, next)))))
	}
	return list
}

func (r *rig) last(topic string) message.Ext {
	list := r.messages(topic)
	return list[len(list)-1]
}

func (r *rig) bodies(topic string) (list []string) {
	for _, m := range r.messages(topic) {
		list = append(list, string(m.Body))
	}
	return list
}

func (r *rig) wantInOrder(topic string, want ...string) {
	r.t.Helper()
	if got := r.bodies(topic); !slices.Equal(got, want) {
		r.t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

// wantVisible is wantInOrder for messages in any order; want is sorted.
func (r *rig) wantVisible(topic string, want ...string) {
	r.t.Helper()
	if got := r.visible(topic); !slices.Equal(got, want) {
		r.t.Errorf("visible are %q, want %q", got, want)
	}
}

func (r *rig) visible(topic string) []string {
	r.t.Helper()
	return slices.Sorted(slices.Values(r.bodies(topic)))
}

// restoreTransactions forgets the transactions and restores them from the store.
func (r *rig) restoreTransactions() {
	r.want(r.env.Store.WaitDispatched(r.t.Context()), nil)
	r.table = newTable(&r.env)
	r.want(r.Restore(), nil)
}

func (r *rig) wantOpen(n int) {
	r.t.Helper()
	if got := r.Stats().Open; got != n {
		r.t.Errorf("%d transactions are open, want %d", got, n)
	}
}

// begin sends a half message for queue 0 of T and returns the request that commits it.
func (r *rig) begin(body string, props ...string) EndRequest {
	r.t.Helper()
	half, err := r.sendHalf(halfOf(body, props...))
	r.want(err, nil)
	r.dispatched()
	return commitOf(half)
}

// commitOf returns the request that commits a half message.
func commitOf(half store.PutResult) EndRequest {
	return EndRequest{ProducerGroup: "PG", At: half.PhysicalOffset, QueueOffset: half.QueueOffset, Commit: true}
}

// end ends a transaction, which has to succeed. Any goroutine may call it.
func (r *rig) end(x EndRequest, commit, fromCheck bool) (wasOver bool) {
	r.t.Helper()
	x.Commit, x.FromCheck = commit, fromCheck
	wasOver, err := r.End(r.t.Context(), x)
	if err != nil {
		r.t.Errorf("%+v: %v", x, err)
	}
	return wasOver
}

func (r *rig) commitTx(x EndRequest) (wasOver bool) { r.t.Helper(); return r.end(x, true, false) }

func (r *rig) rollbackTx(x EndRequest) (wasOver bool) { r.t.Helper(); return r.end(x, false, false) }

// These end a transaction as a producer does that was asked.
func (r *rig) answerCommit(x EndRequest) { r.t.Helper(); r.end(x, true, true) }

func (r *rig) answerRollback(x EndRequest) { r.t.Helper(); r.end(x, false, true) }

// keyOf returns the unique key of a half message.
func (r *rig) keyOf(x EndRequest) string {
	m := must(r.env.NamedMessage(x.At))
	return m.UniqKey()
}

// asked waits until the producer is asked. It returns the request that commits the copy
// which the check names, and the message that the producer is shown.
func (r *rig) asked() (EndRequest, message.Message) {
	r.t.Helper()
	select {
	case c := <-r.checks:
		return commitOf(c.Half), c.Message
	case <-time.After(200 * time.Second):
		r.t.Fatal("the producer is not asked")
		return EndRequest{}, message.Message{}
	}
}
