package repair

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/indexfile"
	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// TestCorrected: a record whose queue, queue offset or topic was corrupted gets
// back what its queue proves, with the old queues and, for the offset, without
// them.
func TestCorrected(t *testing.T) {
	b := loadBase(t, "5.4.0-lmq")
	pick := func(d *damager) record {
		r, ok := d.pick(func(m *golden.Message) bool {
			return m.Topic == "%RETRY%g" || m.Topic == "TopicTest" && len(m.Properties["INNER_MULTI_DISPATCH"]) == 0
		})
		if !ok {
			t.Fatal("no message")
		}
		return r
	}
	for _, tt := range []struct {
		name     string
		damage   func(d *damager, r record)
		noQueues bool
	}{
		{"offset a little higher", func(d *damager, r record) { d.set(r.file, r.off+27, d.get(r.file, r.off+27, 1)[0]+1) }, false},
		{"offset a little higher, no queues", func(d *damager, r record) { d.set(r.file, r.off+27, d.get(r.file, r.off+27, 1)[0]+1) }, true},
		{"offset lower", func(d *damager, r record) { d.set(r.file, r.off+27, d.get(r.file, r.off+27, 1)[0]-1) }, false},
		{"offset lower, no queues", func(d *damager, r record) { d.set(r.file, r.off+27, d.get(r.file, r.off+27, 1)[0]-1) }, true},
		{"offset zero", func(d *damager, r record) { d.zero(r.file, r.off+20, 8) }, false},
		{"offset zero, no queues", func(d *damager, r record) { d.zero(r.file, r.off+20, 8) }, true},
		{"offset far away", func(d *damager, r record) { d.set(r.file, r.off+21, 0x10) }, false},
		{"offset far away, no queues", func(d *damager, r record) { d.set(r.file, r.off+21, 0x10) }, true},
		{"offset negative", func(d *damager, r record) { d.set(r.file, r.off+20, 0x80) }, false},
		{"queue id", func(d *damager, r record) { d.set32(r.file, r.off+12, 77) }, false},
		{"queue id negative", func(d *damager, r record) { d.set32(r.file, r.off+12, 0x80000000) }, false},
		{"topic", func(d *damager, r record) { d.flip(r.file, r.off+posBody+int64(r.BodyLength)+3) }, false},
		{"topic that is no folder", func(d *damager, r record) { d.set(r.file, r.off+posBody+int64(r.BodyLength)+3, '/') }, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			d := b.damager(t)
			r := pick(d)
			want := d.get(r.file, r.off, int(r.Size))
			tt.damage(d, r)
			o := d.options()
			if tt.noQueues {
				d.remove("consumequeue")
				o.ConsumeQueueFileSize = b.m.Config.ConsumeQueueFileSize
			}
			sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Store: o, Event: func(e Event) { t.Logf("%+v %+v", e, e.EventMessage) }})
			if err != nil {
				t.Fatal(err)
			}
			d.verifyClean("/n")
			if sum.Corrected != 1 || sum.LostMessages+sum.Misplaced > 0 || sum.Messages != int64(len(b.m.Messages)) {
				t.Errorf("%+v", sum)
			}
			if got := d.content("/n/" + r.file)[r.off:][:r.Size]; !bytes.Equal(got, want) {
				t.Errorf("the record is\n%x, want\n%x", got, want)
			}
		})
	}
}

// TestNoPlace: of two records that claim one place, with nothing to tell which is
// right, the one that fits the others stays, and the other is put aside.
func TestNoPlace(t *testing.T) {
	d, at := smallStore(t, 40, withoutCRC)
	f := "commitlog/00000000000000000000"
	// The 20th says that it is the 10th, and there is a message between 19 and 21
	// already: itself, with another offset.
	d.set64(f, at[20]+20, 10)
	d.set64(f, at[21]+20, 20)
	d.remove("consumequeue")
	var events []Event
	sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Store: store.Options{FS: d.fs, Now: now2024}, Event: func(e Event) { events = append(events, e) }})
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range events {
		t.Logf("%+v %+v", e, e.EventMessage)
	}
	if sum.Messages+sum.Misplaced != 40 || sum.Misplaced == 0 && sum.Corrected == 0 {
		t.Errorf("%+v", sum)
	}
	d.verifyClean("/n")
}

