package nouncmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/deadletters"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

var deadLetterNoun = noun{
	name: "deadletter", aliases: []string{"dlq", "dead-letter", "dead-letters"},
	summary: "List, resend, export and purge the messages that a group has failed to consume",
	verbs: []verb{
		{"list [GROUP]", `Count the dead letters of all groups, or list those of one
Those that were resent are left out. EXPIRES is never unless the dead letters have a retention.
REASON tells why the last attempt has failed.`, "\nbilling --from -24h\nbilling --reason timeout", deadLetterList},
		{"resend GROUP", `Give dead letters to their group again
All of them, unless flags choose some. No other group gets them. Nothing is deleted, but
the list leaves them out, and a second call skips them unless --id names them.`, "billing\nbilling --message-group alice\nbilling --topic Orders --from -2h --dry-run", deadLetterResend},
		{"export GROUP", `Write the dead letters of a group as JSON lines or CSV
Those that were resent are left out. JSON lines hold every field exactly. CSV is for
spreadsheets: an apostrophe precedes text that would start a formula.`, "billing --out billing.csv", deadLetterExport},
		{"purge GROUP", `Delete the dead letters of a group, all or those before a time
It needs --force if some of them were not resent. "gantry topic restore %DLQ%GROUP" takes it back.`,
			"billing\nbilling --before -7d --force", deadLetterPurge},
	},
}

var letterFlags = []string{"id", "topic", "key", "message-group", "reason", "from", "to"}

// letterChoice declares the flags that choose dead letters of a group.
func (f flags) letterChoice() func(group string) (deadletters.DeadLetterChoice, error) {
	ids, topic, period := f.names("id", "", "only those with these ids"), f.name("topic", "t", "only those that were sent to this topic"), f.period()
	key, messageGroup := f.condition("key", "k", "only those with this key"), f.condition("message-group", "", "only those of this message group")
	reason := f.condition("reason", "", "only those whose reason has this text, in any case")
	for _, other := range letterFlags[1:] {
		f.cmd.MarkFlagsMutuallyExclusive("id", other)
	}
	return func(group string) (deadletters.DeadLetterChoice, error) {
		filter, err := period()
		return deadletters.DeadLetterChoice{Group: group, IDs: *ids, Topic: *topic, Key: *key, MessageGroup: *messageGroup, Reason: *reason, Filter: filter}, err
	}
}

// condition declares a flag for a text that chooses. An empty one, as from an unset variable, would choose all.
func (f flags) condition(long, short, usage string) *string {
	return parsed(f, long, short, "TEXT", usage, func(s string) (string, error) {
		if s == "" {
			return "", errors.New("it is empty")
		}
		return s, nil
	})
}

// letterPage is the number of rows after which a list of dead letters is printed, so that a long
// one is not held in memory.
const letterPage = 1000

func deadLetterList(f flags) action {
	choose, all := f.letterChoice(), f.Bool("all", false, verbs.AllHelp)
	return func(ctx context.Context, s *session) error {
		if len(s.Args) == 0 {
			if slices.ContainsFunc(letterFlags, f.Changed) {
				return verbs.Usagef("choosing dead letters needs GROUP")
			}
			return s.countDeadLetters(ctx, *all)
		}
		choice, err := choose(s.Args[0])
		if err != nil {
			return err
		}
		out, n := s.Table("ID", "STORED", "EXPIRES", "TOPIC", "TRIES", "RESENT", "KEYS", "REASON"), 0
		choice.WithResent = *all
		err = s.ListLetters(ctx, choice, func(l verbs.Letter) {
			out.OneLineEach = true // the id of a Java producer with an IPv6 address has 56 characters
			out.Row(l.Object, admin.MessageID(&l.Ext), s.clock(l.StoreTimestamp), l.ExpiresText(s.clock), cmp.Or(admin.OriginTopic(&l.Ext), "-"),
				l.ReconsumeTimes, l.ResentText(), keysOf(&l.Ext), l.ShortReason())
			if n++; n%letterPage == 0 {
				out.Print()
				out = s.Table()
			}
		})
		if n%letterPage != 0 {
			out.Print()
		}
		return s.CheckLetters(ctx, s.reach(nil, ""), choice, err)
	}
}

