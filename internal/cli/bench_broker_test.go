package cli

import (
	"strings"
	"testing"
)

func TestBenchBroker(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newDistantBench(t).serve() // the rates would be infinite otherwise
		if got := s.must(exitOK, "bench", "broker", "-n", "40", "--json"); strings.Count(got, `"messages":40`) != 3 {
			t.Errorf("want a line for each of three modes:\n%s", got)
		}
		for _, flag := range []string{"--mode=fast", "--size=0", "--callers=-1", "--rate=NaN", "--peer=java", "--pid=x", "--pid=java=1", "--dir=."} {
			s.must(exitUsage, "bench", "broker", flag)
		}
	})
}
