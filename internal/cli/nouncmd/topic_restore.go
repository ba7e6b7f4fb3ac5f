package nouncmd

import (
	"context"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/remoting"
)

func topicRestore(f flags) action {
	dryRun := f.Bool("dry-run", false, "show what would come back and what would not, and change nothing")
	force, id := f.Bool("force", false, verbs.RestoreForceHelp), f.name("id", "", verbs.RestoreIDHelp)
	return func(ctx context.Context, s *session) error {
		topic := s.Args[0]
		brokers, err := s.cluster(ctx)
		if err != nil {
			return err
		}
		// No roster lists a deleted topic, so any broker may have had it.
		if err := s.RequireAll(ctx, s.reach(brokers, "")); err != nil {
			return unchanged(err)
		}
		all, err := s.RestoreEverywhere(ctx, brokers, remoting.ArchiveRequest{Topic: topic, ID: *id, DryRun: *dryRun, Force: *force})
		for _, r := range all {
			s.printRestoration(topic, r, *dryRun)
		}
		s.NoteUnkept(ctx, all)
		s.ShowSkipped(topic, all, *dryRun)
		if *dryRun && err == nil {
			s.Note("dry run: nothing is changed")
		}
		return err
	}
}

func (s *session) printRestoration(topic string, r admin.Restoration, dryRun bool) {
	if r.Nothing != nil {
		s.Note("%s: %v", r.Broker.Name, r.Nothing)
		return
	}
	back := messagesAt(r.Back)
	s.Row(object{"topic": topic, "brokerName": r.Broker.Name, "dryRun": dryRun, "messages": back, "restored": r.Restored},
		"%s: %s of %s %s\n", r.Broker.Name, base.Plural(back, "message"), topic, tense("restored", dryRun))
	if r.DeletedTimestamp > 0 {
		s.Text("  the deletion of %s %s\n", s.clock(r.DeletedTimestamp), map[bool]string{false: "is taken back", true: "would be taken back"}[dryRun])
	}
	for _, change := range r.Changes {
		s.Text("  %s\n", change)
	}
	for _, same := range alike(slices.Concat(r.Gaps, r.Expired), func(p archivewire.Part) string { return p.Why }) {
		s.Text("  not restored: %s, because %s\n", base.Plural(messagesAt(same), "message"), same[0].Why)
	}
	for _, note := range r.Notes {
		s.Text("  %s\n", note)
	}
}

func messagesAt(parts []archivewire.Part) (n int64) {
	for _, p := range parts {
		n += p.To - p.From
	}
	return n
}
