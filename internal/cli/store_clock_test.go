package cli

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// correctedStore makes a store with 3 messages from a clock that was ahead, a correction and 3 later
// messages. It returns the position of the correction.
func (b *bench) correctedStore(dir string) (correction message.PhysicalOffset) {
	var clock atomic.Int64
	ctx := b.t.Context()
	o := store.Options{FS: b.fs, Now: clock.Load, CommitLogFileSize: 4096, ConsumeQueueFileSize: 400, IndexSlots: 16, IndexEntries: 256}
	clock.Store(b.now.Add(30 * 24 * time.Hour).UnixMilli())
	err := outdir.WithStore(ctx, dir, o, func(s *store.Store) (err error) {
		for i := 0; i < 6 && err == nil; i++ {
			if i == 3 {
				clock.Store(b.now.UnixMilli())
				_, correction = s.Range()
				if _, err := s.CorrectTimes(ctx); err != nil {
					return err
				}
			}
			_, err = s.Put(ctx, &message.Message{Topic: "Orders", Body: []byte("order"), Properties: message.NewProperties("KEYS", "k")})
		}
		return err
	})
	if err != nil {
		b.t.Fatal(err)
	}
	return correction
}

func TestToolsOnAStoreWithCorrectedTimes(t *testing.T) {
	t.Parallel()
	b := newBench(t)
	correction := b.correctedStore("/data")
	says := func(code int, want string, args ...string) {
		t.Helper()
		if got := b.run(append([]string{"store"}, args...)...); got.code != code || !strings.Contains(got.stdout+got.stderr, want) {
			t.Errorf("%s does not say %q: %+v", args, want, got)
		}
	}
	says(exitOK, "7 messages", "verify", "/data")
	lines, _ := b.export("/data")
	b.mustIn(exitOK, lines, append([]string{"store", "import", "/imported"}, smallSizes...)...)
	says(exitOK, "6 messages", "verify", "/imported")

	// After a corrupt correction, the earlier times of the messages that follow do not make them leftovers.
	f, err := b.fs.Open("/data/commitlog/00000000000000000000", vfs.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt([]byte("rot"), int64(correction)+4); err != nil {
		t.Fatal(err)
	}
	says(exitFound, "6 messages", "verify", "/data")
	if _, all := b.export("/data"); len(all) != 6 {
		t.Errorf("%d messages are exported", len(all))
	}
	says(exitFound, "", "repair", "/data", "--out", "/repaired")
	says(exitOK, "", "verify", "/repaired")
	if _, all := b.export("/repaired", "--topic", "Orders"); len(all) != 6 {
		t.Errorf("%d messages are left after the repair", len(all))
	}
}
