package repair

import (
	"bytes"
	"encoding/binary"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// FuzzLogWalk: whatever a log file holds, walking it ends, and what is left of it
// behind the repair is a chain of valid records.
func FuzzLogWalk(f *testing.F) {
	const fileSize = 8192
	rec := func(at int64, body string) []byte {
		enc := message.Encoder{}
		r, err := enc.Append(nil, &message.Message{Topic: "Topic", Body: []byte(body)})
		if err != nil {
			f.Fatal(err)
		}
		message.Patch(r, 0, message.PhysicalOffset(at), 1_700_000_000_000)
		return r
	}
	var sound []byte
	for len(sound) < 3000 {
		sound = append(sound, rec(int64(len(sound)), strings.Repeat("b", len(sound)%300))...)
	}
	f.Add(sound, uint16(0), uint16(0))
	f.Add(sound, uint16(100), uint16(90))
	f.Add(sound, uint16(1000), uint16(1))
	f.Add(append(bytes.Clone(sound), message.AppendBlank(nil, int32(fileSize-len(sound)))...), uint16(2500), uint16(300))
	inner := rec(300, string(rec(300+88, "inside")))
	f.Add(append(append(bytes.Clone(sound[:0]), make([]byte, 300)...), inner...), uint16(300), uint16(4))
	f.Fuzz(func(t *testing.T, data []byte, at, n uint16) {
		p := make([]byte, fileSize)
		copy(p, data)
		for i := int(at); i < min(int(at)+int(n), fileSize); i++ {
			p[i] ^= 0x5A
		}
		got := make(buffer, fileSize)
		var r logFile
		if err := r.walk(t.Context(), &logwalk.File{Src: bytes.NewReader(p), Size: fileSize}, got, fileSize, func(int64) {}); err != nil {
			t.Fatal(err)
		}
		last := int64(0)
		for _, d := range r.ranges {
			if d.From < last || d.To-d.From < minFiller || d.To > r.end {
				t.Fatalf("range %+v behind %d, end %d", d, last, r.end)
			}
			last = d.To
			if err := writeFillers(got, 0, d.From, d.To, d.time, fillerTopic); err != nil {
				t.Fatal(err)
			}
		}
		records := int64(0)
		for off := int64(0); off < r.end; {
			if magic := binary.BigEndian.Uint32(got[off+4:]); magic == message.MagicBlank {
				if r.end != fileSize || int64(message.Size(got[off:])) != fileSize-off {
					t.Fatalf("blank at %d", off)
				}
				break
			}
			size := int64(message.Size(got[off:]))
			if size < minFiller-1 || off+size > r.end {
				t.Fatalf("record of %d bytes at %d, end %d", size, off, r.end)
			}
			v, err := message.Check(got[off:off+size], message.PhysicalOffset(off), message.CheckOptions{BodyCRC: true, Strict: true})
			if err != nil {
				t.Fatalf("at %d: %v", off, err)
			}
			if !isFiller(&v) {
				records++
			}
			off += size
		}
		if records > r.records {
			t.Fatalf("%d records, the walk found %d", records, r.records)
		}
	})
}

// TestChecksumAdded: a record whose body CRC is 0 is kept and gets its CRC, also
// under a property CRC. Bodies whose CRC really is 0 are not counted.
func TestChecksumAdded(t *testing.T) {
	for _, name := range []string{"5.4.0-lmq", "5.4.0-propcrc"} {
		d := loadBase(t, name).damager(t)
		r, _ := d.pick(func(m *golden.Message) bool { return m.Topic == "TopicTest" && m.BodyLength > 0 })
		want := d.content(d.path(r.file))
		d.set32(r.file, r.off+posBodyCRC, 0)
		sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Store: d.options()})
		if err != nil || !sum.Kept() || sum.ChecksumsAdded != 1 || !bytes.Equal(d.content("/n/"+r.file), want) {
			t.Errorf("%s: %+v, %v", name, sum, err)
		}
	}
}

// TestFileBehindTheEnd: a file that the log does not lead into is left out only
// when all its records are older than those before it.
func TestFileBehindTheEnd(t *testing.T) {
	const fileSize = 4096
	for _, tt := range []struct {
		name     string
		times    []int64
		messages int64
	}{
		{"left over", []int64{10, 11, 12, 13}, 3},
		{"newer", []int64{30, 31, 32, 33}, 7},
		{"the clock was set back and caught up", []int64{10, 11, 12, 33}, 7},
	} {
		fsys := memfs.New()
		for i, times := range [][]int64{{20, 21, 22}, tt.times} {
			p := make([]byte, 0, fileSize)
			for k, time := range times {
				rec, err := new(message.Encoder).Append(nil, &message.Message{Topic: "T", QueueID: int32(i), Body: []byte("x")})
				if err != nil {
					t.Fatal(err)
				}
				message.Patch(rec, message.QueueOffset(k), message.PhysicalOffset(i*fileSize+len(p)), now2024()+time)
				p = append(p, rec...)
			}
			writeLogFile(t, fsys, int64(i*fileSize), p[:fileSize])
		}
		sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Store: store.Options{FS: fsys, Now: now2024}})
		if err != nil || sum.Messages != tt.messages {
			t.Errorf("%s: %+v, %v, want %d messages", tt.name, sum, err, tt.messages)
		}
	}
}

// TestDamagedTimeBeforeDamage: one store time that is a little too late does not
// make the records behind corruption stale, in its own file or in the next.
func TestDamagedTimeBeforeDamage(t *testing.T) {
	const fileSize, perFile = 4096, 5
	for _, zeroed := range []int{2, perFile - 1} {
		fsys := memfs.New()
		for file := range 2 {
			p := make([]byte, 0, fileSize)
			for i := file * perFile; i < (file+1)*perFile; i++ {
				rec, err := new(message.Encoder).Append(nil, &message.Message{Topic: "T", Body: []byte("x")})
				if err != nil {
					t.Fatal(err)
				}
				time := now2024() + int64(i)
				if i == zeroed-1 {
					time += 1 << 15
				}
				message.Patch(rec, message.QueueOffset(i), message.PhysicalOffset(file*fileSize+len(p)), time)
				if i == zeroed {
					clear(rec)
				}
				p = append(p, rec...)
			}
			writeLogFile(t, fsys, int64(file*fileSize), p[:fileSize])
		}
		sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Store: store.Options{FS: fsys, Now: now2024}})
		if err != nil || sum.Messages != 2*perFile-1 {
			t.Errorf("record %d zeroed: %+v, %v, want all other messages", zeroed, sum, err)
		}
	}
}
