package consensus

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

var three = []string{"a", "b", "c"}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func options(fs vfs.FS, self string, members ...string) Options {
	return Options{FS: fs, Dir: "/raft", Group: "g", Members: members, Self: self, Log: base.LoggerOrDiscard(nil)}
}

// increment adds 1 to a counter and returns the new value.
func increment(n *Node[int]) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	s, err := n.Read(ctx)
	if err != nil {
		return 0, err
	}
	next := s.Values["n"] + 1
	return next, n.Put(ctx, s.Revision, "n", &next)
}

// A testGroup is three members in virtual time.
type testGroup struct {
	*testing.T
	disks  map[string]*memfs.FS
	faults map[string]*faultfs.FS
	nodes  sync.Map // of running members
	cutOff sync.Map

	bootstrap string // the member that starts with Options.Bootstrap
}

func withGroup(t *testing.T, test func(*testGroup)) {
	synctest.Test(t, func(t *testing.T) {
		g := &testGroup{T: t, disks: map[string]*memfs.FS{}, faults: map[string]*faultfs.FS{}}
		for _, m := range three {
			g.start(m, memfs.NewCrashable(1))
			defer g.crash(m)
		}
		test(g)
	})
}

func (g *testGroup) node(m string) *Node[int] {
	v, _ := g.nodes.Load(m)
	n, _ := v.(*Node[int])
	return n
}

func (g *testGroup) isCutOff(m string) bool {
	_, ok := g.cutOff.Load(m)
	return ok
}

func (g *testGroup) start(m string, disk *memfs.FS) {
	g.disks[m], g.faults[m] = disk, faultfs.New(disk)
	opts := options(g.faults[m], m, three...)
	opts.Bootstrap = m == g.bootstrap
	opts.Call = func(ctx context.Context, to string, req []byte) ([]byte, error) {
		base.Sleep(ctx, time.Millisecond)
		if n := g.node(to); n != nil && !g.isCutOff(m) && !g.isCutOff(to) {
			return n.Receive(ctx, req)
		}
		return nil, errors.New("unreachable")
	}
	n, err := Open[int](opts)
	must(g, err)
	g.nodes.Store(m, n)
}

// crash stops a member and returns what its disk holds after a power loss.
func (g *testGroup) crash(m string) *memfs.FS {
	if n := g.node(m); n != nil {
		g.nodes.Delete(m)
		must(g, n.Close())
		if len(n.failed) > 0 {
			g.Error(<-n.failed)
		}
	}
	return g.disks[m].CrashClone(memfs.LoseUnsynced)
}

// increment tries all members for a minute. It returns "" if none leads.
func (g *testGroup) increment() (leader string, value int) {
	for range 120 {
		for _, m := range three {
			if n := g.node(m); n != nil {
				if value, err := increment(n); err == nil {
					return m, value
				}
			}
		}
		time.Sleep(time.Second / 2)
	}
	return "", 0
}

func (g *testGroup) wantEverywhere(want int) {
	g.Helper()
	time.Sleep(10 * time.Second)
	for _, m := range three {
		if got := g.node(m).Local().Values["n"]; got != want {
			g.Fatalf("%s has %d, want %d", m, got, want)
		}
	}
}

func TestNoChangeIsLostUnderFaults(t *testing.T) {
	for seed := range tier.Pick[uint64](1, 3) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			withGroup(t, func(g *testGroup) {
				random := rand.New(rand.NewPCG(seed, 0))
				_, last := g.increment()
				for range 20 {
					g.wantEverywhere(last)
					m := three[random.IntN(3)]
					switch random.IntN(5) {
					case 0:
						g.start(m, g.crash(m))
					case 1:
						g.crash(m)
						g.start(m, memfs.NewCrashable(1))
					case 2:
						g.cutOff.Store(m, true)
					case 3:
						g.faults[m].Fail(faultfs.OpWrite, "", syscall.ENOSPC)
					case 4:
						for _, m := range three {
							g.start(m, g.crash(m))
						}
					}
					for range 1 + random.IntN(10) {
						_, value := g.increment()
						if value <= last {
							g.Fatalf("the counter went from %d to %d", last, value)
						}
						last = value
					}
					g.cutOff.Clear()
					g.faults[m].Clear()
				}
			})
		})
	}
}

