package console

import (
	"fmt"
	"net/url"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
)

func (v *visit) resetForm() { v.render("reset", "Groups", "Reset offsets", data{}) }

func (v *visit) askReset() {
	r := admin.Reset{Group: v.required("group"), Topic: v.required("topic")}
	var target string
	switch v.Field("to") {
	case "oldest":
		r.To, target = time.UnixMilli(0), "the oldest message"
	case "end":
		target = "the end"
	case "time":
		v.required("time")
		r.To = v.time("time")
		target = r.To.Format(time.DateTime + " MST")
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
	v.ask("ask reset", "Groups", change{
		Question: fmt.Sprintf("Reset %s in %s to %s?", r.Group, r.Topic, target), Button: "Reset offsets", Back: "group?name=" + url.QueryEscape(r.Group),
		run: func(v *visit) (string, error) {
			moves, err := v.admin.ResetOffsets(v.ctx(), r)
			return fmt.Sprintf("%s reset. %s", counted(int64(len(moves)), "queue"), effectOf(moves)), err
		},
	}, data{"Moves": moves, "Effect": effectOf(moves), "ToEnd": r.To.IsZero()})
}

func effectOf(moves []admin.Move) string {
	again := total(moves, func(m admin.Move) int64 { return max(m.From-m.To, 0) })
	skipped := total(moves, func(m admin.Move) int64 { return max(m.To-m.From, 0) })
	return fmt.Sprintf("The group gets %s again and skips %s.", counted(again, "message"), counted(skipped, "message"))
}
