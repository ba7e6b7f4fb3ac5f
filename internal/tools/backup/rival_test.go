package backup

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func pruningAtOnce(m *member) { m.keep.Store(1) }

// kill ends a member without a last restore point.
func (m *member) kill() {
	m.target.faults.Inject(objectstest.Rule{})
	m.stop()
}

func (m *member) wantRefused() {
	m.t.Helper()
	if st := m.Status(); st.Age < 3*testInterval || !strings.Contains(st.Error, "backupLocation") {
		m.t.Fatalf("the status is %+v", st)
	}
}

func TestCopyBesideItsOriginalWritesNoPoint(t *testing.T) {
	for name, sinceStart := range map[string]int{"it cannot know": 0, "it knows that it is the copy": 5} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				s.put("T", 5)
				original := startMember(s, b, "C/a", 0)
				s.put("T", sinceStart)
				intervals(2)
				time.Sleep(testInterval / 2)
				twin := startMember(s.twin(), b, "C/a", 0, pruningAtOnce)
				intervals(2)
				twin.put("T", 5) // before the original has a new message
				intervals(4)
				twin.wantRefused()
				for i, c := range b.points() {
					if c.Number != int64(i+1) || c.Writer != b.points()[0].Writer {
						t.Fatalf("restore point %d is %+v", i+1, c)
					}
				}
				s.put("T", 5)
				pruningAtOnce(original)
				intervals(3)
				b.wantPoint(0, s.contents())
				if st := original.Status(); st.PruningHeld != (sinceStart == 0) || st.PruningHeld != (b.points()[0].Number == 1) || st.Failures+st.Breaks > 0 {
					t.Errorf("the original has %+v", st)
				}
			})
		})
	}
}

func TestCopyThatStopsAtOnceWritesNoPoint(t *testing.T) {
	for _, after := range []time.Duration{0, testInterval / 2, testInterval} {
		t.Run(after.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				original := startMember(s, b, "C/a", 0)
				s.put("T", 5)
				intervals(2)
				twin := startMember(s.twin(), b, "C/a", 0)
				twin.put("T", 5)
				time.Sleep(after)
				if !twin.stop() {
					t.Error("the stop has run out of time")
				}
				s.put("T", 3)
				intervals(stalledToFork + 2)
				b.wantPoint(0, s.contents())
				if st := original.Status(); st.Failures+st.Breaks > 0 {
					t.Errorf("the original has %+v", st)
				}
				twin.wantLogged("adds no last one")
			})
		})
	}
}

func TestCopyThatWritesFirstDestroysNothing(t *testing.T) {
	for name, missed := range map[string]int{"a copy": 0, "an older snapshot": 20} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				original := startMember(s, b, "C/a", 0)
				s.put("T", 10)
				intervals(1)
				copied := s.twin()
				s.put("T", missed)
				intervals(1)
				original.stop()
				own, want := b.points(), s.contents()
				wantOwnPoints := func() {
					t.Helper()
					b.wantValid()
					b.wantPoint(int64(len(own)), want)
					if oldest := b.points()[0]; oldest.ID != own[0].ID {
						t.Fatalf("the oldest restore point is %+v", oldest)
					}
				}

				// Until the original is back, an exact copy is the same as a directory that has moved.
				twin := startMember(copied, b, "C/a", 0)
				if missed > 0 {
					pruningAtOnce(twin)
				}
				copied.put("T", 30)
				intervals(stalledToFork + 2)
				b.wantPoint(0, copied.contents())
				time.Sleep(testInterval / 2)
				original = startMember(s, b, "C/a", 0, pruningAtOnce)
				intervals(4)
				original.wantRefused()
				pruningAtOnce(twin)
				intervals(3)
				wantOwnPoints()

				twin.stop()
				s.put("T", 3)
				intervals(stalledToFork + 2)
				b.wantPoint(0, s.contents())
				wantOwnPoints()
				if st := original.Status(); !st.PruningHeld || st.Age > testInterval {
					t.Errorf("the original has %+v", st)
				}

				_, err := b.keepNewest(5)
				must(t, err)
				intervals(2)
				if original.Status().PruningHeld || len(b.points()) > 2 {
					t.Errorf("after the operator's pruning: %+v, and %d restore points", original.Status(), len(b.points()))
				}
				b.wantNoGarbage()
				b.wantPoint(0, s.contents())
			})
		})
	}
}

func TestRestartNeedsNoOperator(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 0)
		for _, c := range []struct {
			name string
			stop func()
			wait int
		}{
			{"stopped", func() { m.stop() }, 0},
			{"killed", func() { m.kill() }, stalledToContinue},
		} {
			c.stop()
			s.put("T", 3)
			m = startMember(s, b, "C/a", 0, pruningAtOnce)
			intervals(c.wait)
			b.wantPoint(0, s.contents())
			if intervals(2); m.Status() != (Status{}) {
				t.Errorf("%s: %+v", c.name, m.Status())
			}
		}
		m.kill()
		s.put("T", 3)
		began := time.Now()
		if !startMember(s, b, "C/a", 0).stop() || time.Since(began) > maxStopWait {
			t.Errorf("the last copy has taken %v", time.Since(began))
		}
		b.wantPoint(0, s.contents())
	})
}

func TestLastPointAfterAKillFitsIntoAShortShutdown(t *testing.T) {
	for _, limit := range []time.Duration{time.Second / 2, 3 * time.Second} {
		t.Run(limit.String(), func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				startMember(s, b, "C/a", 0).kill()
				s.put("T", 3)
				m := startMember(s, b, "C/a", 0)
				m.stop = func() bool { return true }
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				if !m.Stop(ctx, time.Second) {
					t.Error("there was no last copy")
				}
				b.wantPoint(0, s.contents())
			})
		})
	}
}

func TestRestoredMasterTakesOverFromAnEmptyMember(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, old *target) {
		s.put("T", 40)
		s.take(old)
		b := newTarget(t)
		empty := startMember(openSource(t, memfs.New(), s.clock.Load()), b, "C/a", 1)
		intervals(3)
		restored := startMember(openSource(t, old.restore(RestoreOptions{}), s.clock.Load()+1000), b, "C/a", 2)
		intervals(3)
		b.wantValid()
		b.wantPoint(0, s.contents())
		empty.wantLogged("a master of epoch 2")
		if list, err := b.List(t.Context()); err != nil || len(list) != 2 || restored.Status() != (Status{}) {
			t.Errorf("%v; the series are %v, and the status is %+v", err, list, restored.Status())
		}
	})
}
