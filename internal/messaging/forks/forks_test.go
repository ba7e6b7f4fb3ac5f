package forks

import (
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

type offset = message.QueueOffset

const none offset = -1

var (
	queue    = metadata.GroupQueueOf("G", "T", 0)
	consumer = netip.MustParseAddrPort("10.0.0.1:1")
	stranger = netip.MustParseAddrPort("10.0.0.1:2")
)

// A rig has one queue, whose offsets equal the positions in the log.
type rig struct {
	*Guard
	t            *testing.T
	forks        *replica.Forks
	stored       offset
	dispatchedTo message.PhysicalOffset
}

func begun(forks ...replica.Fork) *replica.Forks {
	return &replica.Forks{List: forks, Began: time.Now()}
}

// run gives test a guard whose broker has just been promoted at 10, with the stored offset 7.
func run(t *testing.T, name string, test func(*rig)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			r := &rig{t: t, forks: begun(replica.Fork{At: 10}), stored: 7, dispatchedTo: 1000}
			r.Guard = New(Env{
				FS: memfs.New(), Dir: "/store",
				Forks:  func() *replica.Forks { return r.forks },
				Stored: func(metadata.GroupQueue) (offset, bool) { return max(r.stored, 0), r.stored != none },
				EndAt: func(_ string, _ int32, at message.PhysicalOffset) (offset, bool) {
					return offset(min(at, r.dispatchedTo)), at <= r.dispatchedTo
				},
			})
			test(r)
		})
	})
}

func (r *rig) wantOf(req Request, want offset) {
	r.t.Helper()
	got, isAhead := r.Check(req)
	if !isAhead {
		got = req.Offset
	}
	if got != want {
		r.t.Fatalf("offset %d becomes %d, want %d", req.Offset, got, want)
	}
}

func (r *rig) want(at, want offset) {
	r.t.Helper()
	r.wantOf(Request{GroupQueue: queue, Offset: at, Client: consumer}, want)
}

func TestPullConsumerMaySeekAfterARestart(t *testing.T) {
	restarted := func(name string, test func(r *rig, pull, commit Request)) {
		run(t, name, func(r *rig) {
			r.forks = &replica.Forks{Restart: &replica.Restart{At: 10, Began: time.Now()}}
			pull := Request{GroupQueue: queue, Offset: 14, Client: consumer, MaySeek: true, IsRunning: true}
			commit := pull
			commit.IsCommit = true
			test(r, pull, commit)
		})
	}
	restarted("it commits before it pulls", func(r *rig, _, commit Request) {
		r.LookedUp(consumer, "T", 0, 20)
		r.wantOf(commit, 14)
	})
	restarted("a proxy has asked on another connection", func(r *rig, pull, _ Request) {
		r.LookedUp(stranger, "T", 0, 20)
		r.LookedUp(netip.MustParseAddrPort("10.0.0.2:1"), "T", 0, 14)
		r.wantOf(pull, 10)
		r.LookedUp(stranger, "T", 0, 14)
		r.wantOf(pull, 14)
	})
	restarted("a commit from before the set-back is no seek", func(r *rig, pull, commit Request) {
		pull.Offset = 10
		r.wantOf(pull, 10)
		r.wantOf(commit, 10)
	})
	restarted("a push consumer does not seek", func(r *rig, _, commit Request) {
		r.LookedUp(consumer, "T", 0, 20)
		commit.MaySeek = false
		r.wantOf(commit, 7)
	})
}

