package cli

import (
	"strings"
	"testing"
)

func TestExportNamesDeletedTopics(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve()
		s.must(exitOK, "send", "Orders", "--body", "old")
		s.must(exitOK, "admin", "deleteTopic", "-c", "DefaultCluster", "-t", "Orders")
		s.must(exitOK, "send", "Orders", "--body", "new")
		s.stop()
		for body, want := range map[string]bool{"old": true, "new": false} {
			got := b.run("store", "export", "/data", "--body", body)
			if got.code != exitOK || got.stdout == "" || strings.Contains(got.stderr, `deleted with their topics ["Orders"]`) != want {
				t.Errorf("%s: %+v", body, got)
			}
		}
	})
}
