package instore

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/tools/repair"
	"github.com/gantrymq/gantry/store"
)

func TestTimersSurviveRepairAndRebuild(t *testing.T) {
	for name, want := range map[string]string{"rebuild": "a b c d", "repair": "a b c d", "repair of damage": "a b d"} {
		t.Run(name, func(t *testing.T) {
			run(t, func(r *rig) {
				r.open()
				r.send("a", time.Second)
				r.send("b", time.Minute)
				_, last := r.Range()
				r.send("c", time.Minute)
				r.pass(3 * time.Second)
				r.stop()
				if name == "repair of damage" { // the queue offset of c is used again
					r.flip("commitlog/00000000000000000000", int64(last)+88)
				}
				r.must(r.fs.Rename("/s", "/old"))
				var err error
				if o := (store.Options{FS: r.fs, NoIndex: true}); name == "rebuild" {
					_, err = repair.Rebuild(r.t.Context(), repair.RebuildOptions{Dir: "/old", Out: "/s", Queues: true, Store: o})
				} else {
					_, err = repair.Repair(r.t.Context(), repair.Options{Dir: "/old", Out: "/s", Store: o})
				}
				r.must(err)

				r.opts.NoDelivery = true
				r.open()
				r.send("d", time.Minute)
				r.stop()
				r.opts.NoDelivery = false
				r.open()
				r.jump(time.Hour)
				r.want(want)
			})
		})
	}
}
