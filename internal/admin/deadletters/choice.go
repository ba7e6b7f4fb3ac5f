package deadletters

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/message"
)

// A DeadLetterChoice is dead letters of a group: those with IDs, resent or not, or without IDs those that
// meet all other conditions. An empty text is no condition.
type DeadLetterChoice struct {
	Group string
	IDs   []string

	Topic        string // that they were first sent to
	Key          string // one of their keys, as a whole
	MessageGroup string
	Reason       string // a part of their reason, in any case
	Filter       reading.Filter
	Match        reading.Match
	// WithResent also chooses those that were resent.
	WithResent bool
	// After has for some queues the offset at which to begin.
	After reading.SearchCursor
}

// Allows reports whether a dead letter has the topic, the key, the message group and the reason that c asks for.
func (c *DeadLetterChoice) Allows(m *message.Ext) bool {
	switch {
	case c.Topic != "" && admin.OriginTopic(m) != c.Topic:
		return false
	case c.Key != "" && !hasKey(m, c.Key):
		return false
	case c.MessageGroup != "" && MessageGroup(m) != c.MessageGroup:
		return false
	}
	return c.Reason == "" || strings.Contains(strings.ToLower(Reason(m)), strings.ToLower(c.Reason))
}

// hasKey also takes a dedup key in its escaped form, which lists of the property KEYS show.
func hasKey(m *message.Ext, wanted string) bool {
	return slices.ContainsFunc(sharding.KeysOf(m.Properties), func(key string) bool {
		return key == wanted || sharding.IsDedupKey(key) && sharding.DedupWord(key) == wanted
	})
}

// IsNarrowed reports whether c has a condition, besides that of being resent.
func (c *DeadLetterChoice) IsNarrowed() bool {
	hasText := cmp.Or(c.Topic, c.Key, c.MessageGroup, c.Reason, c.Match.Text) != ""
	hasPeriod := !c.Filter.From.IsZero() || !c.Filter.To.IsZero()
	return hasText || hasPeriod || len(c.IDs)+len(c.Match.Tags)+len(c.Match.Properties) > 0
}

// An Outcome is what Each has learnt besides the dead letters.
type Outcome struct {
	// LeftOut counts those that meet the conditions, but were resent.
	LeftOut int64
	// Doubt is why some have ResentUnknown. After it no broker is asked again, so a silent one costs one timeout.
	Doubt error
	// Withheld counts those whose topic is denied to the user. Whether they meet the conditions is unknown.
	Withheld int64
}

// WithheldNote tells the user of the withheld dead letters.
func (o Outcome) WithheldNote() phrase.Phrase {
	return phrase.Of("Dead letters that were left out because their topic is denied to this user: %d.", o.Withheld)
}

// errNone wraps the error of a choice that finds nothing in a group that exists.
type errNone struct{ error }

func (e errNone) Unwrap() error { return e.error }

// IgnoreNone returns nil if err only says that a group has no such dead letters, and else err.
func IgnoreNone(err error) error {
	if _, isNone := errors.AsType[errNone](err); isNone {
		return nil
	}
	return err
}

// Each calls do for the chosen dead letters until it fails. It continues after
// a broker's error. Finding none, not even one that was resent, is an error.
func Each(ctx context.Context, a *admin.Admin, c DeadLetterChoice, do func(DeadLetter) error) (Outcome, error) {
	w := walk{DeadLetterChoice: c, resends: NewResends(a, c.Group), do: do}
	each := w.eachListed
	if len(c.IDs) > 0 {
		w.WithResent, each = true, w.eachNamed
	}
	err := each(ctx, a)
	return w.Outcome, err
}

// A walk is one call of Each.
type walk struct {
	DeadLetterChoice
	Outcome
	resends *Resends
	do      func(DeadLetter) error
}

func (w *walk) take(ctx context.Context, d DeadLetter) error {
	if w.Doubt == nil {
		d.Resent, w.Doubt = w.resends.Last(ctx, d)
	}
	if w.Doubt != nil {
		d.Resent = ResentUnknown
	}
	if d.Resent > 0 && !w.WithResent {
		w.LeftOut++
		return nil
	}
	return w.do(d)
}

// eachNamed looks up all ids first, so that a mistyped one changes nothing.
func (w *walk) eachNamed(ctx context.Context, a *admin.Admin) error {
	letters, err := admin.Gather(slices.Compact(slices.Sorted(slices.Values(w.IDs))), func(id string) ([]DeadLetter, error) {
		return admin.One(ByID(ctx, a, w.Group, id))
	})
	if err != nil {
		return err
	}
	slices.SortFunc(letters, func(x, y DeadLetter) int {
		return cmp.Or(cmp.Compare(x.Queue.BrokerName, y.Queue.BrokerName), cmp.Compare(x.PhysicalOffset, y.PhysicalOffset))
	})
	letters = slices.CompactFunc(letters, func(x, y DeadLetter) bool { return x.MsgID() == y.MsgID() }) // a dead letter has several ids
	return admin.Each(letters, func(d DeadLetter) error { return w.take(ctx, d) })
}

func (w *walk) eachListed(ctx context.Context, a *admin.Admin) error {
	part := func(q admin.Queue) admin.Queue {
		q.MinOffset = max(q.MinOffset, w.After[q.BrokerName][q.QueueID])
		if w.WithResent || w.IsNarrowed() {
			return q
		}
		q, resent := w.resends.Narrow(ctx, q)
		w.LeftOut += resent
		return q
	}
	var errs []error
	hasFound := false
	w.Filter.Withheld = &w.Withheld
	for d, err := range listPart(ctx, a, w.Group, w.Filter, part) {
		if err != nil {
			errs = append(errs, err)
		} else if w.Allows(&d.Ext) && w.Match.Matches(&d.Ext) {
			hasFound = true
			if err := w.take(ctx, d); err != nil {
				return errors.Join(append(errs, err)...)
			}
		}
	}
	if len(errs) > 0 || hasFound || w.LeftOut > 0 || w.Withheld > 0 {
		return errors.Join(errs...)
	}
	return cmp.Or[error](CheckGroup(ctx, a, w.Group), errNone{admin.NotFoundf("group %q has no such dead letters", w.Group)})
}

// Export writes the chosen dead letters as JSON lines or as CSV.
func Export(ctx context.Context, a *admin.Admin, w io.Writer, c DeadLetterChoice, isCSV bool) (Outcome, error) {
	var pending []byte
	if isCSV {
		pending = []byte(CSVHeader)
	}
	o, err := Each(ctx, a, c, func(d DeadLetter) error {
		pending = d.AppendTo(pending, isCSV)
		_, err := w.Write(pending)
		pending = pending[:0]
		return err
	})
	if err == nil && len(pending) > 0 { // all were resent
		_, err = w.Write(pending)
	}
	return o, err
}