func TestGuard(t *testing.T) {
	run(t, "only an offset after the fork is set back", func(r *rig) {
		r.want(10, 10)
		r.want(11, 7)
		r.want(11, 7) // the response may have been lost
		r.stored = none
		r.want(11, 10)
	})
	run(t, "what was served counts", func(r *rig) {
		r.Served(queue, 14)
		r.Served(queue, 12)
		r.want(14, 14)
		r.want(15, 7)
		r.wantOf(Request{GroupQueue: metadata.GroupQueueOf("other", "T", 0), Offset: 14}, 7)
		r.DropTopics([]string{"T"})
		r.want(14, 7)
	})
	run(t, "only the question whether a group is checked asks the store", func(r *rig) {
		endAt := r.env.EndAt
		r.env.EndAt = func(string, int32, message.PhysicalOffset) (offset, bool) {
			r.t.Error("Served has asked the store, for which a pull with a pin must not wait")
			return 0, false
		}
		r.Served(queue, 14)
		r.env.EndAt = endAt
		r.want(14, 14)
		time.Sleep(overlap)
		before, _ := r.IsChecked(queue, true)
		r.stored = 11
		if after, _ := r.IsChecked(queue, true); !before || after {
			r.t.Errorf("checked before the fork: %v, after it: %v", before, after)
		}
	})
	run(t, "a further fork forgets what was served", func(r *rig) {
		r.Served(queue, 20)
		r.forks = begun(replica.Fork{At: 10}, replica.Fork{At: 15})
		r.want(12, 7)
		r.stored = 11
		r.want(15, 15)
		r.want(16, 11)
	})
	run(t, "a second member is checked for a while after the first has passed the fork", func(r *rig) {
		r.stored = 12
		r.want(13, 12)
		time.Sleep(overlap)
		r.want(13, 13)
	})
	run(t, "before a fork that may be earlier, only the stored offset and what was served count", func(r *rig) {
		r.forks = begun(replica.Fork{At: 10}, replica.Fork{At: 15, MayBeEarlier: true})
		time.Sleep(overlap)
		r.want(7, 7)
		r.want(8, 7)
		r.Served(queue, 9)
		r.want(9, 9)
		r.stored = 12
		r.want(13, 12)
		r.stored = 16
		r.want(17, 17)
		r.stored = none // a new group is not sent to the beginning
		r.want(10, 10)
		r.want(11, 10)
	})
	run(t, "a lookup counts for its client and offset", func(r *rig) {
		r.LookedUp(stranger, "T", 0, 20)
		r.LookedUp(consumer, "T", 1, 20)
		r.LookedUp(consumer, "T", 0, 21)
		r.want(20, 7)
		r.want(21, 21)
	})
	run(t, "a pull consumer goes back to the fork, and may then seek", func(r *rig) {
		at := func(o offset) Request { return Request{GroupQueue: queue, Offset: o, Client: consumer, MaySeek: true} }
		r.wantOf(at(15), 10)
		r.wantOf(at(15), 10)
		r.wantOf(at(10), 10)
		r.wantOf(at(15), 15)
		r.want(16, 7)
	})
	run(t, "the commit of a pull consumer is no seek", func(r *rig) {
		pull := Request{GroupQueue: queue, Offset: 15, Client: consumer, MaySeek: true}
		commit := Request{GroupQueue: queue, Offset: 9, Client: consumer, MaySeek: true, IsCommit: true}
		r.wantOf(commit, 9)
		r.wantOf(pull, 10)
		pull.Offset, commit.Offset = 10, 15
		r.wantOf(pull, 10)
		r.wantOf(commit, 10)
	})
	run(t, "the end of a queue that still grows to the fork is not kept", func(r *rig) {
		r.dispatchedTo = 8
		r.want(9, 7)
		r.dispatchedTo = 10
		r.want(9, 9)
	})
	run(t, "lookups are bounded, and the latest stay", func(r *rig) {
		for i := range offset(3 * maxLookups) {
			r.LookedUp(consumer, "T", 0, 100+i)
		}
		r.want(100, 7)
		r.want(100+2*maxLookups+10, 100+2*maxLookups+10)
	})
}

func TestLostGroupsDoNotOverfillTheTableOfAbsentOnes(t *testing.T) {
	run(t, "long names", func(r *rig) {
		name := strings.Repeat("G", 2000)
		fitted := 0
		for r.absent.addLocked(metadata.GroupQueueOf(fmt.Sprint(name, fitted), "T", 0), 2) {
			if fitted++; fitted%1000 == 0 {
				r.Save()
			}
		}
		content, _ := r.Absent(0)
		if data, _ := json.Marshal(content); len(content) != fitted || len(data) > maxTableSize || len(data) < maxTableSize*9/10 {
			r.t.Errorf("%d of %d groups take %d bytes", len(content), fitted, len(data))
		}
		if !r.absent.mayHave(metadata.GroupQueueOf(fmt.Sprint(name, fitted-1), "T", 0)) {
			r.t.Error("the last group is not checked before the next save")
		}
		if r.Save(); r.absent.mayHave(queue) {
			r.t.Error("after a save, the pulls of another group still take the lock")
		}
	})
}
