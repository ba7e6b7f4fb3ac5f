package httpapi

import (
	"cmp"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

const (
	lettersPath = "/groups/{group}/dead-letters"
	// The bounds of the parameter max.
	defaultLetters, maxLetters = 100, 1000
)

// choosingParams are the parameters that make a LetterChoice.
var choosingParams = []string{"id", "topic", "key", "messageGroup", "reason", "from", "to"}

// A LetterChoice is the dead letters of a group that meet all conditions. A zero value is no condition.
type LetterChoice struct {
	Group, ID, Topic, Key, MessageGroup, Reason string
	From, To                                    time.Time
	WithResent                                  bool
}

// A LetterPage is a part of a list of dead letters.
type LetterPage struct {
	// Count and Resent are those of all dead letters of the group, whatever the choice.
	Count, Resent int64
	Letters       []Letter
	Cursor        string // continues the list; "" at its end
	Warnings      []string
}

// A Letter is a dead letter, and when it was last resent, in ms, or 0.
type Letter struct {
	message.Ext
	Resent int64
}

// A LetterResend counts the dead letters that were resent, and those that were skipped because they had been before.
type LetterResend struct {
	Resent, Skipped int64
	Warnings        []string
}

// A LetterPurge counts the deleted dead letters: those that had not been resent, and the others.
type LetterPurge struct {
	Purged, Resent int64
	Warnings       []string
}

// letterChoice reads the choosingParams, and the switch that adds the resent ones. It rejects an empty
// parameter, as from an unset variable, because that would choose all.
func (r *request) letterChoice(withResent string) (c LetterChoice, err error) {
	q := r.query
	for _, name := range choosingParams {
		switch {
		case !q.Has(name):
		case q.Get(name) == "":
			return c, bad(name, "it is empty")
		case len(q[name]) > 1:
			return c, bad(name, "give it only once")
		case name != "id" && q.Has("id"):
			return c, bad(name, "give either id or %s", name)
		}
	}
	c = LetterChoice{Group: r.group(), ID: q.Get("id"), Topic: q.Get("topic"), Key: q.Get("key"), MessageGroup: q.Get("messageGroup"), Reason: q.Get("reason")}
	var fromErr, toErr error
	c.From, fromErr = r.moment("from", msgtext.ParseTypedTime)
	c.To, toErr = r.moment("to", msgtext.ParseTypedEnd)
	c.WithResent, err = r.isOn(withResent)
	if err = cmp.Or(fromErr, toErr, err); err == nil && !c.To.IsZero() && c.From.After(c.To) {
		return c, bad("from", "it is after to")
	}
	return c, err
}

// moment returns the time in a parameter, or zero if that is absent.
func (r *request) moment(name string, parse func(string, time.Time) (int64, error)) (time.Time, error) {
	if !r.query.Has(name) {
		return time.Time{}, nil
	}
	ms, err := parse(r.query.Get(name), time.Now().UTC())
	if err != nil {
		return time.Time{}, bad(name, "%.100q is not a time such as 2030-01-31T08:00:00Z or -2h; in a URL, write + as %%2B", r.query.Get(name))
	}
	return time.UnixMilli(gateway.LimitTime(ms)), nil
}

// isOn returns the value of a parameter that is true or false.
func (r *request) isOn(name string) (bool, error) {
	if !r.query.Has(name) {
		return false, nil
	}
	on, err := strconv.ParseBool(r.query.Get(name))
	if err != nil {
		return false, bad(name, "write %s=true or %[1]s=false", name)
	}
	return on, nil
}

func (r *request) listDeadLetters(m Manager) error {
	choice, err := r.letterChoice("all")
	if err != nil {
		return err
	}
	most, err := strconv.Atoi(cmp.Or(r.query.Get("max"), strconv.Itoa(defaultLetters)))
	if err != nil || most < 1 || most > maxLetters {
		return bad("max", "write a number from 1 to %d", maxLetters)
	}
	page, err := m.DeadLetters(r.in.Context(), choice, r.query.Get("cursor"), most)
	if err != nil {
		return err
	}
	out := &r.out
	out.begin(nil)
	out.number("count", page.Count)
	out.number("resent", page.Resent)
	out.open("messages", '[')
	for i := range page.Letters {
		out.letter(&page.Letters[i])
	}
	out.shut(']')
	out.literal("more", strconv.FormatBool(page.Cursor != ""))
	out.optional("cursor", page.Cursor)
	out.warnings(page.Warnings)
	out.end()
	return nil
}

func (r *response) letter(l *Letter) {
	m := gateway.Describe(&l.Ext, l.Topic)
	r.open("", '{')
	r.content(&m, l.Body, l.SysFlag.CompressionType() != 0)
	r.text("offsetId", l.MsgID())
	r.number("attempts", int64(l.ReconsumeTimes))
	r.text("failedAt", time.UnixMilli(gateway.LimitTime(l.StoreTimestamp)).UTC().Format(timeLayout))
	if l.Resent > 0 {
		r.text("resentAt", time.UnixMilli(gateway.LimitTime(l.Resent)).UTC().Format(timeLayout))
	}
	r.shut('}')
}

func (r *request) resendDeadLetters(m Manager) error {
	choice, err := r.letterChoice("again")
	toTopic, toTopicErr := r.isOn("toTopic")
	dryRun, dryRunErr := r.isOn("dryRun")
	if err := cmp.Or(err, toTopicErr, dryRunErr); err != nil {
		return err
	}
	done, err := m.ResendDeadLetters(r.in.Context(), choice, toTopic, dryRun)
	if err != nil {
		return err
	}
	out := &r.out
	out.begin(nil)
	out.number("resent", done.Resent)
	out.number("skipped", done.Skipped)
	out.literal("dryRun", strconv.FormatBool(dryRun))
	out.warnings(done.Warnings)
	out.end()
	return nil
}

func (r *request) purgeDeadLetters(m Manager) error {
	before, err := r.moment("before", msgtext.ParseTypedTime)
	force, forceErr := r.isOn("force")
	dryRun, dryRunErr := r.isOn("dryRun")
	if err := cmp.Or(err, forceErr, dryRunErr); err != nil {
		return err
	}
	if before.After(time.Now()) {
		return bad("before", "it is in the future; write -7d for seven days ago, or leave it out to purge all")
	}
	done, err := m.PurgeDeadLetters(r.in.Context(), r.group(), before, force, dryRun)
	if err != nil {
		return err
	}
	out := &r.out
	out.begin(nil)
	out.number("purged", done.Purged)
	out.number("purgedResent", done.Resent)
	out.literal("dryRun", strconv.FormatBool(dryRun))
	out.warnings(done.Warnings)
	out.end()
	return nil
}
