package cli

import (
	"io"
	"strings"
	"testing"
	"time"
)

func TestReceiveSaysWhyItWaits(t *testing.T) {
	s := newServerBench(t).serve()
	s.must(exitOK, "send", "Orders", "--body", "one")
	receive := func(terminal bool, until ...string) string {
		var stderr strings.Builder
		a := &app{console: newConsole(io.Discard, &stderr), now: time.Now}
		a.terminal = terminal
		a.main(t.Context(), append([]string{"receive", "Orders", "--from-earliest", "--namesrv", s.at.NameServer}, until...))
		return stderr.String()
	}
	const hint = "has consumed everything"
	if got := receive(true, "-n", "1"); strings.Contains(got, hint) {
		t.Errorf("the first time: %s", got)
	}
	if got := receive(true, "--idle", "1ms"); !strings.Contains(got, hint) || !strings.Contains(got, "--group") {
		t.Errorf("the second time: %q", got)
	}
	if got := receive(false, "--idle", "1ms"); strings.Contains(got, hint) {
		t.Errorf("without a terminal: %s", got)
	}
}
