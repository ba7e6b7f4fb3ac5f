package inspect

import (
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/message"
)

// The wrong unit is the first of a job, so the log is read from the end of the
// previous job's last record.
func TestWrongUnitIsNotDamageOfTheLog(t *testing.T) {
	b := newBuilder(t, 4<<20)
	var units []byte
	var want []int64
	for i := range pointersAtOnce + 2 {
		b.put("Other", "", "", strings.Repeat("x", 60<<10))
		at := b.put("T", "", "", "text")
		u := consumequeue.Unit{Physical: message.PhysicalOffset(at), Size: message.Size(b.log[at:])}
		if i == pointersAtOnce {
			u.Size++
		}
		units, want = consumequeue.AppendUnit(units, u), append(want, at)
	}
	b.write("consumequeue/T/0/"+mappedfile.FileName(0), units, 2000)
	s, o := b.open(), ScanOptions{Filter: Filter{Topic: "T"}}
	if _, by, _ := s.plan(t.Context(), &o, s.Top()); by != "queues" {
		t.Fatalf("the scan goes by %s", by)
	}
	if got := scanAll(t, s, o); got.By != "log" || !slices.Equal(got.phys, want) || got.Damaged > 0 {
		t.Errorf("%+v, damage %v", got.ScanResult, got.damage)
	}
}
