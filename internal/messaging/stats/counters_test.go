package stats

import (
	"fmt"
	"testing"
)

// TestCountedNames: what is counted by names that clients choose has a bound, and
// what lies beyond is not lost for the broker's own sums.
func TestCountedNames(t *testing.T) {
	s := NewCounters()
	for i := range maxCounted + 10 {
		s.Sent(fmt.Sprint("T", i), 1, 1, true)
		s.Pulled(fmt.Sprint("CG", i), "T", 1, 1)
		s.PulledTo(fmt.Sprint("CG", i), "T", 0, 1)
	}
	for i := range int32(maxPulled) {
		s.PulledTo("CG0", "T", i, 1)
	}
	topics, groups := s.snapshot()
	if len(topics) != maxCounted || len(groups) != maxCounted || s.pulled.Load() != maxPulled {
		t.Errorf("%d topics, %d groups, %d offsets", len(topics), len(groups), s.pulled.Load())
	}
	if s.puts.sum.Load() != maxCounted+10 || s.gets.sum.Load() != maxCounted+10 {
		t.Errorf("%d puts, %d gets", s.puts.sum.Load(), s.gets.sum.Load())
	}
	if s.PulledUpTo("CG0", "T", 1) != 1 || s.PulledUpTo("CG", "T", 0) != 0 {
		t.Error("offsets of pulls are wrong")
	}
}
