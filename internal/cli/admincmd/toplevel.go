package admincmd

import (
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/cli/verbs"
)

// TopLevel lists the verbs that are commands of their own. Only apply is under "gantry admin" as well.
var TopLevel = []string{"doctor", "lag", "top", "tail", "apply"}

const reviewSummary = `

It prints each setting that changes. A change that would hide or delete messages, or break
their order, is rejected without --force, and nothing of the file is applied.
With --export it prints such a file of the cluster's topics and groups.`

// AtTop returns a verb of TopLevel as a command of its own. Unlike under "gantry admin", -c is
// optional, tables fit a terminal, and apply rejects what would harm messages.
func AtTop(name string, env verbs.Env) *cobra.Command {
	v := verb{"apply", applySummary + reviewSummary, "-f orders.yaml", reviewedApply}
	if i := slices.IndexFunc(watchVerbs, func(v verb) bool { return strings.Fields(v.name)[0] == name }); i >= 0 {
		v = watchVerbs[i]
		v.define = scoped(v.define)
	}
	env.FitTables = true
	cmd := v.command(env)
	cmd.Example = strings.Replace(cmd.Example, "gantry admin ", "gantry ", 1)
	return cmd
}

func reviewedApply(f flags) action {
	where := target{new(string), f.name("c,cluster", "the cluster; needed only where the name servers know several")}
	only := f.name("b,broker", "only the broker with this name or address")
	force := f.toggle("force", "continue although it hides or deletes messages, or breaks their order")
	dryRun := f.toggle("dry-run", "show what would change, and change nothing")
	file, export := f.name("f,filename", fileUsage), f.toggle("export", "print the cluster's topics and groups as such a file")
	apply := applier(f, where, file, only, asWritten, func(s *session, r *review) (bool, error) {
		if !*force && !*dryRun && len(r.stakes) > 0 {
			return false, r.stakes.Refusal()
		}
		for _, stake := range r.stakes {
			s.Note("only with --force: %v", stake)
		}
		s.printReview(r)
		if *dryRun {
			s.Note("dry run: nothing is changed")
		}
		return !*dryRun, nil
	})
	f.cmd.MarkFlagsOneRequired("filename", "export")
	for _, other := range []string{"filename", "force", "dry-run", "brokers", "name-servers", "wait"} {
		f.cmd.MarkFlagsMutuallyExclusive("export", other)
	}
	return func(ctx context.Context, s *session) error {
		if !*export {
			return apply(ctx, s)
		}
		masters, err := s.mastersToApply(ctx, where, *only, nil)
		if err != nil {
			return err
		}
		return s.exportManifest(ctx, masters)
	}
}

func (s *session) printReview(r *review) {
	for _, note := range r.notes {
		s.Note("%s", note)
	}
	changes := s.Table("NAME", "BROKER", "SETTING", "BEFORE", "AFTER")
	for _, c := range r.rows {
		changes.Row(c, c.Kind+" "+c.Name, c.Broker, c.Difference.Name, c.Before, c.After)
	}
	if len(r.rows) > 0 {
		changes.Print()
	}
}
