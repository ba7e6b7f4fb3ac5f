package pop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const reviveTopic = metadata.RevivePrefix + "C"

// A rig is a tracker on a store in memory, in virtual time. Its helpers use group G
// and topic T, which has two queues.
type rig struct {
	*Tracker
	t       *testing.T
	store   *failingStore
	current atomic.Pointer[Tracker] // gets the arrivals
	topics  sync.Map

	clockBehind atomic.Int64 // ms
	maxWaiting  int
	memory      *base.Budget // of the next start
}

func (r *rig) now() int64 { return time.Now().UnixMilli() - r.clockBehind.Load() }

// failingStore rejects the tracker's puts when left has run out.
type failingStore struct {
	*store.Store
	left      atomic.Int64
	afterRead atomic.Pointer[func()] // runs once, before a pop gets its records
}

func (s *failingStore) AppendRecords(dst []byte, topic string, id int32, off message.QueueOffset, opts store.GetOptions) ([]byte, store.GetResult, error) {
	if f := s.afterRead.Swap(nil); f != nil {
		defer (*f)()
	}
	return s.Store.AppendRecords(dst, topic, id, off, opts)
}

func (s *failingStore) PutAgain(ctx context.Context, m *message.Message) (store.PutResult, error) {
	if s.left.Add(-1) < 0 {
		return store.PutResult{}, store.ErrDiskFull
	}
	return s.Store.PutAgain(ctx, m)
}

func (s *failingStore) PutAside(m *message.Message) (store.PutResult, error) {
	if s.left.Add(-1) < 0 {
		return store.PutResult{}, store.ErrDiskFull
	}
	return s.Store.PutAside(m)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func withRig(t *testing.T, test func(*rig), change ...func(*store.Options)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t}
		opts := store.Options{
			FS: memfs.New(), CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, NoIndex: true, Timers: true, Now: r.now,
			Events: store.Events{Arrived: func(m store.Arrival) { r.current.Load().Arrived(m) }},
		}
		for _, f := range change {
			f(&opts)
		}
		r.store = &failingStore{Store: must(store.Open(t.Context(), "/s", &opts))}
		defer r.store.Close()
		r.topics.Store("T", int32(2))
		r.start(false)
		defer func() { r.Stop() }()
		test(r)
	})
}

// start makes a tracker from the log and the offsets that were saved last.
func (r *rig) start(javaCrashed bool) {
	fs, log := r.store.Options().FS, slog.New(slog.DiscardHandler)
	r.store.left.Store(math.MaxInt64)
	r.Tracker = New(Env{
		Store: r.store, Offsets: must(metadata.OpenOffsets(fs, "/s/config", log)), FS: fs, Dir: "/s", Cluster: "C", Broker: "b",
		ReviveTopics: func() []string { return []string{reviveTopic} },
		Queues: func(topic string) int32 {
			n, _ := r.topics.LoadOrStore(topic, int32(0))
			return n.(int32)
		},
		CreateRetry:     func(topic string, n int32) error { r.topics.Store(topic, n); return nil },
		Unblocked:       func(_, _ string) {},
		SeparateRetries: func() bool { return false },
		IsMember:        func(_, id string) bool { return id == "member" },
		MaxWaiting:      func() int { return cmp.Or(r.maxWaiting, 10_000) },
		Now:             r.now, Log: log, Memory: r.memory,
	})
	r.current.Store(r.Tracker)
	r.want(r.Start(r.t.Context(), javaCrashed), nil)
}

func (r *rig) kill() {
	r.Stop()
	r.start(false)
}

func (r *rig) save() {
	r.pass(0)
	r.want(errors.Join(r.Compact(), r.env.Offsets.Save()), nil)
}

// pass lets time pass, and waits for what is due by then.
func (r *rig) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
	r.want(r.store.WaitDispatched(r.t.Context()), nil)
	synctest.Wait()
}

func (r *rig) want(err, kind error) {
	r.t.Helper()
	if !errors.Is(err, kind) {
		r.t.Fatalf("error %v, want %v", err, kind)
	}
}

func (r *rig) put(topic string, queue int32, body string, props ...string) {
	must(r.store.Put(r.t.Context(), &message.Message{
		Topic: topic, QueueID: queue, Body: []byte(body), Properties: message.NewProperties(props...), BornTimestamp: r.env.Now(),
	}))
	r.pass(0)
}

// send stores a message in queue 0 for each word, which is also its tag.
func (r *rig) send(words string) {
	for word := range strings.FieldsSeq(words) {
		r.put("T", 0, word, message.PropTags, word)
	}
}

