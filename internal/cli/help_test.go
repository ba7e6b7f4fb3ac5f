package cli

import (
	"strings"
	"testing"
)

func TestHelpHasTheConnectionLast(t *testing.T) {
	for command, first := range map[string]string{"send": "--body", "receive": "-g,", "tail": "--last", "query": "--body-only", "topic list": "-a,", "admin topicList": "-c,"} {
		help := newBench(t).must(exitOK, strings.Fields(command+" --help")...)
		_, flags, _ := strings.Cut(help, "\nFlags:\n")
		own, connection, _ := strings.Cut(flags, "\nConnection Flags:\n")
		if !strings.HasPrefix(strings.TrimSpace(own), first) || strings.Contains(own, "--tls") || strings.Contains(own, "--namesrv") || !strings.Contains(connection, "--tls-ca") {
			t.Errorf("%s:\n%s", command, help)
		}
	}
}