func (s *session) countDeadLetters(ctx context.Context, all bool) error {
	counts, err := s.CountLetters(ctx, all)
	if admin.Failed(err) {
		return err
	}
	out := s.Table("GROUP", "DEAD LETTERS", "NEWEST", "RESENT")
	for _, c := range counts {
		out.Row(c, c.Group, c.Count, s.clock(c.LastTimestamp), c.Resent)
	}
	out.Print()
	return s.CheckLetters(ctx, s.reach(nil, ""), deadletters.DeadLetterChoice{}, err)
}

func deadLetterResend(f flags) action {
	choose := f.letterChoice()
	f.Bool("all", false, "all dead letters of the group, as without a flag that chooses")
	again := f.Bool("again", false, verbs.AgainHelp)
	toTopic := f.Bool("to-topic", false, "send them to their topic, where every group gets them again")
	dryRun := f.Bool("dry-run", false, "only list them")
	f.cmd.MarkFlagsMutuallyExclusive("all", "id")
	return func(ctx context.Context, s *session) error {
		choice, err := choose(s.Args[0])
		if err != nil {
			return err
		}
		if err := s.CheckLetters(ctx, s.reach(nil, ""), choice, nil); err != nil {
			return unchanged(err)
		}
		choice.WithResent = *again
		return s.ResendLetters(ctx, choice, *toTopic, *dryRun)
	}
}

func deadLetterExport(f flags) action {
	choose, out := f.letterChoice(), f.name("out", "o", "a new file instead of the standard output")
	all := f.Bool("all", false, verbs.AllHelp)
	format := f.choice("format", "by default csv for a file named *.csv, else ndjson", "ndjson", "csv")
	return func(ctx context.Context, s *session) error {
		choice, err := choose(s.Args[0])
		if err != nil {
			return err
		}
		return s.ExportLetters(*out, *format, "wrote %s\n", func(w io.Writer, isCSV bool) error {
			choice.WithResent = *all
			o, err := deadletters.Export(ctx, s.Admin, w, choice, isCSV)
			s.NoteLeftOut(o)
			return s.CheckLetters(ctx, s.reach(nil, ""), choice, errors.Join(err, o.Doubt))
		})
	}
}

func deadLetterPurge(f flags) action {
	before, g := f.moment("before", "keep the dead letters from this time on"), f.guard()
	erase := f.Bool("erase", false, verbs.EraseHelp)
	return func(ctx context.Context, s *session) error {
		group := s.Args[0]
		var cutoff time.Time
		if f.Changed("before") {
			cutoff = *before
			if err := s.checkCutoff(cutoff); err != nil {
				return err
			}
		}
		plan, err := deadletters.PlanPurge(ctx, s.Admin, s.reach(nil, ""), group, cutoff, deadletters.Thorough)
		if err != nil {
			return unchanged(err)
		}
		if len(plan.Steps) == 0 {
			s.Row(object{"group": group, "messages": 0, "dryRun": *g.dryRun}, "group %s has no such dead letters\n", group)
			return nil
		}
		brokers := admin.Map(plan.Steps, func(step deadletters.LetterPurgeStep) admin.Broker { return step.Broker })
		if err := s.oneCluster(brokers); err != nil {
			return err
		}
		if err := s.pass(g, plan.Stakes); err != nil {
			return err
		}
		if !*g.dryRun {
			s.announce("purge the dead letters of group "+group, brokers)
		}
		if !*g.dryRun && !*erase {
			defer s.NoteUndo(metadata.DLQTopic(group))
		}
		return admin.Each(plan.Steps, func(step deadletters.LetterPurgeStep) error {
			step.Request.DryRun, step.Request.Erase = *g.dryRun, *erase
			n, err := deadletters.Purge(ctx, s.Admin, step)
			resent := min(step.Resent, n)
			counted, others := n, ""
			if isMixed := 0 < resent && resent < n; isMixed {
				counted, others = n-resent, fmt.Sprintf(", and %d that had been resent", resent)
			}
			return s.Report(err, object{"group": group, "brokerName": step.Broker.Name, "messages": n, "resent": resent, "dryRun": *g.dryRun},
				"%s: %s of %s %s%s\n", step.Broker.Name, base.Plural(counted, "dead letter"), group, tense("purged", *g.dryRun), others)
		})
	}
}
