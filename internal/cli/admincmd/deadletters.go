package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/message"
)

var deadLetterVerbs = []verb{
	{"deadLetters", "Count the dead letters of all groups, or list those of one", "-g Billing --from -24h", deadLetters},
	{"exportDeadLetters", "Write the dead letters of a group as JSON lines or CSV\nJSON lines hold every field exactly. CSV is for spreadsheets: an apostrophe\nprecedes text that would start a formula.", "-g Billing --out billing.csv", exportDeadLetters},
	{"resendDeadLetters", "Give dead letters to their group again\nThey also stay among the dead letters, so a second call delivers them twice.", "-g Billing --all", resendDeadLetters},
}

// A letterChoice is the flags that choose dead letters of a group.
type letterChoice struct {
	group, topic *string
	ids          *[]string
	period       func() admin.Filter
}

var choiceFlags = []string{"topic", "msgId", "from", "to"}

func (f flags) letterChoice(group *string) letterChoice {
	c := letterChoice{group, f.name("t,topic", "only those that were sent to this topic"), f.list("i,msgId", "only those with these ids"), f.period("from", "to")}
	for _, other := range []string{"topic", "from", "to"} {
		f.cmd.MarkFlagsMutuallyExclusive("msgId", other)
	}
	return c
}

func (c letterChoice) value() admin.DeadLetterChoice {
	return admin.DeadLetterChoice{Group: *c.group, IDs: *c.ids, Topic: *c.topic, Filter: c.period()}
}

// eachDeadLetter calls do for the chosen dead letters until it fails, or the output does.
func (s *session) eachDeadLetter(ctx context.Context, c letterChoice, do func(admin.DeadLetter) error) error {
	return s.EachDeadLetter(ctx, c.value(), func(d admin.DeadLetter) error { return cmp.Or(do(d), s.Err) })
}

func deadLetters(f flags) action {
	choice := f.letterChoice(f.name("g,group", "list the dead letters of this group"))
	return func(ctx context.Context, s *session) error {
		if *choice.group == "" {
			if slices.ContainsFunc(choiceFlags, f.given) {
				return verbs.Usagef("choosing dead letters needs -g")
			}
			return s.countDeadLetters(ctx)
		}
		const format = "%-32s  %-19s  %-24s  %5v  %s\n"
		heading := sync.OnceFunc(func() { s.Text(format, "ID", "STORED", "TOPIC", "TRIES", "KEYS") })
		err := s.eachDeadLetter(ctx, choice, func(d admin.DeadLetter) error {
			heading()
			keys, _ := d.Properties.Get(message.PropKeys)
			s.Row(verbs.MessageJSON(&d.Ext), format, d.MsgID(), s.Clock(d.StoreTimestamp, toSecond), admin.OriginTopic(&d.Ext), d.ReconsumeTimes, keys)
			return nil
		})
		return s.CheckLetters(ctx, admin.Reach{}, choice.value(), err)
	}
}

func (s *session) countDeadLetters(ctx context.Context) error {
	counts, err := s.DeadLetterCounts(ctx)
	if admin.Failed(err) {
		return err
	}
	t := s.Table("GROUP", "COUNT", "NEWEST")
	for _, c := range counts {
		t.Row(c, c.Group, c.Count, s.Clock(c.LastTimestamp, toSecond))
	}
	t.Print()
	return s.CheckLetters(ctx, admin.Reach{}, admin.DeadLetterChoice{}, err)
}

func exportDeadLetters(f flags) action {
	choice, out := f.letterChoice(f.group("group")), f.name("out", "a new `file` instead of the standard output")
	format := f.choice("format", "by default csv for a file named *.csv, else ndjson", "ndjson", "csv")
	return func(ctx context.Context, s *session) error {
		return s.ExportLetters(*out, *format, "export %s success\n", func(w io.Writer, isCSV bool) error {
			return s.CheckLetters(ctx, admin.Reach{}, choice.value(), s.ExportDeadLetters(ctx, w, choice.value(), isCSV))
		})
	}
}

func resendDeadLetters(f flags) action {
	choice := f.letterChoice(f.group("group"))
	all := f.toggle("all", "all dead letters of the group")
	toTopic := f.toggle("to-topic", "send them to their topic, where every group gets them again")
	return func(ctx context.Context, s *session) error {
		if !*all && !slices.ContainsFunc(choiceFlags, f.given) {
			return verbs.Usagef("choose dead letters with -i, -t, --from or --to, or give --all")
		}
		if err := s.CheckLetters(ctx, admin.Reach{}, choice.value(), nil); err != nil { // a second run would resend the others again
			return fmt.Errorf("nothing was sent: %v", err) // not wrapped: there is no partial result
		}
		r := s.Resender(*choice.group, *toTopic)
		defer func() {
			for _, caveat := range r.Caveats() {
				s.Note("%s", caveat)
			}
		}()
		return s.eachDeadLetter(ctx, choice, func(d admin.DeadLetter) error {
			topic, err := r.Resend(ctx, d)
			return s.Report(err, object{"msgId": d.MsgID(), "topic": topic}, "%s sent to %s\n", d.MsgID(), topic)
		})
	}
}
