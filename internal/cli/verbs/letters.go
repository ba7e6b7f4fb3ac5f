package verbs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/deadletters"
	"github.com/gantrymq/gantry/internal/base"
)

// AgainHelp describes the flag --again.
const AgainHelp = "also those that were resent before"

// AllHelp describes the flag --all of the verbs that list dead letters.
const AllHelp = "also those that were resent"

// A Letter is a row of a list of dead letters.
type Letter struct {
	deadletters.DeadLetter
	Object  json.RawMessage // nil without --json
	Expires int64           // see deadletters.Expiries
}

// ResentText returns yes, no or a question mark.
func (l Letter) ResentText() string {
	switch l.Resent {
	case 0:
		return "no"
	case deadletters.ResentUnknown:
		return "?"
	}
	return "yes"
}

// ExpiresText returns when l expires. clock formats a time.
func (l Letter) ExpiresText(clock func(ms int64) string) string {
	switch l.Expires {
	case deadletters.ExpiresNever:
		return "never"
	case deadletters.ExpiresUnknown:
		return "?"
	}
	return clock(l.Expires)
}

// ShortReason returns the reason of l as it fits into a row. The JSON has all of it.
func (l Letter) ShortReason() string {
	return cmp.Or(base.Clip(strings.Join(strings.Fields(deadletters.Reason(&l.Ext)), " "), 80), "-")
}

// ListLetters calls row for the chosen dead letters.
func (s *Session) ListLetters(ctx context.Context, c deadletters.DeadLetterChoice, row func(Letter)) error {
	expiries := deadletters.ReadExpiries(s.Admin, c.Group)
	o, err := deadletters.Each(ctx, s.Admin, c, func(d deadletters.DeadLetter) error {
		l := Letter{DeadLetter: d, Expires: expiries.Of(ctx, d.Queue, d.StoreTimestamp)}
		if *s.JSON {
			l.Object = l.object()
		}
		row(l)
		return s.Err
	})
	s.NoteLeftOut(o)
	if expiries.IsIdle {
		s.Note("warning: group %s is idle, so its dead letters are deleted when the disk runs short of space; start its consumers, or export them", c.Group)
	}
	return errors.Join(err, o.Doubt)
}

func (l Letter) object() json.RawMessage {
	more := struct {
		ID      string `json:"messageId"`
		Reason  string `json:"reason,omitempty"`
		Expires int64  `json:"expireTimestamp"`
		Resent  *int64 `json:"resentTimestamp,omitempty"`
	}{ID: admin.MessageID(&l.Ext), Reason: deadletters.Reason(&l.Ext), Expires: l.Expires}
	if l.Resent != deadletters.ResentUnknown {
		more.Resent = &l.Resent
	}
	fields, _ := json.Marshal(more) // strings and integers cannot fail
	object := MessageJSON(&l.Ext)
	return append(append(object[:len(object)-1], ','), fields[1:]...)
}

// CountLetters returns the groups that have dead letters. It leaves out those whose dead letters were all resent, unless all is set.
func (s *Session) CountLetters(ctx context.Context, all bool) ([]deadletters.DeadLetterCount, error) {
	counts, err := deadletters.Counts(ctx, s.Admin, deadletters.Thorough)
	var leftOut int64
	for _, c := range counts {
		if c.Unchecked > 0 {
			s.Note("group %s: %s could not be examined, and may have been resent", c.Group, base.Plural(c.Unchecked, "dead letter"))
		}
		if c.Count == 0 && !all {
			leftOut += c.Resent
		}
	}
	s.noteResent(leftOut)
	return slices.DeleteFunc(counts, func(c deadletters.DeadLetterCount) bool { return c.Count == 0 && !all }), err
}

// NoteLeftOut tells of the dead letters that a list or an export has left out.
func (s *Session) NoteLeftOut(o deadletters.Outcome) {
	s.noteResent(o.LeftOut)
	if o.Withheld > 0 {
		s.Note("%s", o.WithheldNote())
	}
}

func (s *Session) noteResent(leftOut int64) {
	if leftOut > 0 {
		s.Note("left out %s that had been resent; --all lists those too", base.Plural(leftOut, "dead letter"))
	}
}

// ResendLetters resends the chosen dead letters, and prints a row for each. A duplicate loses nothing,
// so a doubt whether they were resent before is only a warning.
func (s *Session) ResendLetters(ctx context.Context, c deadletters.DeadLetterChoice, toTopic, dryRun bool) error {
	plan, err := deadletters.PlanResend(ctx, s.Admin, c, toTopic)
	if err != nil {
		return err
	}
	if plan.Doubt != nil {
		s.Note("warning: %v; they are resent, and may be duplicates", plan.Doubt)
	}
	if n := len(plan.Letters); n > 0 && !dryRun && !c.IsNarrowed() {
		s.Note("about to resend all dead letters of group %s: %d", c.Group, n)
	}
	report := func(p deadletters.Planned) error {
		if p.WasResent && !c.WithResent {
			s.Note("warning: dead letter %s was resent before, so this is a duplicate", p.MessageID)
		}
		if dryRun {
			s.Row(map[string]any{"msgId": p.OffsetID, "messageId": p.MessageID, "dryRun": true}, "%s would be sent again\n", p.MessageID)
		} else {
			s.Row(map[string]any{"msgId": p.OffsetID, "messageId": p.MessageID, "topic": p.Topic()}, "%s sent to %s\n", p.MessageID, p.Topic())
		}
		return s.Err
	}
	if dryRun {
		err = admin.Each(plan.Letters, report)
	} else {
		err = plan.Run(ctx, s.Admin, report)
	}
	for _, caveat := range plan.Caveats {
		s.Note("%s", caveat)
	}
	if plan.LeftOut > 0 {
		s.Note("skipped %s that had been resent before; --again resends those too", base.Plural(plan.LeftOut, "dead letter"))
	}
	return err
}
