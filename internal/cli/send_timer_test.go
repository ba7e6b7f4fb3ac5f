package cli

import (
	"strings"
	"testing"
)

func TestSendTimers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		send := []string{"send", "Orders", "--body"}
		s.must(exitOK, append(send, "later", "--delay", "2d37m")...)
		s.must(exitOK, append(send, "soon", "--delay", "50ms")...)
		for _, tc := range []struct {
			flags string
			code  int
			says  string
		}{
			{"--at 2001-02-03T04:05", exitOK, "is over"},
			{"--at 9999-01-01", exitFailed, "max delay"},
			{"--delay 3d1s", exitFailed, "max delay"},
			{"--delay 37", exitUsage, "no duration"},
			{"--delay=-1m", exitUsage, "no duration"},
			{"--at noon", exitUsage, "no time"},
			{"--delay 1m --at now", exitUsage, "only one"},
			{"--delay 1m --property DELAY=3", exitUsage, "only one"},
			{"--at now --property TIMER_DELAY_SEC=3", exitUsage, "only one"},
		} {
			got := s.askIn("", append(append(send, "at once"), strings.Fields(tc.flags)...)...)
			if got.code != tc.code || !strings.Contains(got.stderr, tc.says) {
				t.Errorf("%s: %+v, want exit code %d and %q", tc.flags, got, tc.code, tc.says)
			}
		}
		wantBodies(t, s.must(exitOK, "receive", "Orders", "--from-earliest", "-n", "2", "--json"), "soon", "at once")
	})
}
