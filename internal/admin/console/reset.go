package console

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/seeking"
	"github.com/gantrymq/gantry/remoting"
)

// resetForm opens with a choice that can be previewed as it is.
func (v *visit) resetForm() {
	when := v.Field("time")
	if !v.Posted() {
		when = cmp.Or(when, "-1h")
	}
	v.render("reset", "groups", phrase.Of("Seek"), data{"time": when})
}

// resetRequest stands for a reset when the user's rights are checked.
func resetRequest(group, topic string) *remoting.Command {
	return remoting.NewRequest(remoting.ReqInvokeBrokerToResetOffset, &remoting.ResetOffsetRequest{Group: group, Topic: topic})
}

func (v *visit) askReset() {
	r := seeking.Reset{Group: v.required("group"), Topic: v.required("topic"), BackOnly: v.Field("backOnly") != ""}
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
	reach := admin.Reach{Topic: r.Topic}
	var moves []moveRow
	var previewed []seeking.Move
	previewedAt := time.Now()
	var stakes harms.Stakes
	if v.OK() {
		planned, err := seeking.PreviewReset(v.ctx(), v.admin, r)
		v.fail(cmp.Or(err, v.admin.RequireAll(v.ctx(), reach)))
		moves, _ = moveRows(planned, nil)
		previewed = slices.Clone(planned) // WeighMoves changes them
		seeking.WeighMoves(v.ctx(), v.admin, &stakes, planned)
	}
	if !v.OK() {
		v.resetForm()
		return
	}
	form := url.Values{}
	for _, name := range []string{"group", "topic", "to", "time", "backOnly"} {
		form.Set(name, v.Field(name))
	}
	v.ask("ask reset", "groups", change{
		Question: phrase.Of("Seek %s in %s to %s?", r.Group, r.Topic, target), Button: phrase.Of("Seek"), Back: groupLink(r.Group),
		run: func(v *visit) (phrase.Phrase, error) {
			if err := v.admin.RequireAll(v.ctx(), reach); err != nil { // a broker may have left since the preview
				return phrase.Phrase{}, err
			}
			made, err := seeking.ConfirmReset(v.ctx(), v.admin, r, previewed, previewedAt)
			switch {
			case errors.Is(err, seeking.ErrOutdated):
				err = outdatedPreview()
			case errors.Is(err, seeking.ErrOvertaken):
				err = refusef(http.StatusConflict, "The group has got newer messages since the preview, so nothing was changed. Stop its consumers and preview the change again, or seek on the command line.")
			}
			return resetDone(moveRows(made, err))
		},
	}, data{"Moves": moves, "Effect": effectOf(moves), "ToEnd": r.To.IsZero() && !r.BackOnly, "form": "reset?" + form.Encode(), "Warnings": warningsOf(stakes)})
}

// A moveRow is a move with the messages that the group gets again or skips.
type moveRow struct {
	seeking.Move
	Again   int64 `json:"again"`
	Skipped int64 `json:"skipped"`
}

// moveRowOf takes the end of the queue, since an offset beyond it stands for no messages.
func moveRowOf(m seeking.Move, end int64) moveRow {
	return moveRow{m, max(m.Again()-max(m.From-end, 0), 0), m.Skipped()}
}

func moveRows(moves []seeking.Move, err error) ([]moveRow, error) {
	return admin.Map(moves, func(m seeking.Move) moveRow { return moveRowOf(m, m.From) }), err
}

func resetDone(moves []moveRow, err error) (phrase.Phrase, error) {
	if len(moves) == 0 {
		return phrase.Phrase{}, err
	}
	return phrase.Of("The seek is made in %s. %s", phrase.Count(int64(len(moves)), "%s queue", "%s queues"), effectOf(moves)), err
}

func effectOf(moves []moveRow) phrase.Phrase {
	again, skipped := total(moves, func(m moveRow) int64 { return m.Again }), total(moves, func(m moveRow) int64 { return m.Skipped })
	return phrase.Of("The group gets %s again and skips %s.", countMessages(again), countMessages(skipped))
}
