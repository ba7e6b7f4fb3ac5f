// Package instore tests the timers inside a store. Beside the internal tests of package timer,
// these would make go compile the store a second time.
package instore

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	start = 1_700_000_000_000
	day   = 24 * time.Hour
)

// rig is a store with timers in a synctest bubble. Its clock runs with the bubble's
// and can jump.
type rig struct {
	*store.Store
	t                *testing.T
	fs               *memfs.FS
	opts             store.Options
	shift            atomic.Int64
	rebuilds, losses atomic.Int32
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, fs: memfs.NewCrashable(1)}
	r.setClock(start)
	r.opts = store.Options{
		Reserved: 72 * time.Hour,
		Timers:   true, TimerLogFileSize: 4096, CommitLogFileSize: 1 << 14, ConsumeQueueFileSize: 2000, NoIndex: true,
		CleanInterval: -1, Now: r.now, Logger: slog.New(slog.NewTextHandler(r, nil)),
		Events: store.Events{Damage: func(error) { r.losses.Add(1) }},
	}
	t.Cleanup(func() {
		if r.Store != nil {
			r.Close() // A test that needs the error calls stop.
		}
	})
	return r
}

// run runs a test on a rig whose store is not open yet.
func run(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) { test(newRig(t)) })
}

// Write takes the store's log.
func (r *rig) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "deriving the timers") {
		r.rebuilds.Add(1)
	}
	return len(line), nil
}

func (r *rig) now() int64        { return time.Now().UnixMilli() + r.shift.Load() }
func (r *rig) setClock(ms int64) { r.shift.Store(ms - time.Now().UnixMilli()) }

// pass lets time pass and the store come to rest.
func (r *rig) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// jump moves the clock at once, and lets the store notice and save that.
func (r *rig) jump(d time.Duration) {
	r.shift.Add(d.Milliseconds())
	r.pass(3 * time.Second)
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) open() { r.t.Helper(); r.must(r.openOn(r.fs)) }

func (r *rig) openOn(fsys vfs.FS) (err error) {
	r.opts.FS = fsys
	r.rebuilds.Store(0)
	r.Store, err = store.Open(r.t.Context(), "/s", &r.opts)
	synctest.Wait()
	return err
}

// stop closes the store and has the checker look at the timer files.
func (r *rig) stop() {
	r.t.Helper()
	r.must(r.Close())
	_, err := check.Run(r.t.Context(), check.Options{FS: r.fs, Dir: "/s"}, func(f check.Finding) {
		if strings.Contains(f.Rule+f.File, "timer") {
			r.t.Errorf("verify: %+v", f)
		}
	})
	r.must(err)
}

func (r *rig) crash(policy memfs.Policy) {
	r.fs = r.fs.CrashClone(policy)
	r.Close()
}

// msg returns a message for T/0 whose body is its unique key.
func msg(key string, props ...string) *message.Message {
	return &message.Message{Topic: "T", Body: []byte(key), Properties: message.NewProperties(append(props, "UNIQ_KEY", key)...)}
}

func delayed(key string, d time.Duration) *message.Message {
	return msg(key, "TIMER_DELAY_MS", fmt.Sprint(d.Milliseconds()))
}

// put stores m and returns when it is due.
func (r *rig) put(m *message.Message) int64 {
	r.t.Helper()
	res, err := r.Put(r.t.Context(), m)
	r.must(err)
	return res.Due
}

func (r *rig) send(key string, d time.Duration) int64 { r.t.Helper(); return r.put(delayed(key, d)) }

func (r *rig) cancel(key string, due int64) {
	r.t.Helper()
	r.must(r.CancelTimer(r.t.Context(), "T", key, due))
}

// fill writes some commit log files.
func (r *rig) fill(files int) {
	for range files {
		r.put(&message.Message{Topic: "Filler", Body: make([]byte, 15<<10)})
	}
}

func (r *rig) messages(topic string, id int32) (list []message.Ext) {
	r.t.Helper()
	r.must(r.WaitDispatched(r.t.Context()))
	off, end, err := r.QueueRange(topic, id)
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	for ; off < end; off++ {
		at, err := r.PhysicalOffsetOf(topic, id, off)
		r.must(err)
		m, err := r.MessageAt(at)
		r.must(err)
		list = append(list, m)
	}
	return list
}

func (r *rig) delivered() (bodies []string) {
	r.t.Helper()
	for _, m := range r.messages("T", 0) {
		if fmt.Sprint(m.StoreTimestamp) < prop(&m, "TIMER_DELIVER_MS") {
			r.t.Errorf("delivered early, at %d: %q", m.StoreTimestamp, m.Properties)
		}
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

// want compares all that was delivered to T/0 with a list of words.
func (r *rig) want(bodies string) {
	r.t.Helper()
	if got := strings.Join(r.delivered(), " "); got != bodies {
		r.t.Fatalf("delivered %q, want %q", got, bodies)
	}
}

func (r *rig) wantPending(bodies string) {
	r.t.Helper()
	var got []string
	r.must(r.PendingTimers(r.t.Context(), "T", func(m *message.Ext) error { got = append(got, string(m.Body)); return nil }))
	if slices.Sort(got); strings.Join(got, " ") != bodies {
		r.t.Fatalf("pending %q, want %q", got, bodies)
	}
}

func (r *rig) wantRebuilds(n int32) {
	r.t.Helper()
	if got := r.rebuilds.Swap(0); got != n {
		r.t.Errorf("%d rebuilds, want %d", got, n)
	}
}

// flip inverts a byte of a file.
func (r *rig) flip(name string, off int64) { r.flipBits(name, off, 0xff) }

func (r *rig) flipBits(name string, off int64, bits byte) {
	f, err := r.fs.Open("/s/"+name, vfs.ReadWrite)
	r.must(err)
	defer f.Close()
	b := []byte{0}
	_, err = f.ReadAt(b, off)
	r.must(err)
	_, err = f.WriteAt([]byte{b[0] ^ bits}, off)
	r.must(err)
}

func prop(m *message.Ext, name string) string {
	value, _ := m.Properties.Get(name)
	return value
}
