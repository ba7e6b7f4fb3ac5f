package dispatch

import (
	"testing"
	"unsafe"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/message"
)

// takeNotes does what FindTail does, for pieces that are given by the numbers of their records.
func (r *rig) takeNotes(limit int64, pieces ...[2]int) *Notes {
	var opts commitlog.ScanOptions
	n := NewNotes(r.env, true, limit, &opts)
	for _, p := range pieces {
		notes := opts.NewNotes()
		_, err := r.env.Log.Scan(r.t.Context(), r.put[p[0]], r.put[p[1]-1]+message.PhysicalOffset(len(r.record)), opts, func(v *message.View) error {
			notes.Add(v)
			return nil
		})
		must(r.t, err)
		opts.Checked(commitlog.Piece{Notes: notes})
	}
	return n
}

func TestReplayTakesEachRecordOnce(t *testing.T) {
	const records, dispatched = 2000, 100
	for name, tc := range map[string]struct {
		limit  int64
		pieces [][2]int
		noted  int
	}{
		"all noted":          {1 << 20, [][2]int{{0, 50}, {50, 700}, {700, records}}, records},
		"gaps between notes": {1 << 20, [][2]int{{300, 301}, {400, 900}, {1000, records - 1}}, 1500},
		"no memory":          {0, [][2]int{{0, records}}, 0},
		"little memory":      {1, [][2]int{{0, 1000}, {1000, records}}, 8<<10/int(unsafe.Sizeof(note{})) + 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, 16<<10)
			r.append(dispatched)
			must(t, r.Drain(t.Context()))
			r.append(records - dispatched)
			notes, noted := r.takeNotes(tc.limit, tc.pieces...), 0
			for _, p := range notes.pieces {
				noted += len(p.records)
			}
			from, end, told := r.put[dispatched], r.env.Log.End(), int64(0)
			at, n, err := Replay(t.Context(), r.env, from, end, ReplayOptions{Notes: notes, Progress: func(done, total int64) {
				if done < told || total != int64(end-from) {
					t.Errorf("progress %d of %d after %d", done, total, told)
				}
				told = done
			}})
			must(t, err)
			if noted != tc.noted || n != records-dispatched || at.Last != r.put[records-1] || told != int64(end-from) {
				t.Errorf("%d notes, %d records up to %+v, progress %d", noted, n, at, told)
			}
			r.wantUnits(records)
		})
	}
}

// A short piece after a long one gets the capacity of the long one.
func TestUnusedCapacityOfNotesCounts(t *testing.T) {
	r := newRig(t, 16<<10)
	r.append(2000)
	var pieces [][2]int
	for from := 0; from < 2000; from += 500 {
		pieces = append(pieces, [2]int{from, from + 499}, [2]int{from + 499, from + 500})
	}
	limit, held := sizeOfNotes(1100, 0), int64(0)
	for _, p := range r.takeNotes(limit, pieces...).pieces {
		held += sizeOfNotes(int64(cap(p.records)), int64(cap(p.hashes)))
	}
	if held < limit/2 || held > limit+limit/4 {
		t.Errorf("the notes hold %d bytes, and may take %d", held, limit)
	}
}