func now2024() int64 { return 1_704_067_200_000 }

// smallStore makes a store with n messages in one queue and returns where they
// lie in its first log file.
func smallStore(t testing.TB, n int, change ...func(*store.Options)) (*damager, []int64) {
	t.Helper()
	fsys := memfs.NewCrashable(1)
	at := fill(t, fsys, "/s", n, 20, change...)
	b := loadBase(t, "5.4.0-lmq")
	return &damager{t, b.m, fsys, []string{"/s/commitlog"}}, at
}

// withoutCRC is for tests of wrong fields in valid records. With a property CRC such a record is corrupt.
func withoutCRC(o *store.Options) { o.NoPropertyCRC = true }

// fill puts n messages with bodies of size bytes into a new store.
func fill(t testing.TB, fsys vfs.FS, dir string, n, size int, change ...func(*store.Options)) (at []int64) {
	t.Helper()
	o := &store.Options{
		FS: fsys, Now: now2024, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 20000, IndexSlots: 500, IndexEntries: 2000, CleanInterval: -1,
	}
	for _, f := range change {
		f(o)
	}
	s, err := store.Open(t.Context(), dir, o)
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		res, err := s.Put(t.Context(), &message.Message{
			Topic: "Orders", Body: bytes.Repeat([]byte("x"), size), BornHost: netip.MustParseAddrPort("10.0.0.1:1"),
			Properties: message.NewProperties(message.PropKeys, fmt.Sprint("k", i), message.PropTags, "A"),
		})
		if err != nil {
			t.Fatal(err)
		}
		at = append(at, int64(res.PhysicalOffset))
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return at
}

// TestPlaceholdersWithoutQueues: placeholders find room even if no queue tells
// where the lost messages lay.
func TestPlaceholdersWithoutQueues(t *testing.T) {
	d, at := smallStore(t, 40)
	f := "commitlog/00000000000000000000"
	for i := 10; i < 15; i++ {
		d.zero(f, at[i], 90)
	}
	d.remove("consumequeue")
	sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Lost: LostPlaceholder, Store: store.Options{FS: d.fs, Now: now2024}})
	if err != nil {
		t.Fatal(err)
	}
	// The bytes of five small records hold fewer placeholders than that.
	if sum.LostMessages != 5 || sum.Messages != 35 || sum.Placeholders != 0 && sum.Placeholders != 5 {
		t.Errorf("%+v", sum)
	}
	d.verifyClean("/n")
	s, err := store.Open(t.Context(), "/n", &store.Options{FS: d.fs, Now: now2024, CleanInterval: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for _, q := range s.Queues() {
		if q.MaxOffset != 40 {
			t.Errorf("%+v", q)
		}
	}
}

// TestLostBatchWithoutQueues: a lost message of a batch queue that no old unit
// describes is a gap, because its placeholder would get no unit.
func TestLostBatchWithoutQueues(t *testing.T) {
	d := &damager{tb: t, fs: memfs.New()}
	at := fill(t, d.fs, "/s", 10, 1000)
	d.zero("commitlog/00000000000000000000", at[5], 90)
	d.remove("consumequeue")
	o := store.Options{FS: d.fs, Now: now2024, IsBatchTopic: func(string) bool { return true }}
	sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Lost: LostPlaceholder, Store: o})
	if err != nil || sum.LostMessages != 1 || sum.Placeholders != 0 || sum.Units != 9 {
		t.Errorf("%+v, %v", sum, err)
	}
}

