package console

import (
	"net/url"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
)

func (v *visit) resetForm() { v.render("reset", "groups", phrase.Of("Reset offsets"), data{}) }

func (v *visit) askReset() {
	r := admin.Reset{Group: v.required("group"), Topic: v.required("topic")}
	var target phrase.Phrase
	switch v.Field("to") {
	case "oldest":
		r.To, target = time.UnixMilli(0), phrase.Of("the oldest message")
	case "end":
		target = phrase.Of("the end")
	case "time":
		v.required("time")
		r.To = v.time("time")
		target = phrase.Verbatim(r.To.Format(time.DateTime + " MST"))
	default:
		v.fail(invalidf("Choose where the group continues: oldest, time or end."))
	}
	var moves []admin.Move
	if v.OK() {
		var err error
		moves, err = v.admin.PreviewReset(v.ctx(), r)
		v.fail(err)
	}
	if !v.OK() {
		v.resetForm()
		return
	}
	v.ask("ask reset", "groups", change{
		Question: phrase.Of("Reset %s in %s to %s?", r.Group, r.Topic, target), Button: phrase.Of("Reset offsets"),
		Back: "group?name=" + url.QueryEscape(r.Group),
		run: func(v *visit) (phrase.Phrase, error) {
			moves, err := v.admin.ResetOffsets(v.ctx(), r)
			return phrase.Of("%s reset. %s", phrase.Count(int64(len(moves)), "%s queue", "%s queues"), effectOf(moves)), err
		},
	}, data{"Moves": moves, "Effect": effectOf(moves), "ToEnd": r.To.IsZero()})
}

func effectOf(moves []admin.Move) phrase.Phrase {
	again := total(moves, func(m admin.Move) int64 { return max(m.From-m.To, 0) })
	skipped := total(moves, func(m admin.Move) int64 { return max(m.To-m.From, 0) })
	return phrase.Of("The group gets %s again and skips %s.", countMessages(again), countMessages(skipped))
}
