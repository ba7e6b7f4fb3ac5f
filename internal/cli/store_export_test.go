package cli

import (
	"strings"
	"testing"
	"time"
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

func TestExportDoesNotClaimThatAnUndonePurgeHolds(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		s := b.serve()
		s.must(exitOK, "topic", "create", "Kept", "--retention", "365d")
		s.must(exitOK, "topic", "create", "Back", "--retention", "365d")
		time.Sleep(3 * time.Second)
		for _, topic := range []string{"Kept", "Back", "Plain"} {
			s.must(exitOK, "send", topic, "--body", "x")
			s.must(exitOK, "topic", "purge", topic, "--force")
		}
		s.must(exitOK, "admin", "restoreTopic", "-t", "Back")
		s.stop()
		got := b.run("store", "export", "/data")
		if got.code != exitOK || !strings.Contains(got.stderr, `their topics ["Plain"], or purged`) || !strings.Contains(got.stderr, `["Kept"]; if restoreTopic has undone that`) {
			t.Errorf("%+v", got)
		}
	})
}
