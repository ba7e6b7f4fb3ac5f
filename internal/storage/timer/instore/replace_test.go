package instore

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// A failover or a power loss may end the log after any record of a correction.
func TestInterruptedCorrectionDeliversEachTimerOnce(t *testing.T) {
	const records = 1 + 3 + 3 // the correction, the replacements and the cancellations
	for name, then := range map[string]func(f *rig){
		"time passes": func(f *rig) { f.lead() },
		"it is repeated": func(f *rig) {
			f.lead()
			_, err := f.CorrectTimes(f.t.Context())
			f.must(err)
			f.pass(2 * time.Minute)
			f.wantPending("")
		},
		"all is overdue": func(f *rig) {
			f.stop()
			f.opts.Follower = false
			f.opts.Now = func() int64 { return f.now() + 9*day.Milliseconds() }
			f.open()
		},
	} {
		for kept := 1; kept <= records; kept++ {
			t.Run(fmt.Sprint(name, " after ", kept), func(t *testing.T) {
				run(t, func(r *rig) {
					f := r.follower()
					r.open()
					f.open()
					r.jump(day)
					r.send("past", 10*time.Second)
					twice := delayed("twice", time.Minute)
					r.put(twice)
					r.put(twice)
					r.jump(-day)
					r.pass(20 * time.Second)
					f.copyFrom(r)
					_, err := r.CorrectTimes(r.t.Context())
					r.must(err)
					for range kept {
						at, record, err := r.Replication().RecordAt(f.Replication().Received())
						r.must(err)
						r.must(f.Replication().Append(at, record))
					}
					then(f)
					r.pass(2 * time.Minute)
					r.jump(2 * day)
					for _, s := range []*rig{r, f} {
						want := "past twice twice"
						if s == f && kept == 3 && name != "it is repeated" {
							want = "past twice" // a cancellation also ends a producer's duplicate, which has the same unique key
						}
						if got := strings.Join(slices.Sorted(slices.Values(s.delivered())), " "); got != want {
							t.Errorf("delivered %q", got)
						}
					}
				})
			})
		}
	}
}
