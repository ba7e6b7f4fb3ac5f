package compat_test

import (
	"strings"
	"testing"
)

// lastRelease is the one release whose commands and settings must stay.
const lastRelease = "93e358a9"

// TestCommands: every command of the last release exists, with each flag and its letter.
func TestCommands(t *testing.T) {
	t.Parallel()
	for line := range strings.Lines(readFile(t, "testdata", lastRelease+".commands")) {
		command, flags, _ := strings.Cut(line, " :")
		help := newMachine().run(t, append(strings.Fields(command)[1:], "--help")...)
		if !strings.Contains(help, "Usage:\n  "+command+" ") && !strings.Contains(help, "Usage:\n  "+command+"\n") {
			t.Errorf("%q is gone", command)
		}
		_, offered, _ := strings.Cut(help, "\nFlags:")
		for flag := range strings.FieldsSeq(flags) {
			listed := strings.Replace(flag, ",", ", ", 1) + " "
			if !strings.Contains(offered, "  "+listed) && !strings.Contains(offered, ", "+listed) {
				t.Errorf("%q has lost the flag %s", command, flag)
			}
		}
	}
}

// TestSettings: the servers show every setting that those of the last release showed.
func TestSettings(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		s := newMachine().serve(t, "--data", t.TempDir(), "--controller-listen", "127.0.0.1:0", "--set", "mappedFileSizeCommitLog=8MiB")
		shown := map[string]string{
			"broker":     s.ask(t, "admin", "getBrokerConfig", "-b", s.Broker),
			"namesrv":    s.ask(t, "admin", "getNamesrvConfig"),
			"controller": s.ask(t, "admin", "getControllerConfig", "-a", s.Controller),
		}
		for line := range strings.Lines(readFile(t, "testdata", lastRelease+".settings")) {
			server, name, _ := strings.Cut(strings.TrimSpace(line), " ")
			if !strings.Contains(shown[server], "\n"+name+" ") {
				t.Errorf("the %s has lost the setting %s", server, name)
			}
		}
	})
}
