package pop

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

// renew expects that n of the messages are renewed.
func (r *rig) renew(handles []popwire.Handle, d time.Duration, n int) {
	r.t.Helper()
	held := must(r.Renew("G", "T", handles, d, 0))
	if len(held) != n || n > 0 && held[0].VisibleAt() != r.now()+d.Milliseconds() {
		r.t.Fatalf("renewed %v, want %d messages for %v from %d", held, n, d, r.now())
	}
}

// Push consumers that held 200 000 messages wrote two records for each of them every 30 s.
func TestRenewWritesOncePerPop(t *testing.T) {
	for ordered, want := range map[bool]int64{false: 2, true: 1} {
		withRig(t, func(r *rig) {
			r.send("a b c d e f")
			handles := r.pop(Request{Ordered: ordered}, "a b c d e f")
			before := r.store.left.Load()
			r.renew(handles, time.Hour, 6)
			if got := before - r.store.left.Load(); got != want {
				t.Errorf("ordered %v: %d records, want %d", ordered, got, want)
			}
		})
	}
}

func TestRenewLeavesSettledMessagesAlone(t *testing.T) {
	for _, d := range []time.Duration{30 * time.Second, 2 * time.Minute} { // direct, and as a timer
		for _, restart := range []func(*rig){func(*rig) {}, (*rig).kill, func(r *rig) { r.save(); r.kill() }} {
			withRig(t, func(r *rig) {
				r.send("changed acked late later kept")
				handles := r.pop(Request{}, "changed acked late later kept")
				r.change(handles[0], 15*time.Second)
				r.want(r.ack(handles[1]), nil)
				r.renew(append(handles, handles[2]), d, 3)
				restart(r)
				r.change(handles[3], 20*time.Second)
				r.pass(21 * time.Second)
				r.want(r.ack(r.pop(Request{}, "changed' later'")...), nil)
				r.renew(handles, d, 2)
				restart(r)
				r.want(r.ack(handles[2]), nil)
				restart(r)
				r.pass(d - time.Second)
				r.pop(Request{}, "")
				r.pass(2 * time.Second)
				r.pop(Request{}, "kept'")
				r.renew(handles, d, 0)
			})
		}
	}
}

func TestRenewOrdered(t *testing.T) {
	withRig(t, func(r *rig) {
		req := Request{Ordered: true}
		r.send("a b c")
		handles := r.pop(req, "a b c")
		r.change(handles[2], 0)
		r.renew(handles, time.Minute, 2)
		r.pass(59 * time.Second)
		r.kill()
		r.pop(req, "")
		r.want(r.ack(handles[0]), nil)
		r.pass(time.Second)
		r.pop(req, "b'")
		r.renew(handles, time.Minute, 0)
	})
}

// The store rejects the checkpoint, or only the ack of the old one. A kill may follow.
func TestRenewThatIsCutShort(t *testing.T) {
	for written := range int64(2) {
		for _, kill := range []bool{false, true} {
			withRig(t, func(r *rig) {
				r.send("a b c")
				handles := r.pop(Request{}, "a b c")
				r.store.left.Store(written)
				if _, err := r.Renew("G", "T", handles, 2*time.Minute, 0); (err == nil) != (written == 1) {
					t.Fatalf("after %d records: %v", written, err)
				}
				r.store.left.Store(100)
				if kill {
					r.kill()
				}
				r.want(r.ack(handles[1]), nil)
				r.kill()
				r.pass(121 * time.Second)
				r.pop(Request{}, "a' c'")
			})
		}
	}
}

// A consumer that was taken for gone acknowledges after all. It must not be told that the message stays away.
func TestAckAfterARenewalHasFreedTheMessage(t *testing.T) {
	withRig(t, func(r *rig) {
		r.send("a")
		handles := r.pop(Request{Invisible: time.Minute}, "a")
		r.renew(handles, time.Second, 1)
		r.pass(2 * time.Second)
		r.want(r.ack(handles...), popwire.ErrShortened)
		r.pop(Request{}, "a'")
	})
}
