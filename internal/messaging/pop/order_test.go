package pop

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/vfs"
)

func inOrder(attempt string, n int) Request { return Request{Ordered: true, Attempt: attempt, Max: n} }

func TestOrderedQueue(t *testing.T) {
	for _, between := range []func(*rig){func(*rig) {}, (*rig).kill, func(r *rig) { r.save(); r.kill() }} {
		withRig(t, func(r *rig) {
			r.send("a b c d e f")
			r.pop(inOrder("one", 4), "a b c d")
			between(r)
			h := r.pop(inOrder("one", 4), "a b c d")
			r.pop(inOrder("two", 4), "")
			r.want(r.ack(h[0], h[2]), nil)
			r.change(h[1], time.Second)
			r.change(h[3], 2*time.Second)
			between(r)
			r.pass(time.Second)
			r.pop(inOrder("", 4), "")
			r.pass(time.Second)
			r.want(r.ack(r.pop(inOrder("", 3), "b' c' d'")[:2]...), nil)
			between(r)
			r.pass(10 * time.Second)
			r.pop(inOrder("", 2), "d'' e")
			between(r)
			r.pass(10 * time.Second)
			r.want(r.ack(r.pop(inOrder("", 2), "d''' e'")...), nil)
			between(r)
			r.pop(inOrder("", 2), "f")
		})
	}
}

// A group is made without order on first use, and an administrator changes it later.
func TestGroupThatBecomesOrderedGetsItsRetries(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b c")
		r.pop(Request{Max: 1}, "a")
		r.pass(10 * time.Second)
		h := r.pop(inOrder("", 1), "b")
		r.pop(inOrder("", 2), "a'")
		r.want(r.ack(h...), nil)
		r.kill()
		r.pass(10 * time.Second)
		r.want(r.ack(r.pop(inOrder("", 2), "c a''")...), nil)
		r.pass(10 * time.Second)
		r.pop(inOrder("", 2), "")
	})
}

func TestConsumerOffsetOverrulesAnOrderedPop(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b c")
		r.want(r.ack(r.pop(inOrder("", 2), "a b")[0]), nil)
		r.env.Offsets.Commit("G", "T", 0, 0)
		r.pop(inOrder("", 2), "a b")
		r.env.Offsets.Commit("G", "T", 0, 2)
		r.pop(inOrder("", 2), "c")
	})
}

func TestOrderedPopSurvivesAClockThatIsSetBackAndAKill(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a b")
		r.want(r.ack(r.pop(inOrder("", 1), "a")...), nil)
		r.clockBehind.Store(60_000)
		h := r.pop(inOrder("", 1), "b")
		r.kill()
		r.pop(inOrder("", 1), "")
		r.want(r.ack(h...), nil)
	})
}

// A slave gets the log and the consumer offsets, but not orderFile.
func TestOrderedPopBlocksWithoutItsFile(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		h := r.pop(inOrder("", 1), "a")
		r.save()
		r.save()
		r.Stop()
		r.env.Dir = "/slave"
		r.want(r.Start(r.t.Context(), false), nil)
		r.pop(inOrder("", 1), "")
		r.want(r.ack(h...), nil)
	})
}

func TestDamagedOrderFileIsReportedAndSetAside(t *testing.T) {
	withRig(t, func(r *rig) {
		const name, good = "/s/config/consumerOrderInfo.json", `{"table":{}}`
		r.Stop()
		r.want(r.env.FS.MkdirAll("/s/config"), nil)
		r.want(vfs.WriteFileAtomic(r.env.FS, name, []byte("{")), nil)
		r.want(vfs.WriteFileAtomic(r.env.FS, name+".bak", []byte(good)), nil)
		var logged strings.Builder
		r.env.Log = slog.New(slog.NewTextHandler(&logged, nil))
		r.want(r.Start(r.t.Context(), false), nil)
		if !platform.Contains(logged.String(), name) {
			r.t.Errorf("the log does not name the file: %q", &logged)
		}
		r.send("a")
		r.pop(inOrder("", 1), "a")
		r.save()
		for suffix, want := range map[string]string{".bak": good, ".damaged": "{"} {
			if got, err := vfs.ReadFile(r.env.FS, name+suffix, 1000); string(got) != want {
				r.t.Errorf("%s holds %q, %v", suffix, got, err)
			}
		}
	})
}
