package instore

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// workload sends, cancels, rolls, copies forward and delivers timers, and ignores errors. It
// returns how often each timer whose send or recall succeeded has to be delivered.
func (r *rig) workload() map[string]int {
	ctx, want := r.t.Context(), make(map[string]int)
	for i, ms := range []time.Duration{9000, 6500, 1500, 1400, 100} {
		key := fmt.Sprint(i)
		res, err := r.Put(ctx, delayed(key, ms*time.Millisecond))
		switch {
		case err != nil:
			return want
		case i != 1:
			want[key] = 1
		case r.CancelTimer(ctx, "T", key, res.Due) == nil:
			want[key] = 0
			_, _ = r.Put(ctx, &message.Message{Topic: "Filler", Body: make([]byte, 15600)})
		}
		r.pass(300 * time.Millisecond)
	}
	_, _ = r.Clean(ctx, store.CleanOptions{AnyHour: true})
	r.pass(3700 * time.Millisecond)
	return want
}

func (r *rig) wantOnce(what string, want map[string]int) {
	r.t.Helper()
	want, got := maps.Clone(want), make(map[string]int)
	for _, key := range r.delivered() {
		got[key]++
		if _, confirmed := want[key]; !confirmed {
			want[key] = 1
		}
	}
	maps.DeleteFunc(want, func(_ string, n int) bool { return n == 0 })
	if !maps.Equal(got, want) || r.losses.Load() > 0 {
		r.t.Fatalf("%s: delivered %v, want %v; %d losses", what, got, want, r.losses.Load())
	}
}

func (r *rig) hurry() {
	r.opts.Flush, r.opts.TimerRollSlots, r.opts.TimerLogFileSize, r.opts.Reserved = store.FlushSync, 3, 200, time.Millisecond
}

func TestCrashAtEveryWrite(t *testing.T) {
	stride := tier.Stride(23, 5)
	for k, crashed := 0, true; crashed && !t.Failed(); k += stride {
		run(t, func(r *rig) {
			r.hurry()
			disk := r.fs
			faults := faultfs.CrashAt(disk, k)
			if r.openOn(faults) != nil {
				return
			}
			want := r.workload()
			r.Close() // Close fails after the crash.
			crashed = faults.Crashed()
			stopped := r.now()
			for _, policy := range memfs.Policies() {
				r.fs = disk.CrashClone(policy, int64(k))
				r.setClock(stopped)
				r.losses.Store(0)
				r.open()
				r.pass(1500 * time.Millisecond)
				r.crash(policy)
				r.open()
				r.jump(time.Minute)
				r.wantOnce(fmt.Sprint("write ", k, ", ", policy), want)
				r.must(r.Close())
			}
		})
	}
}

func TestCrashInTheMiddleOfASlot(t *testing.T) {
	for _, policy := range memfs.Policies() {
		run(t, func(r *rig) {
			r.open()
			for _, ms := range []time.Duration{5100, 5100, 5900, 5900} {
				r.send("a", ms*time.Millisecond) // they differ in their time at most
			}
			r.pass(5200 * time.Millisecond)
			r.crash(policy)
			r.open()
			r.pass(time.Millisecond)
			r.want("a a")
			r.wantPending("a a")
			r.pass(time.Second)
			r.want("a a a a")
			r.wantRebuilds(0)
			r.stop()
		})
	}
}

func TestFailedWritesAreTriedAgain(t *testing.T) {
	for _, name := range []string{"/s/timerwheel", "/s/timerlog/*", "/s/config/timer*"} {
		run(t, func(r *rig) {
			r.hurry()
			faults := faultfs.New(r.fs)
			r.must(r.openOn(faults))
			full := faults.Fail(faultfs.OpWrite, name, faultfs.ErrNoSpace)
			want := r.workload()
			if faults.Clear(); full.Hits() == 0 {
				r.t.Fatalf("%s was not written", name)
			}
			r.jump(time.Minute)
			r.wantOnce(name, want)
			r.stop()
		})
	}
}