// TestLastOffsetsStay: the queue offsets of messages that were lost at the end of
// their queue are not given again.
func TestLastOffsetsStay(t *testing.T) {
	d, at := smallStore(t, 40)
	s, err := store.Open(t.Context(), "/s", &store.Options{FS: d.fs, Now: now2024, CleanInterval: -1})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Put(t.Context(), &message.Message{Topic: "Later", Body: []byte("x")}); err != nil {
		t.Fatal(err)
	}
	d.must(s.Close())
	for i := 35; i < 40; i++ {
		d.zero("commitlog/00000000000000000000", at[i], 90)
	}
	sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Store: store.Options{FS: d.fs, Now: now2024}})
	if err != nil || sum.LostMessages != 5 || sum.Placeholders != 1 || sum.Messages != 36 {
		t.Fatalf("%+v, %v", sum, err)
	}
	d.verifyClean("/n")
	s, err = store.Open(t.Context(), "/n", &store.Options{FS: d.fs, Now: now2024, CleanInterval: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	res, err := s.Put(t.Context(), &message.Message{Topic: "Orders", Body: []byte("x")})
	if err != nil || res.QueueOffset != 40 {
		t.Errorf("the next message has offset %d, want 40: %v", res.QueueOffset, err)
	}
}

// FuzzReplay: whatever a log holds, a derivation ends, and takes only an unbroken
// chain of valid records.
func FuzzReplay(f *testing.F) {
	const fileSize = 4096
	var sound []byte
	enc := message.Encoder{}
	for i := range 12 {
		rec, err := enc.Append(nil, &message.Message{Topic: "Topic", Body: []byte(strings.Repeat("b", 20*i)), Properties: message.NewProperties("KEYS", "k", "TAGS", "t")})
		if err != nil {
			f.Fatal(err)
		}
		message.Patch(rec, message.QueueOffset(i), message.PhysicalOffset(len(sound)), 1_700_000_000_000)
		sound = append(sound, rec...)
	}
	f.Add(sound, 0, byte(0))
	f.Add(append(sound[:len(sound):len(sound)], message.AppendBlank(nil, int32(fileSize-len(sound)))...), 0, byte(0))
	for _, at := range []int{0, 1, 4, 8, 28, 84, 90, 300} {
		f.Add(sound, at, byte(0x81))
	}
	f.Fuzz(func(t *testing.T, data []byte, at int, x byte) {
		p := make([]byte, fileSize)
		copy(p, data)
		if at >= 0 && at < len(p) {
			p[at] ^= x
		}
		fsys := memfs.New()
		writeLogFile(t, fsys, 0, p)
		d, err := replayLog(t, fsys)
		if err != nil {
			t.Fatal(err)
		}
		next := message.PhysicalOffset(0)
		for next <= d.last.Physical {
			v, err := message.Check(p[next:][:message.Size(p[next:])], next, recoveryCheck)
			if err != nil {
				t.Fatal(err)
			}
			next += message.PhysicalOffset(v.Size)
		}
		if d.end != next && d.end != fileSize {
			t.Fatalf("the records end at %d, the log at %d", next, d.end)
		}
	})
}

func writeLogFile(t *testing.T, fsys vfs.FS, start int64, p []byte) {
	t.Helper()
	if err := errors.Join(fsys.MkdirAll("/s/commitlog"), vfs.WriteFileAtomic(fsys, "/s/commitlog/"+mappedfile.FileName(start), p)); err != nil {
		t.Fatal(err)
	}
}

// replayLog derives queues and index from the files of writeLogFile.
func replayLog(t *testing.T, fsys vfs.FS) (*derivation, error) {
	t.Helper()
	log, _, err := openLog(fsys, []string{"/s/commitlog"}, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s := &shape{tags: true, light: true, geometry: indexfile.Geometry{Slots: 1000, Entries: 50_000}, isBatch: func(string) bool { return false }}
	d := &derivation{job: &job{fs: fsys, store: store.Options{FS: fsys}}, shape: s, log: log, drop: func(queueName, derive.Unit) {}}
	defer d.discard()
	if err = d.run(t.Context(), "/new", "", true, true); err == nil {
		_, _, err = d.finish(t.Context())
	}
	return d, err
}

// TestReplayStops: a derivation indexes all keys of a long log. It ends early when
// the index cannot be written, and at a corrupt record.
func TestReplayStops(t *testing.T) {
	const fileSize = 1 << 20
	fsys := memfs.New()
	const keysEach = 500
	keys := make([]string, keysEach)
	for i := range keys {
		keys[i] = fmt.Sprint(i)
	}
	enc := message.Encoder{}
	body := []byte(strings.Repeat("b", 100<<10))
	for start := int64(0); start < 16*fileSize; start += fileSize {
		var p []byte
		for {
			rec, err := enc.Append(nil, &message.Message{Topic: "Topic", Body: body, Properties: message.NewProperties(message.PropKeys, strings.Join(keys, " "))})
			if err != nil {
				t.Fatal(err)
			}
			if rest := fileSize - len(p); len(rec)+message.BlankSize > rest {
				p = message.AppendBlank(p, int32(rest))
				break
			}
			message.Patch(rec, 0, message.PhysicalOffset(start+int64(len(p))), 1_700_000_000_000)
			p = append(p, rec...)
		}
		writeLogFile(t, fsys, start, append(p, make([]byte, fileSize-len(p))...))
	}
	full := faultfs.New(fsys)
	full.Inject(faultfs.Rule{Ops: faultfs.OpCreate, Err: faultfs.ErrNoSpace})
	if d, err := replayLog(t, full); !errors.Is(err, faultfs.ErrNoSpace) || d.end > 8*fileSize {
		t.Errorf("on a full disk the replay ends at %d with %v", d.end, err)
	}
	d, err := replayLog(t, fsys)
	entries := int64(0)
	for _, f := range d.index.files {
		entries += int64(f.Header.Count - 1)
	}
	if err != nil || d.end != 16*fileSize || entries != keysEach*d.messages {
		t.Errorf("%d index entries for %d messages up to %d: %v", entries, d.messages, d.end, err)
	}
	f, err := fsys.Open("/s/commitlog/"+mappedfile.FileName(0), vfs.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.WriteAt([]byte("damage"), 1000); err != nil {
		t.Fatal(err)
	}
	if d, err := replayLog(t, fsys); err != nil || d.end != 0 {
		t.Errorf("the records end at %d: %v", d.end, err)
	}
}

// TestFirstRecordBeforeOffsetZero: the only record that is left of a deleted topic is
// no corruption, and neither is a queue's first record when the second one is corrupt to 0.
func TestFirstRecordBeforeOffsetZero(t *testing.T) {
	for _, tt := range []struct {
		offsets   []uint64
		corrected int64
	}{{[]uint64{1000, 0, 1, 2}, 0}, {[]uint64{1000, 0, 1002, 1003}, 1}} {
		d := &damager{tb: t, fs: memfs.New()}
		for i, at := range fill(t, d.fs, "/s", len(tt.offsets), 20, withoutCRC) {
			d.set64("commitlog/00000000000000000000", at+20, tt.offsets[i])
		}
		d.remove("consumequeue")
		sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Store: store.Options{FS: d.fs, Now: now2024}})
		if err != nil || !sum.Kept() || sum.Corrected != tt.corrected || sum.Messages != 4 {
			t.Errorf("offsets %d: %+v, %v", tt.offsets, sum, err)
		}
	}
}

// TestThirdRecordDecides: when the second record of a queue states a lower offset than
// the first, the one that the third contradicts is corrected.
func TestThirdRecordDecides(t *testing.T) {
	for _, tt := range []struct{ stated, want []uint64 }{
		{[]uint64{1000, 5, 1002, 1003}, []uint64{1000, 1001, 1002, 1003}},
		{[]uint64{1000, 1000, 1002}, []uint64{1000, 1001, 1002}},
		{[]uint64{1000, 5, 6, 7}, []uint64{4, 5, 6, 7}},
		{[]uint64{1000, 5}, []uint64{4, 5}},
	} {
		const log = "commitlog/00000000000000000000"
		d := &damager{tb: t, fs: memfs.New()}
		at := fill(t, d.fs, "/s", len(tt.stated), 20, withoutCRC)
		for i := range at {
			d.set64(log, at[i]+20, tt.stated[i])
		}
		d.remove("consumequeue")
		sum, err := Repair(t.Context(), Options{Dir: "/s", Out: "/n", Store: store.Options{FS: d.fs, Now: now2024}})
		d.must(err)
		var got []uint64
		repaired := d.content("/n/" + log)
		for i := range at {
			got = append(got, binary.BigEndian.Uint64(repaired[at[i]+20:]))
		}
		if !slices.Equal(got, tt.want) || !sum.Kept() || sum.Corrected != 1 {
			t.Errorf("offsets %d became %d: %+v", tt.stated, got, sum)
		}
	}
}
