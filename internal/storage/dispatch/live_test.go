package dispatch

import (
	"fmt"
	"math"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// rig is a log with one queue and a dispatcher that only runs when it is called.
type rig struct {
	*Dispatcher
	t       testing.TB
	env     Env
	record  []byte
	put     []message.PhysicalOffset
	arrived int
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newRig(t testing.TB, fileSize int64) *rig {
	fs := memfs.New()
	log, _, err := commitlog.Open(commitlog.Options{FS: fs, Dirs: []string{"/s/commitlog"}, FileSize: fileSize})
	must(t, err)
	t.Cleanup(func() { must(t, log.Close()) })
	must(t, log.SetEnd(0, 0))
	queues, _, err := derive.OpenQueues(t.Context(), "/s", derive.Form{}, consumequeue.Options{FS: fs}, math.MaxInt64)
	must(t, err)
	t.Cleanup(queues.Discard)
	r := &rig{t: t, env: Env{
		Log: log, Queues: queues,
		IsBatch:   func(string) bool { return false },
		Removed:   func(string, message.PhysicalOffset) bool { return false },
		Following: func() bool { return false },
		Damage:    func(err error) { t.Error(err) },
		Failed:    func(what string, err error) { t.Error(what, err) },
	}}
	r.Dispatcher = New(r.env, Events{Arrived: func(items []Item) { r.arrived += len(items) }}, Position{Last: -1})
	r.record, err = new(message.Encoder).Append(nil, &message.Message{Topic: "T"})
	must(t, err)
	return r
}

func (r *rig) Refusal() error { return nil }

func (r *rig) Fill(at message.PhysicalOffset, storeTime, _ int64) ([][]byte, error) {
	message.Patch(r.record, message.QueueOffset(len(r.put)), at, storeTime)
	return [][]byte{r.record}, nil
}

func (r *rig) Appended(at message.PhysicalOffset, storeTime int64) {
	it := Item{Queue: r.Table.Get("T", 0), Physical: at, Offset: message.QueueOffset(len(r.put)), StoreTime: storeTime, Size: int32(len(r.record)), Count: 1}
	r.Feed(&Run{Items: []Item{it}})
	r.put = append(r.put, at)
}

func (r *rig) append(n int) {
	for range n {
		_, _, err := r.env.Log.Append(len(r.record), r)
		must(r.t, err)
	}
}

// wantUnits checks that the queue holds the first n records and no others.
func (r *rig) wantUnits(n int) {
	r.t.Helper()
	c := consumequeue.Cursor{Queue: r.env.Queues.Get("T", 0)}
	for i, at := range r.put[:n] {
		if p, _, err := c.Read(); p.Physical != at || err != nil {
			r.t.Fatalf("slot %d holds %+v, %v; want the record at %d", i, p, err, at)
		}
	}
	if end := c.Queue.Max(); int(end) != n {
		r.t.Fatalf("the queue ends at %d, want %d", end, n)
	}
}

// TestFeedOverflows: the records between two parts of the feed are read from the log.
func TestFeedOverflows(t *testing.T) {
	r := newRig(t, 8<<20)
	r.append(maxFedItems + 1000)
	if n := len(r.feed.filling.Items); n != maxFedItems {
		t.Fatalf("the feed holds %d items", n)
	}
	_, err := r.step(t.Context(), r.visibleEnd()) // the feed has room again
	must(t, err)
	r.append(1000)
	must(t, r.Drain(t.Context()))
	r.wantUnits(len(r.put))
	if r.arrived != len(r.put) {
		t.Errorf("%d of %d records were announced", r.arrived, len(r.put))
	}
}

func TestConfirmStopsAtWholeRecords(t *testing.T) {
	for _, fed := range []bool{true, false} {
		r := newRig(t, 4096) // with blank records in between
		r.append(100)
		if !fed {
			r.Forget()
		}
		for n := 1; n < len(r.put); n++ {
			r.Confirm(r.put[n] + message.PhysicalOffset(n%2*(len(r.record)-1)))
			_, err := r.round(t.Context(), r.visibleEnd())
			must(t, err)
			r.wantUnits(n)
		}
	}
}

func TestReplayCompletesAQueue(t *testing.T) {
	r := newRig(t, 4096)
	r.append(maxRun + 1)
	must(t, r.Drain(t.Context()))
	r.append(maxRun)
	at, n, err := Replay(t.Context(), r.env, 0, r.env.Log.End(), ReplayOptions{})
	must(t, err)
	if int(n) != len(r.put) || at.Last != r.put[n-1] || at.To != r.env.Log.End() {
		t.Errorf("%d records up to %+v", n, at)
	}
	r.wantUnits(len(r.put))
}

// TestTableKeepsQueuesApart uses names and ids that share a place in the cache.
func TestTableKeepsQueuesApart(t *testing.T) {
	table := newRig(t, 4096).Table
	for round := range message.QueueOffset(2) {
		for i := range int32(9) {
			topic, id := fmt.Sprint(i/3, "x"), i%3*256
			q := table.Get(topic, id)
			if q.Topic != topic || q.ID != id || q.Next() != round {
				t.Fatalf("%s/%d is %s/%d at %d", topic, id, q.Topic, q.ID, q.Next())
			}
			q.SetNext(round + 1)
		}
	}
	table.Retire("2x")
	table.Settle()
	if q := table.Get("2x", 512); q.Removed() || q.Next() != 0 {
		t.Error("the cache has kept a removed queue")
	}
}
