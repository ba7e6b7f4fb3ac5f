package console

import (
	"net/url"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/pending"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// checkRecall checks the visitor's permission to cancel the delayed messages of a topic.
func (v *visit) checkRecall(topic string) error {
	req := remoting.NewRequest(ownreq.RecallDelayed.Code, nil)
	waitwire.Wanted{Topic: topic}.Encode(req)
	return v.user.check(req)
}

// MayRecall reports whether a page offers to cancel the delayed messages of a topic.
func (v *visit) MayRecall(topic string) bool {
	return !v.c.opts.ReadOnly && !admin.IsOfGroup(topic) && v.checkRecall(topic) == nil
}

// isPending reports whether a timer with an id is neither delivered nor cancelled.
func (v *visit) isPending(topic, id string) bool {
	found, _ := pending.FindDelayed(v.ctx(), v.admin, waitwire.Wanted{Topic: topic, ID: id}) // a recall would fail likewise
	return slices.ContainsFunc(found.Messages, func(m waitwire.Delayed) bool { return m.Level == 0 })
}

// dueOf returns when the timer of m ends, in ms, or 0 if m has none.
func dueOf(m *message.Ext) int64 {
	text, _ := m.Properties.Get("TIMER_OUT_MS")
	due, _ := strconv.ParseInt(text, 10, 64)
	return due
}

// askRecall previews the cancelling of the delayed messages of a topic that have an id or a key.
// The confirmation cancels those that are listed, and none that has arrived since.
func (v *visit) askRecall() {
	wanted := waitwire.Wanted{Topic: v.required("topic"), ID: v.Field("id"), Key: v.Field("key"), Max: waitwire.MaxMax}
	if err := wanted.Validate(); err != nil && v.OK() {
		v.fail(invalidf("%v", err))
	}
	if !v.OK() || !v.needAll(v.checkRecall(wanted.Topic)) {
		return
	}
	found, err := pending.FindDelayed(v.ctx(), v.admin, wanted)
	if !v.needAll(err) {
		return
	}
	if !slices.ContainsFunc(found.Messages, func(m waitwire.Delayed) bool { return m.Level == 0 }) {
		v.fail(admin.NotFoundf("No such message waits for a timer. It has been delivered or cancelled, or it has a delay level, which cannot be cancelled."))
		return
	}
	var warnings []phrase.Phrase
	if unlisted := found.Total - int64(len(found.Messages)); unlisted > 0 {
		warnings = append(warnings, phrase.Of("Not listed, and not cancelled: %d. Repeat the change for them.", unlisted))
	}
	v.ask("ask recall", "delayed", change{
		Question: phrase.Of("Cancel the delayed messages of %s with %s?", wanted.Topic, wanted.Word()), Button: phrase.Of("Cancel the messages"),
		Destroys: true, Back: "delayed?topic=" + url.QueryEscape(wanted.Topic),
		run: func(v *visit) (phrase.Phrase, error) {
			done, err := pending.RecallListed(v.ctx(), v.admin, wanted.Topic, found)
			if done.Left > 0 {
				return phrase.Of("Cancelled: %d. Too late to cancel, or with a delay level: %d.", done.Count, done.Left), err
			}
			return phrase.Of("Cancelled: %d.", done.Count), err
		},
	}, data{"Messages": tableOf(v, "", found.Messages), "Warnings": warnings})
}
