package phrase

import (
	"errors"
	"io"
	"testing"
)

func TestPhrase(t *testing.T) {
	german := map[string]string{"%s has %v": "%[2]v in %[1]s", "%s messages": "%s Nachrichten", "stopped: %w": "beendet: %w"}
	err := Errorf("stopped: %w", io.EOF)
	for _, tc := range []struct {
		p               Phrase
		english, german string
	}{
		{Phrase{}, "", ""},
		{Verbatim("%DLQ%g"), "%DLQ%g", "%DLQ%g"},
		{Of("%s has %v", "%s messages", Count(1, "%s message", "%s messages")), "%s messages has 1 message", "1 Nachrichten in %s messages"},
		{Count(2000, "%s message", "%s messages"), "2,000 messages", "2,000 Nachrichten"},
		{Of("%s has %v", "T", err), "T has stopped: EOF", "beendet: EOF in T"},
	} {
		if got := tc.p.String(); got != tc.english {
			t.Errorf("got %q, want %q", got, tc.english)
		}
		if got := tc.p.In(func(format string) string { return german[format] }); got != tc.german {
			t.Errorf("got %q, want %q", got, tc.german)
		}
	}
	if !errors.Is(err, io.EOF) {
		t.Errorf("%v does not wrap its cause", err)
	}
}
