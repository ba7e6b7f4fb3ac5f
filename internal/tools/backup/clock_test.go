package backup

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

const thirtyDays = 30 * 24 * 3600_000

// tick lets an interval pass on both clocks, and returns a moment within it.
func (s *source) tick() int64 {
	s.clock.Add(testInterval.Milliseconds() / 2)
	intervals(1)
	return s.clock.Load() - 500
}

func (b *target) wantUnclear(ms int64, parts ...string) {
	b.t.Helper()
	_, _, err := b.tryRestore(RestoreOptions{Time: ms})
	for _, part := range append(parts, "clock") {
		if !errors.Is(err, ErrNotCovered) || !strings.Contains(err.Error(), part) {
			b.t.Errorf("a restore to %d does not say %q: %v", ms, part, err)
		}
	}
}

func TestRestoreAfterAClockThatWasAhead(t *testing.T) {
	for _, isCopied := range []bool{false, true} {
		t.Run(fmt.Sprint("a copy has the wrong time=", isCopied), func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				s.put("T", 3)
				startMember(s, b, "C/a", 0)
				early, first := s.tick(), s.contents()
				s.clock.Add(thirtyDays)
				if s.put("T", 1); isCopied {
					s.tick()
				}
				s.clock.Add(-thirtyDays)
				s.tick()
				s.put("T", 100)
				amidSends := s.tick()
				quiet, all := s.tick(), s.contents()
				s.put("T", 5)
				s.tick()

				wantLines(t, contentsOn(t, b.restore(RestoreOptions{Time: early}), 0), first)
				wantLines(t, contentsOn(t, b.restore(RestoreOptions{Time: quiet}), 0), all)
				b.wantUnclear(amidSends, "store times", "--copy among restore point")
				if _, _, err := b.tryRestore(RestoreOptions{Time: s.clock.Load() + 60_000}); !errors.Is(err, ErrNotCovered) {
					t.Errorf("a moment after the newest copy: %v", err)
				}

				_, err := s.CorrectTimes(t.Context())
				must(t, err)
				s.tick()
				s.put("T", 4)
				corrected, all := s.clock.Load(), s.contents()
				s.put("T", 4)
				s.tick()
				wantLines(t, contentsOn(t, b.restore(RestoreOptions{Time: corrected}), 0), all)
				b.wantValid()
			})
		})
	}
}

func TestRestoreAfterAClockThatWasBehind(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		s.put("T", 3)
		startMember(s, b, "C/a", 0)
		early, first := s.tick(), s.contents()
		s.clock.Add(-thirtyDays)
		s.put("T", 3)
		s.tick()
		meanwhile := s.tick() + thirtyDays
		s.put("T", 3)
		s.clock.Add(thirtyDays)
		s.tick()
		late, all := s.tick(), s.contents()
		wantLines(t, contentsOn(t, b.restore(RestoreOptions{Time: early}), 0), first)
		wantLines(t, contentsOn(t, b.restore(RestoreOptions{Time: late}), 0), all)
		b.wantUnclear(meanwhile, "has gone back")
	})
}

// The copies of an earlier release look like these: their times stay ahead, and none has the clock's.
func TestRestoreWhileTheClockIsAhead(t *testing.T) {
	t.Parallel()
	s, b := newSource(t), newTarget(t)
	s.put("T", 3)
	s.take(b)
	now := s.clock.Load() + 60_000
	s.clock.Add(thirtyDays)
	s.put("T", 3)
	s.take(b)
	o := RestoreOptions{Time: now - 1000}
	o.Store.Now = func() int64 { return now }
	if _, err := b.plan(t.Context(), o); !errors.Is(err, ErrNotCovered) || !strings.Contains(err.Error(), "clock has jumped") {
		t.Error(err)
	}
}

func TestPruningByTimeAfterAWrongClock(t *testing.T) {
	for name, c := range map[string]struct{ slip, stays int64 }{"was ahead": {thirtyDays, 0}, "is behind": {0, -thirtyDays}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				startMember(s, b, "C/a", 0)
				s.tick()
				s.clock.Add(c.slip)
				s.put("T", 1)
				s.clock.Add(c.stays - c.slip)
				for range 12 {
					s.tick()
					s.clock.Add(testInterval.Milliseconds() / 2)
				}
				now := s.clock.Load() - c.stays
				isYoung, err := b.YoungerThan(t.Context(), now-9*testInterval.Milliseconds()/2, now)
				must(t, err)
				_, err = b.Prune(t.Context(), isYoung, false)
				if left := len(b.points()); err != nil || left != 6 {
					t.Errorf("%d restore points are left, want 5 and the one before them: %v", left, err)
				}
			})
		})
	}
}
