package console

import (
	"net/url"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
)

func (v *visit) askResend() {
	group, toTopic := v.required("group"), v.Field("target") == "topic"
	ranges := v.chosenDeadLetters(group)
	count := contentsOf(ranges).Messages
	if v.OK() && count == 0 {
		v.fail(invalidf("No dead letter is selected. Go back and tick at least one."))
	}
	if !v.OK() {
		return
	}
	letters := phrase.Count(count, "%s dead letter", "%s dead letters")
	v.ask("ask resend", "dead-letters", change{
		Question: phrase.Of("Send %s of %s again?", letters, group), Button: phrase.Of("Send again"),
		long: true, Back: "dead-letters?group=" + url.QueryEscape(group),
		run: func(v *visit) (phrase.Phrase, error) {
			sent, err := v.resend(v.admin.Resender(group, toTopic), ranges)
			return phrase.Of("%d of %s sent again.", sent, letters), err
		},
	}, data{"ToTopic": toTopic})
}

// chosenDeadLetters returns the form's choice as ranges of queues. "All" means those
// that exist now, so a message that dies again is not sent once more.
func (v *visit) chosenDeadLetters(group string) (ranges []admin.Queue) {
	if v.Field("all") != "" {
		return v.allDeadLetters(group)
	}
	for _, id := range slices.Compact(slices.Sorted(slices.Values(v.r.PostForm["id"]))) {
		d, err := v.admin.DeadLetter(v.ctx(), group, id)
		if v.fail(err); !v.OK() {
			return nil
		}
		ranges = append(ranges, admin.Queue{QueueRef: d.Queue, MinOffset: int64(d.QueueOffset), MaxOffset: int64(d.QueueOffset) + 1})
	}
	return ranges
}

// resend sends the dead letters in ranges again, up to the first error.
func (v *visit) resend(r *admin.Resender, ranges []admin.Queue) (sent int, err error) {
	for _, q := range ranges {
		for m, err := range v.admin.Read(v.ctx(), q, admin.Filter{}) {
			if err != nil {
				return sent, err
			}
			v.keepWriting()
			if _, err := r.Resend(v.ctx(), admin.DeadLetter{Ext: m, Queue: q.QueueRef}); err != nil {
				return sent, phrase.Errorf("stopped at offset %d on %s: %w", m.QueueOffset, q.BrokerName, err)
			}
			sent++
		}
	}
	return sent, nil
}
