package compat_test

import (
	"strings"
	"testing"
)

// TestCommands: every command of a release exists, with each flag and its letter.
func TestCommands(t *testing.T) {
	t.Parallel()
	for _, release := range releases {
		for line := range strings.Lines(readFile(t, "testdata", release+".commands")) {
			command, flags, _ := strings.Cut(line, " :")
			help := newMachine().run(t, append(strings.Fields(command)[1:], "--help")...)
			if !strings.Contains(help, "Usage:\n  "+command+" ") && !strings.Contains(help, "Usage:\n  "+command+"\n") {
				t.Errorf("%q of %s is gone", command, release)
			}
			_, offered, _ := strings.Cut(help, "\nFlags:")
			for flag := range strings.FieldsSeq(flags) {
				listed := strings.Replace(flag, ",", ", ", 1) + " "
				if !strings.Contains(offered, "  "+listed) && !strings.Contains(offered, ", "+listed) {
					t.Errorf("%q has lost the flag %s of %s", command, flag, release)
				}
			}
		}
	}
}

// TestSettings: the servers show every setting that those of a release showed.
func TestSettings(t *testing.T) {
	t.Parallel()
	inBubble(t, func(t *testing.T) {
		s := newMachine().serve(t, "--data", t.TempDir(), "--controller-listen", "127.0.0.1:0", "--set", "mappedFileSizeCommitLog=8MiB")
		shown := map[string]string{
			"broker":     s.ask(t, "admin", "getBrokerConfig", "-b", s.Broker),
			"namesrv":    s.ask(t, "admin", "getNamesrvConfig"),
			"controller": s.ask(t, "admin", "getControllerConfig", "-a", s.Controller),
		}
		for _, release := range releases {
			for line := range strings.Lines(readFile(t, "testdata", release+".settings")) {
				server, name, _ := strings.Cut(strings.TrimSpace(line), " ")
				if !strings.Contains(shown[server], "\n"+name+" ") {
					t.Errorf("the %s has lost the setting %s of %s", server, name, release)
				}
			}
		}
	})
}
