package repair_test

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/check"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/inspect"
	"github.com/gantrymq/gantry/internal/tools/repair"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Offsets in a record.
const atMagic, atCRC, atPosition, atPort, atTime, atBodyLen, atBody = 4, 8, 28, 52, 56, 84, 88

const startTime = 1_700_000_000_000

// testLog is a log in memory.
type testLog struct {
	fileSize int64
	data     []byte
	records  []base.Range[int64]
	missing  int64 // start of a file that is left out, if not 0
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newLog(t *testing.T, fileSize int64, files int64, bodies ...int) *testLog {
	return encodeLog(t, message.Encoder{MaxMessageSize: int(fileSize)}, fileSize, files, bodies...)
}

func encodeLog(t *testing.T, enc message.Encoder, fileSize int64, files int64, bodies ...int) *testLog {
	l := &testLog{fileSize: fileSize, data: make([]byte, files*fileSize)}
	pos := int64(0)
	for i, n := range bodies {
		rec, err := enc.Append(nil, &message.Message{Topic: "T", Body: bytes.Repeat([]byte("x"), n), Properties: message.NewProperties("KEYS", "k", "TAGS", "a")})
		must(t, err)
		size := int64(len(rec))
		if rest := fileSize - pos%fileSize; size+message.BlankSize > rest {
			copy(l.data[pos:], message.AppendBlank(nil, int32(rest)))
			pos += rest
		}
		enc.Patch(rec, message.QueueOffset(i), message.PhysicalOffset(pos), startTime+int64(i))
		copy(l.data[pos:], rec)
		l.records = append(l.records, base.Range[int64]{From: pos, To: pos + size})
		pos += size
	}
	return l
}

// smallLog has 25 records of 400 bytes, ten in each file.
func smallLog(t *testing.T) *testLog { return newLog(t, 4096, 3, slices.Repeat([]int{294}, 25)...) }

func (l *testLog) record(i int) []byte { return l.data[l.records[i].From:l.records[i].To] }

// store writes the log to /s of a new file system.
func (l *testLog) store(t *testing.T) store.Options {
	fsys := memfs.New()
	must(t, fsys.MkdirAll("/s/commitlog"))
	for start := int64(0); start < int64(len(l.data)); start += l.fileSize {
		if start == l.missing && start > 0 {
			continue
		}
		f, err := fsys.Create(logwalk.Segment{Start: start}.Path("/s/commitlog"))
		must(t, err)
		_, err = f.WriteAt(l.data[start:min(start+l.fileSize, int64(len(l.data)))], 0)
		must(t, errors.Join(err, f.Close()))
	}
	return store.Options{FS: fsys, CommitLogFileSize: l.fileSize, ConsumeQueueFileSize: 2000, IndexSlots: 16, IndexEntries: 200}
}

// verdict is what a reader says about a log.
type verdict struct {
	Records, End int64
	Damaged      bool // valid records follow corruption
}

// refused is the verdict of a reader that does not go past corruption.
var refused = verdict{Damaged: true}

var readers = []struct {
	name string
	read func(t *testing.T, o store.Options) verdict
}{
	{"inspect", func(t *testing.T, o store.Options) verdict {
		s, err := inspect.Open(inspect.Options{FS: o.FS, Dir: "/s"})
		must(t, err)
		res, err := s.Scan(t.Context(), inspect.ScanOptions{
			Format: func(dst []byte, v *message.View) ([]byte, error) { return append(dst, v.Body()[0]), nil },
			Take:   func(inspect.Found) error { return nil },
		})
		must(t, err)
		return verdict{res.Messages, res.End, res.Damaged > 0}
	}},
	{"check", func(t *testing.T, o store.Options) verdict {
		var errorsAt []int64
		sum, err := check.Run(t.Context(), check.Options{FS: o.FS, Dir: "/s"}, func(f check.Finding) {
			var start int64
			if _, err := fmt.Sscanf(f.File, "commitlog/%d", &start); err == nil && (f.Rule == "log.gap" ||
				f.Severity == check.Error && f.Rule != "log.length" && f.Rule != "log.time") {
				errorsAt = append(errorsAt, start+f.Offset)
			}
		})
		must(t, err)
		end := int64(sum.LogEnd)
		return verdict{sum.Messages, end, slices.Min(append(errorsAt, end)) < end}
	}},
	{"commitlog.FindTail", func(t *testing.T, o store.Options) verdict {
		_, v := findTail(t, o)
		return v
	}},
	{"commitlog.NextRecord", func(t *testing.T, o store.Options) (v verdict) {
		log, tail := findTail(t, o)
		for pos, limit := log.Min(), message.PhysicalOffset(tail.End); ; {
			end, err := log.Scan(t.Context(), pos, limit, withCRC, func(*message.View) error { v.Records++; return nil })
			if v.End = int64(end); !errors.Is(err, store.ErrCorrupt) {
				must(t, err)
				return v
			}
			pos, _ = log.NextRecord(end, limit) // it fails only for lack of descriptors
			v.Damaged = true
		}
	}},
	{"repair", func(t *testing.T, o store.Options) verdict {
		sum, err := repair.Repair(t.Context(), repair.Options{Dir: "/s", Out: "/repaired", Store: o})
		must(t, err)
		return verdict{sum.Messages, int64(sum.EndOffset), sum.Damaged > 0}
	}},
	{"rebuild", func(t *testing.T, o store.Options) verdict {
		sum, err := repair.Rebuild(t.Context(), repair.RebuildOptions{Dir: "/s", Out: "/rebuilt", Store: o})
		if errors.Is(err, store.ErrCorrupt) {
			return refused
		}
		must(t, err)
		return verdict{sum.Messages, int64(sum.EndOffset), false}
	}},
	{"Open", func(t *testing.T, o store.Options) verdict { // last: it changes the store
		s, err := store.Open(t.Context(), "/s", &o)
		if errors.Is(err, store.ErrCorrupt) {
			return refused
		}
		must(t, err)
		defer s.Close()
		res, err := s.Get("T", 0, 0, store.GetOptions{MaxBytes: 1 << 30})
		must(t, err)
		_, end := s.Range()
		return verdict{int64(len(res.Records)), int64(end), len(res.Damaged) > 0}
	}},
}

var withCRC = commitlog.ScanOptions{Check: message.CheckOptions{BodyCRC: true, PropertyCRC: true}}

func findTail(t *testing.T, o store.Options) (*commitlog.Log, verdict) {
	log, _, err := commitlog.Open(commitlog.Options{FS: o.FS, Dirs: []string{"/s/commitlog"}, FileSize: o.CommitLogFileSize, WriteWithoutMmap: true, CreateInline: true})
	must(t, err)
	t.Cleanup(func() { log.Close() })
	tail, err := log.FindTail(t.Context(), 0, withCRC)
	must(t, err)
	v := verdict{tail.Records + int64(tail.ValidBehind), int64(tail.End), tail.ValidBehind > 0}
	if v.Damaged {
		h, err := log.ReadHeader(tail.LastBehind)
		must(t, err)
		v.End = int64(tail.LastBehind) + int64(h.Size)
		if h, err := log.ReadHeader(message.PhysicalOffset(v.End)); err == nil && h.Kind == message.KindBlank {
			v.End += int64(h.Size)
		}
	}
	return log, v
}

// compare gives the log to all readers. Without a verdict that is wanted, that
// of the first reader counts.
func (l *testLog) compare(t *testing.T, want verdict) {
	o := l.store(t)
	for _, r := range readers {
		got := r.read(t, o)
		if want = cmp.Or(want, got); got != want && (got != refused || !want.Damaged) {
			t.Errorf("%s: got %+v, want %+v", r.name, got, want)
		}
	}
}

func TestReadersAgreeOnADamagedRecord(t *testing.T) {
	put := binary.BigEndian.PutUint32
	for name, damage := range map[string]func(rec []byte){
		"body":                func(r []byte) { r[atBody]++ },
		"body CRC":            func(r []byte) { r[atCRC+3]++ },
		"body length":         func(r []byte) { r[atBodyLen+3]++ },
		"magic":               func(r []byte) { r[atMagic]++ },
		"magic of a blank":    func(r []byte) { put(r[atMagic:], message.MagicBlank) },
		"port":                func(r []byte) { r[atPort]++ },
		"position":            func(r []byte) { r[atPosition+7]++ },
		"size 0":              func(r []byte) { put(r, 0) },
		"size too small":      func(r []byte) { put(r, 100) },
		"size of two records": func(r []byte) { put(r, 800) },
		"size too large":      func(r []byte) { put(r, 1<<31-1) },
		"topic":               func(r []byte) { r[383] = 0xFF },
		"zeros":               func(r []byte) { clear(r) },
		"second half zeros":   func(r []byte) { clear(r[200:]) },
	} {
		for _, i := range tier.Pick([]int{9, 24}, []int{0, 5, 9, 10, 23, 24}) {
			t.Run(fmt.Sprintf("%s/record=%d", name, i), func(t *testing.T) {
				l := smallLog(t)
				damage(l.record(i))
				want := verdict{24, l.records[24].To, true}
				if i == 24 {
					want = verdict{24, l.records[23].To, false}
				}
				l.compare(t, want)
			})
		}
	}
}

func TestReadersAgreeOnALog(t *testing.T) {
	for _, tc := range []struct {
		name          string
		damage        func(l *testLog)
		records, last int64
		damaged       bool
	}{
		{"intact", func(*testLog) {}, 25, 24, false},
		{"body CRC 0", func(l *testLog) { clear(l.record(5)[atCRC:][:4]) }, 25, 24, false},
		{"last body CRC 0", func(l *testLog) { clear(l.record(24)[atCRC:][:4]) }, 25, 24, false},
		{"body CRC 0 behind damage", func(l *testLog) { clear(l.record(23)); clear(l.record(24)[atCRC:][:4]) }, 24, 24, true},
		{"properties zeros", func(l *testLog) { clear(l.record(5)[386:]) }, 25, 24, false},
		{"last properties zeros", func(l *testLog) { clear(l.record(24)[386:]) }, 24, 23, false},
		{"zeros from the properties on", func(l *testLog) { clear(l.record(5)[390:]); clear(l.record(6)) }, 23, 24, true},
		{"last two bodies", func(l *testLog) { l.record(23)[atBody]++; l.record(24)[atBody]++ }, 23, 22, false},
		{"blank gone", func(l *testLog) { clear(l.data[4000:4096]) }, 25, 24, true},
		{"zeros across files", func(l *testLog) { clear(l.data[l.records[19].From:l.records[21].From]) }, 23, 24, true},
		{"file missing", func(l *testLog) { l.missing = 4096 }, 15, 24, true},
		{"last file cut", func(l *testLog) { l.data = l.data[:l.records[24].From+150] }, 24, 23, false},
		{"garbage behind the end", func(l *testLog) { copy(l.data[l.records[24].To+50:], "garbage") }, 25, 24, false},
		{"damaged time before damage", func(l *testLog) { l.record(21)[atTime+1]++; clear(l.record(22)) }, 24, 24, true},
		{"damaged time before damage that ends a file", func(l *testLog) { l.record(18)[atTime+1]++; clear(l.record(19)) }, 24, 24, true},
		{"stale records", func(l *testLog) {
			binary.BigEndian.PutUint64(l.record(11)[atTime:], startTime+1000)
			binary.BigEndian.PutUint64(l.record(12)[atTime:], startTime+1000)
			l.record(13)[atMagic]++
		}, 13, 12, false},
		{"stale records behind one new record", func(l *testLog) {
			const atBirth = 40
			binary.BigEndian.PutUint64(l.record(12)[atBirth:], startTime+999)
			binary.BigEndian.PutUint64(l.record(12)[atTime:], startTime+1000)
			l.record(13)[atMagic]++
		}, 13, 12, false},
		{"slightly late time before damage", func(l *testLog) {
			binary.BigEndian.PutUint64(l.record(12)[atTime:], startTime+1000)
			l.record(13)[atMagic]++
		}, 24, 24, true},
		{"property CRC of a sender", func(l *testLog) {
			rec := l.record(5) // the body gives six bytes to the properties
			binary.BigEndian.PutUint32(rec[atBodyLen:], 288)
			binary.BigEndian.PutUint32(rec[atCRC:], message.BodyCRC(rec[atBody:][:288]))
			copy(rec[atBody+288:], "\x01T\x00\x14__CRC32#\x011234567890\x02")
		}, 25, 24, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			l := smallLog(t)
			tc.damage(l)
			l.compare(t, verdict{tc.records, l.records[tc.last].To, tc.damaged})
		})
	}
}

