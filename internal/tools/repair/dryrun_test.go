package repair_test

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/tools/repair"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// The writer appends before each read of the log, so no try finds the log at rest.
func TestPredictBesideSteadyWriter(t *testing.T) {
	const logFile = "/s/commitlog/00000000000000000000"
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		o := store.Options{FS: disk, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 20000, IndexSlots: 500, IndexEntries: 2000}
		writer, err := store.Open(t.Context(), "/s", &o)
		must(t, err)
		defer writer.Close()
		put := func() message.PhysicalOffset {
			res, err := writer.Put(t.Context(), &message.Message{Topic: "Orders", Body: []byte("x")})
			if err != nil {
				t.Error(err)
			}
			return res.PhysicalOffset
		}
		put()
		second := put()
		synctest.Wait()

		busy := faultfs.New(disk)
		busy.Inject(faultfs.Rule{Ops: faultfs.OpRead | faultfs.OpMapRead, Name: logFile, Hook: func(faultfs.Call) { put(); put() }})
		o.FS, o.Live = busy, true
		p, err := repair.Predict(t.Context(), "/s", o)
		must(t, errors.Join(err, p.Refused))
		if p.Recovery.EndOffset <= second || p.Recovery.Truncated > 0 {
			t.Errorf("a valid log would end at %d and lose %d bytes", p.Recovery.EndOffset, p.Recovery.Truncated)
		}

		f, err := disk.Open(logFile, vfs.ReadWrite)
		must(t, err)
		_, err = f.WriteAt([]byte("no record"), int64(second))
		must(t, errors.Join(err, f.Close()))
		if p, err = repair.Predict(t.Context(), "/s", o); err != nil || !errors.Is(p.Refused, store.ErrCorrupt) {
			t.Errorf("with real damage: %+v, %v; want a refusal", p, err)
		}
	})
}
