package ops

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/undo"
)

// withoutRecord makes a change that leaves undo.json as it finds it. Directories of release 0.2.0 have such changes.
func (r *archiveRig) withoutRecord(change func(*archiveRig)) {
	records, _ := r.Undo().Records()
	change(r)
	r.want(r.Undo().Take(records), nil)
	r.restart()
}

func purgeAll(r *archiveRig)   { r.purgeT(archived.Purge{}) }
func eraseAll(r *archiveRig)   { r.purgeT(archived.Purge{Erase: true}) }
func eraseTopic(r *archiveRig) { r.want(r.EraseTopic(r.t.Context(), "T"), nil) }

// wantErasedBefore makes a restore, which may reject, and wants the numbers from first to end.
func (r *archiveRig) wantErasedBefore(first, end int) {
	r.t.Helper()
	_, err := r.RestoreTopic(r.t.Context(), undo.Request{Topic: "T"})
	if from, to := r.QueueRange("T", 0); int(from) != first || int(to) != end {
		r.t.Errorf("the queue has %d to %d, want %d to %d; the restore has returned %v", from, to, first, end, err)
	}
}

var laterSlips = map[string]func(*archiveRig){"nothing": func(*archiveRig) {}, "a purge": purgeAll, "a deletion": (*archiveRig).deleteT}

func TestErasureWithoutARecordIsFinal(t *testing.T) {
	for name, c := range map[string]struct{ before, erase func(*archiveRig) }{
		"after a purge of nothing":                      {func(r *archiveRig) { r.purgeT(archived.Purge{Before: 1}) }, eraseAll},
		"after a restored purge":                        {func(r *archiveRig) { purgeAll(r); r.restoreT("0-5") }, eraseAll},
		"after a restored deletion":                     {func(r *archiveRig) { r.deleteT(); r.restoreT("0-5") }, eraseAll},
		"a deletion, at the position of a restored one": {func(r *archiveRig) { r.deleteT(); r.restoreT("0-5") }, eraseTopic},
	} {
		for then, slip := range laterSlips {
			t.Run(name+", then "+then, func(t *testing.T) {
				for _, attributes := range []string{noArchive, forAYear} {
					withArchive(t, attributes, func(r *archiveRig) {
						r.pass(5 * time.Second)
						r.produce(0, 5)
						c.before(r)
						r.withoutRecord(c.erase)
						r.produce(5, 7)
						slip(r)
						r.wantErasedBefore(5, 7)
						r.wantErasedBefore(5, 7)
					})
				}
			})
		}
	}
}

func TestArchiveTellsNothingOfAnErasureBeforeItBegan(t *testing.T) {
	for then, slip := range laterSlips {
		t.Run("then "+then, func(t *testing.T) {
			withArchive(t, noArchive, func(r *archiveRig) {
				r.produce(0, 5)
				r.withoutRecord(eraseAll)
				r.createTopic("T", 1, changing(forAYear))
				r.pass(5 * time.Second)
				r.produce(5, 7)
				slip(r)
				r.wantErasedBefore(5, 7)
				r.wantErasedBefore(5, 7)
			})
		})
	}
}