func TestReadersAgreeOnThePropertyCRC(t *testing.T) {
	sealedLog := func() *testLog {
		return encodeLog(t, message.Encoder{PropertyCRC: true}, 4096, 3, slices.Repeat([]int{274}, 25)...)
	}
	for name, at := range map[string]int{"queue id": 15, "tag": 378, "separator before the CRC": 379, "name of the CRC": 383, "digit": 392, "last byte": 399} {
		t.Run(name, func(t *testing.T) {
			l := sealedLog()
			l.record(5)[at] ^= 4
			l.compare(t, verdict{24, l.records[24].To, true})
		})
	}
	t.Run("what repair writes has it", func(t *testing.T) {
		l := sealedLog()
		l.record(5)[378] ^= 4
		o := l.store(t)
		_, err := repair.Repair(t.Context(), repair.Options{Dir: "/s", Out: "/repaired", Store: o})
		must(t, err)
		o.VerifyPropertyCRC = true
		s, err := store.Open(t.Context(), "/repaired", &o)
		must(t, err)
		must(t, s.Close())
	})
}

func TestReadersAgreeOnLargeRecords(t *testing.T) {
	l := newLog(t, 6<<20, 1, 10, 5<<20, 10)
	l.record(1)[1<<20]++
	l.compare(t, verdict{2, l.records[2].To, true})
	clear(l.record(1)[atCRC:][:4])
	l.compare(t, verdict{3, l.records[2].To, false})
	if tier.RunsSlow() {
		l = newLog(t, 65<<20, 1, 10, 64<<20, 10)
		l.compare(t, verdict{3, l.records[2].To, false})
	}
}

