package console

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/seeking"
)

// queueName is how a form names a queue of its topic.
func queueName(q admin.QueueRef) string { return fmt.Sprintf("%s/%d", q.BrokerName, q.QueueID) }

// A queueReset moves a group in single queues of a topic.
type queueReset struct {
	seeking.Reset
	queues []string
	target func(admin.Queue) int64
	// check rejects a move that no longer fits, since a finding may be minutes old. It may be nil.
	check func(seeking.Move) error
}

func (v *visit) queueReset() queueReset {
	r := queueReset{Reset: seeking.Reset{Group: v.required("group"), Topic: v.required("topic")}}
	if v.required("queue"); v.OK() {
		v.fail(v.user.check(resetRequest(r.Group, r.Topic)))
	}
	r.queues = slices.Compact(slices.Sorted(slices.Values(v.r.Form["queue"])))
	return r
}

// run returns the moves, and makes them unless it is a preview. It looks the queues up each time,
// because a master may change before the confirmation.
func (r queueReset) run(v *visit, preview bool) (moves []moveRow, err error) {
	all, listErr := v.admin.Queues(v.ctx(), r.Topic)
	for _, name := range r.queues {
		i := slices.IndexFunc(all, func(q admin.Queue) bool { return queueName(q.QueueRef) == name })
		if i < 0 {
			return moves, cmp.Or(listErr, admin.NotFoundf("%s has no queue %s", r.Topic, name))
		}
		q := all[i]
		m, err := seeking.ResetQueue(v.ctx(), v.admin, r.Reset, q, r.target(q), true)
		if err == nil && r.check != nil {
			err = r.check(m)
		}
		if err == nil && !preview {
			m, err = seeking.ResetQueue(v.ctx(), v.admin, r.Reset, q, r.target(q), false)
		}
		if err != nil {
			return moves, err
		}
		moves = append(moves, moveRowOf(m, q.MaxOffset))
	}
	return moves, nil
}

// preview returns the moves, or fails the visit.
func (r queueReset) preview(v *visit) (moves []moveRow, ok bool) {
	if !v.OK() {
		return nil, false
	}
	moves, err := r.run(v, true)
	return moves, v.needAll(err)
}

// ask shows the moves. skipped is the address of the message that they skip, or "".
func (r queueReset) ask(v *visit, c change, moves []moveRow, skipped string) {
	c.Back = groupLink(r.Group)
	c.run = func(v *visit) (phrase.Phrase, error) { return resetDone(r.run(v, false)) }
	v.ask("ask reset", "groups", c, data{"Moves": moves, "Effect": effectOf(moves), "skipped": skipped})
}

// askRestartQueues moves a group to the first message of some queues.
func (v *visit) askRestartQueues() {
	r := v.queueReset()
	r.target = func(q admin.Queue) int64 { return q.MinOffset }
	if moves, ok := r.preview(v); ok {
		r.ask(v, change{Question: phrase.Of("Seek %s in %s to %s?", r.Group, r.Topic, phrase.Of("the oldest message")), Button: phrase.Of("Seek")}, moves, "")
	}
}

// askSkip moves a group past one message. It never moves the group back, and never skips more than
// the preview has said.
func (v *visit) askSkip() {
	r := v.queueReset()
	v.required("offset")
	offset, previewed := v.number("offset", math.MaxInt64-1), int64(0)
	r.queues = r.queues[:min(len(r.queues), 1)]
	r.target = func(admin.Queue) int64 { return offset + 1 }
	r.check = func(m seeking.Move) error {
		if m.From > offset || m.From < previewed {
			return refusef(http.StatusConflict, "The group has moved to offset %d meanwhile. Nothing was skipped.", m.From)
		}
		return nil
	}
	if moves, ok := r.preview(v); ok {
		previewed = moves[0].From
		question := phrase.Of("Let %s skip offset %d of queue %s in %s?", r.Group, offset, r.queues[0], r.Topic)
		r.ask(v, change{Question: question, Button: phrase.Of("Skip"), Destroys: true}, moves, messageLink(moves[0].QueueRef, offset))
	}
}
