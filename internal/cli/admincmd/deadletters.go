package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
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

// eachDeadLetter calls do for the chosen dead letters until it fails. It goes on after
// a broker's error. Finding none is an error.
func (s *session) eachDeadLetter(ctx context.Context, c letterChoice, do func(admin.DeadLetter) error) error {
	if len(*c.ids) > 0 {
		// All ids are looked up first, so a mistyped one changes nothing.
		letters, err := admin.Gather(slices.Compact(slices.Sorted(slices.Values(*c.ids))), func(id string) ([]admin.DeadLetter, error) {
			return admin.One(s.DeadLetter(ctx, *c.group, id))
		})
		if err != nil {
			return err
		}
		return admin.Each(letters, do)
	}
	var errs []error
	none := admin.NotFoundf("group %q has no such dead letters", *c.group)
	for d, err := range s.DeadLetters(ctx, *c.group, c.period()) {
		if err != nil {
			errs = append(errs, err)
		} else if *c.topic == "" || admin.OriginTopic(&d.Ext) == *c.topic {
			none = nil
			if err := cmp.Or(do(d), s.err); err != nil {
				return errors.Join(append(errs, err)...)
			}
		}
	}
	return cmp.Or(errors.Join(errs...), none)
}

func deadLetters(f flags) action {
	choice := f.letterChoice(f.name("g,group", "list the dead letters of this group"))
	return func(ctx context.Context, s *session) error {
		if *choice.group == "" {
			if slices.ContainsFunc(choiceFlags, f.given) {
				return usagef("choosing dead letters needs -g")
			}
			return s.countDeadLetters(ctx)
		}
		const format = "%-32s  %-19s  %-24s  %5v  %s\n"
		heading := sync.OnceFunc(func() { s.text(format, "ID", "STORED", "TOPIC", "TRIES", "KEYS") })
		return s.eachDeadLetter(ctx, choice, func(d admin.DeadLetter) error {
			heading()
			keys, _ := d.Properties.Get(message.PropKeys)
			s.row(messageJSON(&d.Ext), format, d.MsgID(), s.clock(d.StoreTimestamp, toSecond), admin.OriginTopic(&d.Ext), d.ReconsumeTimes, keys)
			return nil
		})
	}
}

func (s *session) countDeadLetters(ctx context.Context) error {
	counts, err := s.DeadLetterCounts(ctx)
	if admin.Failed(err) {
		return err
	}
	t := s.table("GROUP", "COUNT", "NEWEST")
	for _, c := range counts {
		t.row(c, c.Group, c.Count, s.clock(c.LastTimestamp, toSecond))
	}
	t.print()
	return err
}

func exportDeadLetters(f flags) action {
	choice, out := f.letterChoice(f.group("group")), f.name("out", "a new `file` instead of the standard output")
	format := f.choice("format", "by default csv for a file named *.csv, else ndjson", "ndjson", "csv")
	return func(ctx context.Context, s *session) error {
		isCSV := *format == "csv" || *format == "" && strings.EqualFold(filepath.Ext(*out), ".csv")
		if *out == "" {
			return s.writeDeadLetters(ctx, s.env.Out, choice, isCSV)
		}
		if _, err := os.Lstat(*out); err == nil {
			return fmt.Errorf("%s exists already: remove it or name another file", *out)
		}
		err := writeFile(*out, func(w io.Writer) error { return s.writeDeadLetters(ctx, w, choice, isCSV) })
		return s.report(err, object{"file": *out}, "export %s success\n", *out)
	}
}

func (s *session) writeDeadLetters(ctx context.Context, w io.Writer, c letterChoice, isCSV bool) error {
	var pending []byte
	if isCSV {
		pending = []byte(admin.CSVHeader)
	}
	return s.eachDeadLetter(ctx, c, func(d admin.DeadLetter) error {
		if isCSV {
			pending = admin.AppendCSV(pending, &d.Ext)
		} else {
			pending = append(msgtext.AppendJSON(pending, &d.Ext, false), '\n')
		}
		_, err := w.Write(pending)
		pending = pending[:0]
		return err
	})
}

func resendDeadLetters(f flags) action {
	choice := f.letterChoice(f.group("group"))
	all := f.toggle("all", "all dead letters of the group")
	toTopic := f.toggle("to-topic", "send them to their topic, where every group gets them again")
	return func(ctx context.Context, s *session) error {
		if !*all && !slices.ContainsFunc(choiceFlags, f.given) {
			return usagef("choose dead letters with -i, -t, --from or --to, or give --all")
		}
		r := s.Resender(*choice.group, *toTopic)
		return s.eachDeadLetter(ctx, choice, func(d admin.DeadLetter) error {
			topic, err := r.Resend(ctx, d)
			return s.report(err, object{"msgId": d.MsgID(), "topic": topic}, "%s sent to %s\n", d.MsgID(), topic)
		})
	}
}
