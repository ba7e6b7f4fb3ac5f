package cli

import (
	"runtime"
	"testing"
)

func TestVersionCommand(t *testing.T) {
	b := newBench(t)
	if got, want := b.must(exitOK, "version"), b.must(exitOK, "--version"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := jsonLines[versionJSON](t, b.must(exitOK, "version", "--json"))[0]; got.Version == "" || got.GoVersion != runtime.Version() {
		t.Errorf("got %+v", got)
	}
}
