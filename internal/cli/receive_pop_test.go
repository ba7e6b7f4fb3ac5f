package cli

import (
	"slices"
	"strings"
	"testing"
)

func TestReceivePop(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		bodies := []string{"alpha", "beta", "gamma"}
		for _, body := range bodies {
			s.must(exitOK, "send", "Orders", "--body", body, "--tag", "t"+body[:1])
		}
		pop := func(exit int, args ...string) string {
			return s.must(exit, slices.Concat([]string{"receive", "Orders", "--pop"}, args)...)
		}
		// The first run takes no more than it prints, so the second need not wait an hour.
		got := pop(exitOK, "--from-earliest", "-n", "1", "--invisible", "1h") + pop(exitOK, "-n", "2", "--idle", "1m")
		for _, body := range bodies {
			if strings.Count(got, body) != 1 {
				t.Errorf("%s did not come once:\n%s", body, got)
			}
		}
		if got := pop(exitOK, "--group", "tagged", "--from-earliest", "--tag", "tb", "-n", "1"); !strings.Contains(got, "beta") {
			t.Errorf("by tag: %s", got)
		}
		pop(exitFound, "--group", "late", "--idle", "100ms")
		pop(exitFailed, "--sql", "a >")
		pop(exitUsage, "--invisible", "73h")
		s.must(exitUsage, "receive", "Orders", "--invisible", "1m")
	})
}
