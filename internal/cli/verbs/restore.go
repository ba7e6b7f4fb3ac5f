package verbs

import (
	"context"

	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/deletion"
	"github.com/gantrymq/gantry/internal/base"
)

// The help of the flags that both spellings of a restore have.
const (
	RestoreIDHelp    = "the archive's generation of the deleted topic, if there are several; the default is the newest"
	RestoreForceHelp = "also take back a purge or deletion that is not recorded, which may have been made with --erase"
	EraseHelp        = "make it final: gantry topic restore cannot take it back, and archived messages are deleted at once"
)

// NoteUndo names the command that takes back what was just done to a topic.
func (s *Session) NoteUndo(topic string) {
	s.Note("to take this back while the log or the archive has the messages: %s", s.Reaching(deletion.RestoreCommand(topic)))
}

// NoteUnkept warns of the replicas that would drop a restore if they became the master.
func (s *Session) NoteUnkept(ctx context.Context, all []deletion.Restoration) {
	for _, r := range all {
		if r.Nothing != nil {
			continue
		}
		for _, l := range catalog.UnkeptRestore(ctx, s.Admin, r.Broker) {
			s.Note("%v", l.Text())
		}
	}
}

// ShowSkipped names the groups that have gone past restored messages, and the command that lets each read those.
func (s *Session) ShowSkipped(topic string, all []deletion.Restoration, dryRun bool) {
	for _, g := range deletion.SkippedIn(all) {
		passed := base.Plural(g.Messages, "message") + " that it had not committed"
		if g.HadRetries {
			passed = base.Plural(g.Messages, "message") + ", including those whose retries the purge has ended"
		}
		if dryRun {
			s.Text("group %s has gone past %s; it gets them after a seek\n", g.Group, passed)
			continue
		}
		s.Text("group %s has gone past %s; this delivers them, and all later ones again:\n  %s\n",
			g.Group, passed, s.Reaching(deletion.SeekCommand(topic, g)))
	}
}