// complete fills in the zero fields of a request.
func complete(req Request) *Request {
	req.Group, req.Topic, req.Invisible = cmp.Or(req.Group, "G"), cmp.Or(req.Topic, "T"), cmp.Or(req.Invisible, 10*time.Second)
	req.MaxMessages, req.MaxInFlight = cmp.Or(req.MaxMessages, popwire.MaxMessages), cmp.Or(req.MaxInFlight, 1000)
	return &req
}

// fromEnd returns a request with FromEnd, and makes end the offset at which such requests start.
func (r *rig) fromEnd(group string, end message.QueueOffset) Request {
	r.env.StartFromEnd = func(string, string, int32) message.QueueOffset { return end }
	return Request{Group: group, Topic: "T", FromEnd: true}
}

// words returns the bodies, each with an apostrophe for each earlier delivery.
func words(messages ...popwire.Message) string {
	var all []string
	for _, m := range messages {
		e := must(m.Decode("T"))
		all = append(all, string(e.Body)+strings.Repeat("'", int(e.ReconsumeTimes)))
	}
	return strings.Join(all, " ")
}

// pop expects the words and returns the handles.
func (r *rig) pop(req Request, want string) (handles []popwire.Handle) {
	r.t.Helper()
	res, err := r.Pop(complete(req))
	if got := words(res.Messages...); err != nil || got != want {
		r.t.Fatalf("popped %q, %v, want %q", got, err, want)
	}
	for _, m := range res.Messages {
		handles = append(handles, m.Handle)
	}
	return handles
}

func (r *rig) ack(handles ...popwire.Handle) error { return r.Ack("G", "T", handles...) }

func (r *rig) change(h popwire.Handle, d time.Duration) popwire.Handle {
	return must(r.Change("G", "T", h, d))
}

func TestStoppedTrackerWritesNothing(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		h := r.pop(Request{}, "a")
		r.Stop()
		_, before := r.store.Range()
		r.want(r.ack(h...), ErrStopped)
		r.save()
		r.pass(11 * time.Second)
		if _, end := r.store.Range(); end != before {
			r.t.Errorf("the log grew from %d to %d", before, end)
		}
		r.want(r.Start(r.t.Context(), false), nil)
		r.pass(0)
		r.pop(Request{}, "a'")
	})
}

func TestHolds(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		withRig(t, func(r *rig) {
			r.send("a b")
			for _, h := range r.pop(Request{Ordered: ordered}, "a b") {
				want := must(r.store.PhysicalOffsetOf("T", 0, h.Offset))
				if got := lifetime.Oldest(r.Holds()); got != want {
					r.t.Errorf("keeps from %d, want %d", got, want)
				}
				r.want(r.ack(h), nil)
			}
			if got := lifetime.Oldest(r.Holds()); got != math.MaxInt64 {
				r.t.Errorf("keeps from %d with nothing in flight", got)
			}
		})
	}
}

// Each queue has its own messages in flight, also after a crash, and the hold is that of the oldest of all.
func TestHoldIsTheOldestOfAllQueues(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		withRig(t, func(r *rig) {
			queues := []int32{1, 1, 0, 1, 0, 0} // of the messages 0 to 5
			for i, id := range queues {
				r.put("T", id, fmt.Sprint(i))
			}
			handles := make(map[string]popwire.Handle)
			for _, m := range must(r.Pop(complete(Request{QueueID: -1, Ordered: ordered}))).Messages {
				handles[words(m)] = m.Handle
			}
			for i, id := range queues {
				if i == len(queues)/2 {
					r.kill()
				}
				h := handles[fmt.Sprint(i)]
				want := lifetime.Hold{Kind: lifetime.InFlight, Who: fmt.Sprint("T/", id), Topic: "T", Group: "G", From: must(r.store.PhysicalOffsetOf("T", id, h.Offset))}
				if got := r.Holds(); len(got) != 1 || got[0] != want {
					r.t.Errorf("before the ack of %d, the holds are %+v, want %+v", i, got, want)
				}
				if got := r.InFlight("G", "T", id); got.From != h.Offset {
					r.t.Errorf("before the ack of %d, queue %d has %+v in flight", i, id, got)
				}
				r.want(r.ack(h), nil)
			}
		})
	}
}

func TestOrderedPopBlocksOnlyItsOwnQueue(t *testing.T) {
	for held := range int32(2) {
		withRig(t, func(r *rig) {
			all := Request{QueueID: -1, Ordered: true}
			r.put("T", held, "held")
			h := r.pop(all, "held")
			r.put("T", held, "behind")
			r.pass(time.Second)
			for _, body := range []string{"free", "restored"} {
				r.put("T", 1-held, body)
				r.want(r.ack(r.pop(all, body)...), nil)
				r.pop(all, "")
				r.kill()
			}
			r.want(r.ack(h...), nil)
			r.pop(all, "behind")
		})
	}
}