func TestCutOffLeaderAnswersNothingAndCatchesUpBySnapshot(t *testing.T) {
	withGroup(t, func(g *testGroup) {
		old, _ := g.increment()
		g.cutOff.Store(old, true)
		if _, err := g.node(old).Read(g.Context()); !errors.Is(err, ErrNotLeader) {
			g.Fatalf("Read without a majority: %v", err)
		}
		for range 2 * snapshotEvery {
			g.increment()
		}
		g.cutOff.Clear()
		g.wantEverywhere(2*snapshotEvery + 1)
		if im := g.node(old).stored.Load(); im.Snapshot.Index < snapshotEvery || len(im.Entries) > snapshotEvery {
			g.Errorf("snapshot at %d and %d entries", im.Snapshot.Index, len(im.Entries))
		}
	})
}

func TestPutOnAnOldStateIsRefused(t *testing.T) {
	withGroup(t, func(g *testGroup) {
		leader, _ := g.increment()
		if err := g.node(leader).Put(g.Context(), 0, "n", nil); !errors.Is(err, ErrConflict) {
			g.Errorf("got %v", err)
		}
		g.wantEverywhere(1)
	})
}

// Only a and b have the second change. An empty b must not make c the leader.
func TestMemberWithoutItsDiskDoesNotVote(t *testing.T) {
	withGroup(t, func(g *testGroup) {
		g.increment()
		g.wantEverywhere(1)
		c := g.crash("c")
		_, want := g.increment()
		a := g.crash("a")
		g.crash("b")
		g.start("b", memfs.NewCrashable(1))
		g.start("c", c)
		if leader, _ := g.increment(); leader != "" {
			g.Fatalf("%s leads", leader)
		}
		g.start("a", a)
		g.wantEverywhere(want)
	})
}

func TestMemberWithAnOldFileCopiesTheState(t *testing.T) {
	withGroup(t, func(g *testGroup) {
		leader, _ := g.increment()
		g.wantEverywhere(1)
		m := g.node(leader).others()[0]
		backup := g.disks[m].CrashClone(memfs.LoseUnsynced)
		g.increment()
		g.wantEverywhere(2)
		g.crash(m)
		g.start(m, backup)
		g.wantEverywhere(2)
		g.crash(leader)
		if next, value := g.increment(); next == "" || value != 3 {
			g.Errorf("without the old leader, %q has the value %d", next, value)
		}
	})
}

func TestRequestsOfStrangersAreRefused(t *testing.T) {
	n := &Node[int]{opts: options(nil, "a", three...)}
	n.state.Store(new(State[int]))
	good := `{"from":{"group":"g","members":["a","b","c"],"self":"b"},"to":"a","messages":[]}`
	_, err := n.Receive(t.Context(), []byte(good))
	must(t, err)
	for old, bad := range map[string]string{`"g"`: `"h"`, `,"c"`: ``, `"self":"b"`: `"self":"a"`, `"to":"a"`: `"to":"c"`, `[]`: `["CAIYAiAB"]`} {
		if _, _, err := n.decodeRequest([]byte(strings.Replace(good, old, bad, 1))); err == nil {
			t.Errorf("accepted with %s in place of %s", bad, old)
		}
	}
}

// Brokers take the first member that says it leads.
func TestLeaderWhoseDiskHangsStopsClaimingToLead(t *testing.T) {
	withGroup(t, func(g *testGroup) {
		old, _ := g.increment()
		released := make(chan struct{})
		g.faults[old].Inject(faultfs.Rule{Ops: faultfs.OpSync, Hook: func(faultfs.Call) { <-released }})
		if _, err := increment(g.node(old)); err == nil {
			g.Error("a change was made without the disk")
		}
		leader, value := g.increment()
		if leader == old || g.node(old).Leader() == old {
			g.Errorf("%s leads, and %s names %s", leader, old, g.node(old).Leader())
		}
		close(released)
		g.wantEverywhere(value)
	})
}
