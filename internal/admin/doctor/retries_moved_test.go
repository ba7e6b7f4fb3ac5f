package doctor

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
)

func TestMovedRetryCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "messageDelayLevel=20s 20s 20s")
		r.send(12, "a", 0)
		puller := r.join("m", options{Handler: func(context.Context, message.Ext) client.Result { return client.Retry(1) }})
		r.awaitState("m", 0, 12, 0)
		r.check(puller.Close())

		// The group pops from now on, so the broker moves the retries when they are due.
		popper, popped := r.joinGRPC("host@1@0@a", "G", "*"), 0
		for began := time.Now(); popped < 12; popped += popper.receive(32, true) {
			if time.Since(began) > 5*time.Minute {
				t.Fatalf("%d retries were moved", popped)
			}
			time.Sleep(time.Second)
		}
		time.Sleep(90 * time.Second) // the rate of the group would make the retries look few
		r.ahead, r.opts.Patience = 0, time.Hour
		report := r.examine(nil)
		report.Findings = slices.DeleteFunc(report.Findings, func(f Finding) bool { return f.Cause != RetriesGrow })
		r.expect(report, RetriesGrow, "it got 12 retries")
	})
}
