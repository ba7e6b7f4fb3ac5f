package cli

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestReceiveOneLine(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		for want, args := range map[string][]string{
			`new a,b two\\nlines`: {"Text", "--tag", "new", "--key", "a", "--key", "b", "--body", "two\nlines"},
			`- - 0xff00`:          {"Binary", "--body", "\xff\x00"},
		} {
			s.must(exitOK, append([]string{"send"}, args...)...)
			got := s.must(exitOK, "receive", args[0], "--from-earliest", "-n", "1", "--oneline")
			if !regexp.MustCompile(`^2026-\S+ \d:0 ` + want + `\n$`).MatchString(got) {
				t.Errorf("got %q, want %s", got, want)
			}
		}
	})
}

func TestSystemPropertiesNeedVerbose(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, "send", "Orders", "--tag", "new", "--property", "color=red", "--body", "hello")
		for _, line := range []string{"receive Orders --from-earliest --peek -n 1", "tail Orders --count 1"} {
			lines := strings.SplitAfterN(s.must(exitOK, strings.Fields(line)...), "\n", 3)
			if want := "  TAGS: new\n  color: red\n  body (5 bytes): hello\n"; lines[2] != want {
				t.Errorf("%s: got\n%swant\n%s", line, lines[2], want)
			}
			if got := s.must(exitOK, strings.Fields(line+" -v")...); !strings.Contains(got, "  UNIQ_KEY: ") || !strings.Contains(got, "  color: red\n") {
				t.Errorf("%s -v: got\n%s", line, got)
			}
		}
	})
}

func TestBodiesAlone(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		b := startGuarded(t)
		b.says(exitOK, "topic create Orders --queues 1")
		b.mustIn(exitOK, "1\n2\n", "send", "Orders", "--lines")
		last := "\x1b\xff\n" + strings.Repeat("long ", 2000)
		id := jsonLines[sendJSON](t, b.mustIn(exitOK, last, "send", "Orders", "--key", "k", "--json"))[0].MsgID
		// This is the user of the manual's page on access control.
		b.says(exitOK, "user create worker --password secret")
		b.says(exitOK, "user allow worker --topic Orders --group billing --actions pub,sub")
		for line, before := range map[string]string{
			"receive Orders -g billing --from-earliest -n 3": "1\n2\n",
			"tail Orders -n 2 --count 2":                     "2\n",
			"tail -f -n1 Orders --count 1":                   "",
			"query Orders k":                                 "",
			"message get -t Orders " + id:                    "",
		} {
			if got := b.says(exitOK, line+" --body-only --access-key worker --secret-key secret"); got != before+last+"\n" {
				t.Errorf("%s: %.40q", line, got)
			}
		}
		b.says(exitOK, "tail Orders --count 1 --oneline", " 0:0 - - 1\n")
		b.says(exitUsage, "tail Orders --count 1 --body-only --json", "exclude each other")
		b.says(exitFailed, "receive Orders -n 1 --access-key worker --secret-key secret", "--group")
		var screen strings.Builder
		a := b.app(&screen, io.Discard)
		a.screen = true
		a.main(t.Context(), strings.Fields("tail Orders -n 1 --count 1 --body-only"))
		if !strings.HasPrefix(screen.String(), `\x1b\xff`+"\nlong ") {
			t.Errorf("a terminal gets %.40q", screen.String())
		}
	})
}
