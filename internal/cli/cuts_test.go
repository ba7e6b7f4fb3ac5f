package cli

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// In virtual time all these messages are stored in the same millisecond, as those of a batch are.
func TestAListSaysThatItIsCutAndOnlyThen(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "send", "Other", "--body", "the first record of the log")
		for topic, count := range map[string]int{"Page": 64, "Hundred": 100, "Many": 3000} {
			s.mustIn(exitOK, strings.Repeat("x\n", count), "send", topic, "--key", "k", "--lines")
		}
		for _, c := range []struct {
			line  string
			want  int
			isCut bool
		}{
			{"query Page k", 64, false},
			{"query Hundred k", 64, true},
			{"query Hundred k -n 100", 100, false},
			{"query Many k -n 0", 3000, false},
			{"query Many k -n 2000", 2000, true},
			{"message search k --topic Hundred --limit 100", 100, false},
			{"message search k --topic Hundred --limit 99", 99, true},
			{"admin queryMsgByKey -t Page -k k", 64, false},
			{"admin queryMsgByKey -t Hundred -k k", 64, true},
			{"admin consumeMessage -t Hundred -c 100", 100, false},
			{"admin consumeMessage -t Hundred -c 99", 99, true},
			{"admin consumeMessage -t Hundred -c 25", 25, true},
		} {
			got := s.ask(append(strings.Fields(c.line), "--json")...)
			if n := strings.Count(got.stdout, "\n"); got.code != exitOK || n != c.want || strings.Contains(got.stderr, "more") != c.isCut {
				t.Errorf("%s: exit code %d and %d messages, want %d: %s", c.line, got.code, n, c.want, got.stderr)
			}
		}
	})
}

func TestChangedDataIsReportedAndOnlyThen(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		for input, skips := range map[string]bool{"id 7 \nid 70\n": false, "a\n\nb\n": true} {
			if got := s.askIn(input, "send", "T", "--lines"); strings.Contains(got.stderr, "skipped 1 empty line") != skips {
				t.Errorf("%q: %+v", input, got)
			}
		}
		if out := s.must(exitOK, "message", "search", "--topic", "T", "--text", "id 7 ", "--json"); strings.Count(out, "\n") != 1 {
			t.Errorf("a text that ends with a space finds\n%s", out)
		}
		for key, size := range map[string]int{"whole": 4096, "cut": 4097} {
			s.must(exitOK, "send", "T", "--key", key, "--body", strings.Repeat("x", size))
			if out := s.must(exitOK, "query", "T", key); strings.Contains(out, "only the beginning is shown") != (key == "cut") {
				t.Errorf("a body of %d bytes ends with %q", size, out[len(out)-80:])
			}
		}
	})
}
