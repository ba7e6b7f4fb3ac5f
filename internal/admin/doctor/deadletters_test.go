package doctor

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin/deadletters"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestDeadLettersThatWereResentAreNoFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		var isFixed atomic.Bool
		r.send(3, "a", 0)
		r.join("m", options{Handler: func(context.Context, message.Ext) client.Result {
			if isFixed.Load() {
				return client.Consumed()
			}
			return client.Retry(-1)
		}})
		r.awaitEnd("%DLQ%G", 3)
		isFixed.Store(true)
		var letters []deadletters.DeadLetter
		for d, err := range deadletters.List(t.Context(), r.Admin, "G", reading.Filter{}) {
			letters = append(letters, must(d, err)(r))
		}
		resend := func(letters []deadletters.DeadLetter) Report {
			for _, d := range letters {
				plan := must(deadletters.PlanResend(t.Context(), r.Admin, deadletters.DeadLetterChoice{Group: "G", IDs: []string{d.MsgID()}}, false))(r)
				must(0, plan.Run(t.Context(), r.Admin, func(deadletters.Planned) error { return nil }))(r)
			}
			time.Sleep(time.Minute)
			report := r.examine(nil)
			report.Findings = slices.DeleteFunc(report.Findings, func(f Finding) bool { return f.Cause != DeadLettersGrow })
			return report
		}
		r.expect(resend(letters[:2]), DeadLettersGrow, "New in the last 10 min: 1,")
		r.expectHealthy(resend(letters[2:]))
	})
}

// A resend to the group alone would be rejected.
func TestDeadLettersOfAnOrderedGroupAreResentToTheirTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.send(3, "a", 0)
		r.join("m", options{Handler: func(context.Context, message.Ext) client.Result { return client.Retry(-1) }})
		r.awaitEnd("%DLQ%G", 3)
		g := remoting.NewGroupConfig("G")
		g.ConsumeMessageOrderly = true
		r.check(r.UpdateGroup(r.Context(), r.a.Addr(), g))
		report := r.examine(nil)
		report.Findings = slices.DeleteFunc(report.Findings, func(f Finding) bool { return f.Cause != DeadLettersGrow })
		r.expect(report, DeadLettersGrow, "deadletter list G", "--to-topic", "not: deadletter resend", "not: "+string(ResendDeadLetters))
	})
}

func TestResendIsNoRetry(t *testing.T) {
	for _, n := range []int{12, 300} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			var isFixed atomic.Bool
			r.send(n, "a", 0)
			r.join("m", options{Handler: func(context.Context, message.Ext) client.Result {
				if isFixed.Load() {
					return client.Consumed()
				}
				return client.Retry(-1)
			}})
			r.awaitEnd("%DLQ%G", int64(n))
			isFixed.Store(true)
			plan := must(deadletters.PlanResend(t.Context(), r.Admin, deadletters.DeadLetterChoice{Group: "G"}, false))(r)
			r.check(plan.Run(t.Context(), r.Admin, func(deadletters.Planned) error { return nil }))
			r.awaitEnd("%RETRY%G", int64(n))
			time.Sleep(time.Minute)
			report := r.examine(nil)
			report.Findings = slices.DeleteFunc(report.Findings, func(f Finding) bool { return f.Cause != RetriesGrow })
			r.expectHealthy(report)
		})
	}
}
