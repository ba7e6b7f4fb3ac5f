package indexfile

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
)

// damages are ways to corrupt a file of 20 messages.
var damages = []struct {
	name   string
	atOpen bool // visible without reading all entries
	fn     func(t *testing.T, f vfs.File, g Geometry)
}{
	{"length 0", true, func(t *testing.T, f vfs.File, g Geometry) { truncate(t, f, 0) }},
	{"length 39", true, func(t *testing.T, f vfs.File, g Geometry) { truncate(t, f, 39) }},
	{"header only", true, func(t *testing.T, f vfs.File, g Geometry) { truncate(t, f, 40) }},
	{"slots cut", true, func(t *testing.T, f vfs.File, g Geometry) { truncate(t, f, g.SlotPos(g.Slots/2)) }},
	{"entries cut", true, func(t *testing.T, f vfs.File, g Geometry) { truncate(t, f, g.EntryPos(10)+7) }},
	{"half", true, func(t *testing.T, f vfs.File, g Geometry) { truncate(t, f, g.Size()/2) }},
	{"count huge", true, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, PosCount, 0x7fffffff) }},
	{"count -1", true, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, PosCount, -1) }},
	{"count 0", true, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, PosCount, 0) }},
	{"count too low", true, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, PosCount, 5) }},
	{"count too high", true, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, PosCount, 50) }},
	{"header zero", true, func(t *testing.T, f vfs.File, g Geometry) { fill(t, f, 0, headerSize, 0) }},
	{"header ones", true, func(t *testing.T, f vfs.File, g Geometry) { fill(t, f, 0, headerSize, 0xff) }},
	{"begin time", true, func(t *testing.T, f vfs.File, g Geometry) { fill(t, f, PosBeginTime, 8, 0xff) }},
	{"begin position", true, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, PosBeginPhy+4, 77) }},
	{"first slot", true, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, g.SlotPos(0), 0x7fffffff) }},
	{"negative slot", true, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, g.SlotPos(3), -5) }},
	{"slots ones", true, func(t *testing.T, f vfs.File, g Geometry) { fill(t, f, g.SlotPos(0), 4*int64(g.Slots), 0xff) }},
	{"entry 5 previous 5", false, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, g.EntryPos(5)+PosPrev, 5) }},
	{"entry 5 previous 1999", false, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, g.EntryPos(5)+PosPrev, 1999) }},
	{"entry 5 previous -1", false, func(t *testing.T, f vfs.File, g Geometry) { poke(t, f, g.EntryPos(5)+PosPrev, -1) }},
	{"everything ones", true, func(t *testing.T, f vfs.File, g Geometry) { fill(t, f, 0, g.Size(), 0xff) }},
	{"everything zero", true, func(t *testing.T, f vfs.File, g Geometry) { fill(t, f, 0, g.Size(), 0) }},
}

// The newest file cut or garbled. Whatever is known of the
// store, Open succeeds, all keys are found after the replay that it asks for, and
// a warning names the file.
//
// Upstream faults Q7, Q8.
func TestOpenDamagedFile(t *testing.T) {
	for i, where := range []struct {
		name   string
		geo    Geometry
		victim int
	}{
		{"only", Geometry{500, 2000}, 0}, {"newest", Geometry{5, 12}, 3}, {"middle", Geometry{5, 12}, 1}, {"oldest", Geometry{5, 12}, 0},
	} {
		for j, d := range damages {
			if !tier.RunsSlow() && j%4 != i { // each corruption in one of the four places
				continue
			}
			for _, clean := range []bool{true, false} {
				for _, trusted := range []bool{true, false} {
					name := fmt.Sprintf("%s/%s/clean=%v/trusted=%v", where.name, d.name, clean, trusted)
					t.Run(name, func(t *testing.T) {
						testDamage(t, where.geo, where.victim, clean, trusted, d.atOpen, d.fn)
					})
				}
			}
		}
	}
}

func testDamage(t *testing.T, geo Geometry, victim int, clean, trusted, atOpen bool, damage func(*testing.T, vfs.File, Geometry)) {
	e := newEnv(newMem(), geo.Slots, geo.Entries)
	x, _, _ := e.open(t, everything(true))
	ps := sequence(0, 20)
	mustPut(t, x, ps...)
	st := mustSync(t, x)
	files := x.Files()
	if err := x.Close(); err != nil {
		t.Fatal(err)
	}
	path := files[victim].Path
	intact := readFile(t, e.fs, path)
	change(t, e.fs, path, func(f vfs.File) { damage(t, f, geo) })
	changed := string(readFile(t, e.fs, path)) != string(intact)

	state := OpenState{Clean: clean, LogEnd: 2000}
	if trusted {
		state.Trusted = &st
	}
	x, from, rep := e.open(t, state)
	if from > 1900 {
		t.Errorf("replay from %d, the last message is at 1900", from)
	}
	if !slices.ContainsFunc(ps, func(p put) bool { return p.phy == from }) {
		t.Errorf("replay from %d, where no message begins", from)
	}
	for _, p := range ps {
		if p.phy >= from {
			mustPut(t, x, p)
		}
	}
	verify(t, x, ps)
	told := len(e.damage) > 0
	for _, r := range rep.Repairs {
		told = told || r.File == path
	}
	// Bringing the newest file back to the last sync needs no warning.
	routine := trusted && !clean && victim == len(files)-1
	if changed && !told && !(routine && atOpen) {
		t.Errorf("no warning names %s: %+v, %v", path, rep.Repairs, e.damage)
	}

	more := sequence(2000, 20)
	mustPut(t, x, more...)
	verify(t, x, append(ps, more...))
	x, _, _ = e.reopen(t, x)
	verify(t, x, append(ps, more...))
}