func TestReadersAgreeOnRandomDamage(t *testing.T) {
	for seed := range tier.Pick[uint64](10, 100) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			l, rnd := smallLog(t), rand.New(rand.NewPCG(seed, 0))
			for range 1 + rnd.IntN(4) {
				part, mask := l.data[rnd.IntN(10_300):][:100+rnd.IntN(500)], byte(rnd.IntN(2)*0xFF)
				for i := range part {
					part[i] = byte(rnd.Uint32()) & mask
				}
			}
			l.compare(t, verdict{})
		})
	}
}

func TestRebuildInPlaceKeepsTheTraceOfLostProperties(t *testing.T) {
	l := smallLog(t)
	clear(l.record(24)[386:])
	_, err := repair.Rebuild(t.Context(), repair.RebuildOptions{Dir: "/s", Store: l.store(t)})
	if !errors.Is(err, store.ErrCorrupt) || !strings.Contains(err.Error(), "gantry store verify") {
		t.Errorf("got %v, want a refusal that points to verify", err)
	}
}

func TestRepairCountsLostProperties(t *testing.T) {
	l := smallLog(t)
	clear(l.record(22)[386:])
	sum, err := repair.Repair(t.Context(), repair.Options{Dir: "/s", Out: "/n", Store: l.store(t)})
	if err != nil || sum.Kept() || sum.LostProperties != 1 || sum.Messages != 25 {
		t.Errorf("got %+v, %v", sum, err)
	}
}
