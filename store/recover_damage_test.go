package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
)

// Upstream fault L2.
func TestRecoverDamageInTheMiddle(t *testing.T) {
	eachVariant(t, []variant{inMemory, allVariants[1], allVariants[3]}, func(t *testing.T, c *site) {
		c.opts.CommitLogFileSize = 4096
		s := c.open()
		c.putMany(s, "TopicTest", 0, 120) // five files
		c.stop(s, stopClean)
		if n := len(c.names("commitlog")); n != 5 {
			t.Fatalf("%d files", n)
		}
		i := slices.IndexFunc(c.acked, func(e entry) bool { return e.physical > 6000 })
		c.patchLog(c.acked[i].physical+recBody, []byte("BODY"))
		c.create("abort", nil)
		c.remove("checkpoint") // the oldest that there can be
		err := c.refused()
		name, off := c.logPlace(c.acked[i].physical)
		corruptAt(t, err, c.path(name), off)
		holds(t, err, fmt.Sprint(c.acked[i+1].physical))
		if n := len(c.names("commitlog")); n != 5 {
			t.Errorf("%d files are left", n)
		}

		logs := make(map[string][]byte)
		for _, n := range c.names("commitlog") {
			logs[n] = c.bytes("commitlog", n)
		}
		c.opts = c.opts.with(func(o *Options) { o.Damage = QuarantineDamage })
		lost := slices.Clone(c.acked[i+1:])
		c.acked = c.acked[:i]
		s = c.open()
		c.verify(s)
		var kept []byte
		for _, path := range s.Recovery().Quarantined {
			b, err := readFile(c.fs, path)
			must(t, err)
			kept = append(kept, b...)
		}
		for _, e := range lost {
			name, off := c.logPlace(e.physical)
			if !strings.Contains(string(kept), string(logs[filepath.Base(name)][off:off+int64(e.size)])) {
				t.Errorf("the message at %d is in no quarantined file %q", e.physical, s.Recovery().Quarantined)
			}
		}
		mustClose(t, s)
	})
}

// lengthDamage is a hostile value in a record of size bytes that begins at off
// of a file of fileSize bytes. The record is made by hostileMessage.
type lengthDamage struct {
	name string
	pos  int
	n    int // bytes of the field
	v    func(size, off, fileSize int64) int64
}

const hostileBody, hostileTopic, hostileProps = 32, 1, 15

func fixed(v int64) func(int64, int64, int64) int64 {
	return func(int64, int64, int64) int64 { return v }
}

var lengthDamages = []lengthDamage{
	{"size 0", recSize, 4, fixed(0)},
	{"size 3", recSize, 4, fixed(3)},
	{"size 8", recSize, 4, fixed(8)},
	{"size 90", recSize, 4, fixed(90)},
	{"size 91", recSize, 4, fixed(91)},
	{"size max", recSize, 4, fixed(0x7FFFFFFF)},
	{"size min", recSize, 4, fixed(0x80000000)},
	{"size -1", recSize, 4, fixed(0xFFFFFFFF)},
	{"size +1", recSize, 4, func(size, _, _ int64) int64 { return size + 1 }},
	{"size -1 byte", recSize, 4, func(size, _, _ int64) int64 { return size - 1 }},
	{"size to the end", recSize, 4, func(_, off, file int64) int64 { return file - off }},
	{"size beyond the end", recSize, 4, func(_, off, file int64) int64 { return file - off + 1 }},
	{"body -1", recBodyLen, 4, fixed(0xFFFFFFFF)},
	{"body max", recBodyLen, 4, fixed(0x7FFFFFFF)},
	{"body +1", recBodyLen, 4, fixed(hostileBody + 1)},
	{"body -1 byte", recBodyLen, 4, fixed(hostileBody - 1)},
	{"topic 0", recBody + hostileBody, 1, fixed(0)},
	{"topic 255", recBody + hostileBody, 1, fixed(255)},
	{"topic 128", recBody + hostileBody, 1, fixed(128)},
	{"properties -1", recBody + hostileBody + 1 + hostileTopic, 2, fixed(0xFFFF)},
	{"properties 32767", recBody + hostileBody + 1 + hostileTopic, 2, fixed(32767)},
	{"properties +1", recBody + hostileBody + 1 + hostileTopic, 2, fixed(hostileProps + 1)},
	{"magic 0", recMagic, 4, fixed(0)},
	{"magic blank", recMagic, 4, fixed(int64(message.MagicBlank))},
	{"magic v2", recMagic, 4, fixed(int64(message.MagicV2))},
	{"born host v6", recSysFlag, 4, fixed(0x10)},
	{"store host v6", recSysFlag, 4, fixed(0x20)},
	{"both hosts v6", recSysFlag, 4, fixed(0x30)},
	{"position", recPhysical, 8, fixed(1)},
}

func (d lengthDamage) apply(c *site, e entry) {
	name, off := c.logPlace(e.physical)
	b := binary.BigEndian.AppendUint64(nil, uint64(d.v(int64(e.size), off, c.opts.CommitLogFileSize)))
	c.patch(name, off+int64(d.pos), b[8-d.n:])
}

// hostile opens a corrupt store. That may cost only a fixed amount more than
// opening the intact one.
func hostile(t testing.TB, c *site, open func()) {
	t.Helper()
	c.fault = faultfs.New(c.fs)
	if n := allocated(open); n > maxOpenAlloc {
		t.Errorf("%d bytes were allocated", n)
	}
	reads := c.fault.Count(faultfs.OpRead|faultfs.OpMapRead, "")
	if reads.Bytes > 16<<20 || reads.Calls > 5000 {
		t.Errorf("%d bytes were read in %d calls", reads.Bytes, reads.Calls)
	}
}

// eachLengthDamage runs check once for each corruption, on a stopped copy of a store
// that fill has written. Variants and stops take turns: package commitlog shows
// that each corruption is found, and these tests what the store does then.
func eachLengthDamage(t *testing.T, fill func(*site, *Store), check func(*testing.T, *site, lengthDamage, stop)) {
	variants := []variant{inMemory, allVariants[1], allVariants[3]}
	for first, v := range variants {
		if !tier.RunsSlow() && v.os {
			continue
		}
		base := newSite(t, v)
		s := base.open()
		fill(base, s)
		stopped := base.everyStop(s)
		for i := first; i < len(lengthDamages); i += len(variants) {
			d, how := lengthDamages[i], nthStop(i/len(variants))
			t.Run(v.name+"/"+d.name+"/"+string(how), func(t *testing.T) { check(t, stopped(t, how), d, how) })
		}
	}
}

func TestRecoverBadLengthsAtTheEnd(t *testing.T) {
	eachLengthDamage(t, tenMessages, func(t *testing.T, c *site, d lengthDamage, how stop) {
		d.apply(c, c.acked[9])
		hostile(t, c, func() { c.open().abandon() })
		c.fault = nil
		tornTail(t, c, how)
	})
}

func TestRecoverBadLengthsInTheMiddle(t *testing.T) {
	eachLengthDamage(t, func(c *site, s *Store) {
		for i := range 10 { // all like the last one of tenMessages
			c.put(s, toTopic("T", strings.Repeat("A", 31)+fmt.Sprint(i), "KEYS", fmt.Sprintf("k%d", i), "TAGS", "a"))
		}
		waitDispatched(t, s)
	}, damagedMiddle)
}

// damagedMiddle corrupts the fifth of ten messages and opens.
func damagedMiddle(t *testing.T, c *site, d lengthDamage, how stop) {
	fifth := c.acked[4]
	d.apply(c, fifth)
	name, off := c.logPlace(fifth.physical)
	var err error
	if how == stopKill {
		// It may also be a power loss before anything was confirmed; then what
		// follows must be set aside, not dropped.
		s, oerr := Open(t.Context(), c.dir, c.fork().options())
		if oerr == nil {
			r := s.Recovery()
			if len(r.Quarantined) == 0 || mentions(r.Repaired, fmt.Sprint(fifth.physical)) == 0 {
				t.Errorf("messages 5 to 10 were dropped silently: %+v", r)
			}
			s.abandon()
			return
		}
	}
	hostile(t, c, func() { err = c.refused() })
	corruptAt(t, err, c.path(name), off)
	holds(t, err, fmt.Sprint(c.acked[5].physical), "follow")
	if !errors.Is(err, ErrCorrupt) {
		t.Errorf("error %v is not ErrCorrupt", err)
	}

	// Set aside on request: the first four stay, the others are in a copy.
	log := c.bytes(name)
	c.opts = c.opts.with(func(o *Options) { o.Damage = QuarantineDamage })
	c.forget(func(e entry) bool { return e.physical >= fifth.physical })
	s := c.open()
	c.verify(s)
	if r := s.Recovery(); len(r.Quarantined) != 1 {
		t.Errorf("quarantined %q", r.Quarantined)
	} else {
		kept, rerr := readFile(c.fs, r.Quarantined[0])
		must(t, rerr)
		if string(kept) != string(log[off:int(off)+len(kept)]) || !strings.Contains(string(kept), strings.Repeat("A", 31)+"9") {
			t.Error("the quarantined copy is not what stood behind the damage")
		}
	}
	c.put(s, toTopic("T", "after", "KEYS", "after"))
	s = c.reopen(s, stopKill)
	c.verify(s)
	mustClose(t, s)
}

// TestRecoverLostSector: sectors in the middle are zero. If they had been flushed,
// that is corruption and opening is rejected. Otherwise it is a power loss, and the
// later records are quarantined.
func TestRecoverLostSector(t *testing.T) {
	for _, v := range tierVariants(t, allVariants[:3]) {
		for _, how := range allStops {
			for _, confirmed := range []bool{false, true} {
				if !confirmed && how != stopKill {
					continue
				}
				c := newSite(t, v)
				s := c.open()
				for i := range 10 {
					c.put(s, toTopic("T", strings.Repeat("A", 900)+fmt.Sprint(i), "KEYS", fmt.Sprintf("k%d", i)))
				}
				waitDispatched(t, s)
				if confirmed {
					must(t, s.Sync(context.Background()))
				}
				c.stop(s, how)
				fifth := c.acked[4]
				from := (fifth.physical + 511) / 512 * 512
				c.patchLog(from, make([]byte, 512))
				name, off := c.logPlace(fifth.physical)
				if confirmed {
					corruptAt(t, c.refused(), c.path(name), off)
					c.unchecked = true
					continue
				}
				c.forget(func(e entry) bool { return e.physical >= fifth.physical })
				s = c.open()
				c.verify(s)
				if r := s.Recovery(); len(r.Quarantined) != 1 || mentions(r.Repaired, fmt.Sprint(fifth.physical)) == 0 {
					t.Errorf("recovery %+v", r)
				}
				mustClose(t, s)
			}
		}
	}
}

// TestRecoverReadOnlyAroundDamage: a corrupt log can be looked at without changing it, and
// all intact messages are shown.
func TestRecoverReadOnlyAroundDamage(t *testing.T) {
	for i, d := range lengthDamages {
		c := newSite(t, inMemory)
		c.unchecked = true
		s := c.open()
		for i := range 10 {
			c.put(s, toTopic("T", strings.Repeat("A", 31)+fmt.Sprint(i), "KEYS", fmt.Sprintf("k%d", i), "TAGS", "a"))
		}
		c.stop(s, stopClean)
		if i%2 == 0 { // as another program leaves it
			c.remove("checkpoint")
		}
		fifth := c.acked[4]
		d.apply(c, fifth)
		before := c.tree()
		c.opts = c.opts.with(func(o *Options) { o.ReadOnly = true })
		s = c.open()
		got, damaged := 0, 0
		for off := message.QueueOffset(0); off < 10; {
			res, err := s.Get("T", 0, off, GetOptions{})
			if err != nil || res.NextOffset <= off {
				t.Fatalf("%s: get at %d: %+v, %v", d.name, off, res, err)
			}
			got, damaged, off = got+len(res.Records), damaged+len(res.Damaged), res.NextOffset
		}
		if got != 9 || damaged != 1 {
			t.Errorf("%s: %d messages and %d reports of damage", d.name, got, damaged)
		}
		if mentions(s.Recovery().Warnings, fmt.Sprint(fifth.physical)) == 0 {
			t.Errorf("%s: warnings %q", d.name, s.Recovery().Warnings)
		}
		mustClose(t, s)
		if d := golden.DiffTrees(before, c.tree()); len(d) > 0 {
			t.Errorf("looking changed %v", d)
		}
	}
}

// TestRecoverBadFields sets fields of one record that no checksum covers, and
// then has everything rebuilt from the log. The other messages are served, and
// nothing lies outside of the store.
func TestRecoverBadFields(t *testing.T) {
	u64 := func(v int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(v)) }
	u32 := func(v int64) []byte { return binary.BigEndian.AppendUint32(nil, uint32(v)) }
	const topicAt = recBody + 8 + 1
	for i, tt := range []struct {
		name string
		pos  int64
		b    []byte
	}{ // a topic that is no text is corruption like a wrong length
		{"queue id -1", 12, u32(-1)},
		{"queue id min", 12, u32(-1 << 31)},
		{"queue id max", 12, u32(1<<31 - 1)},
		{"queue offset -1", 20, u64(-1)},
		{"queue offset min", 20, u64(-1 << 63)},
		{"queue offset max", 20, u64(1<<63 - 1)},
		{"queue offset far", 20, u64(1 << 40)},
		{"queue offset some way on", 20, u64(5000)},
		{"queue offset of another", 20, u64(2)},
		{"store time 0", 56, u64(0)},
		{"store time -1", 56, u64(-1)},
		{"store time max", 56, u64(1<<63 - 1)},
		{"born time min", 40, u64(-1 << 63)},
		{"sys flag prepared", 36, u32(4)},
		{"sys flag rollback", 36, u32(12)},
		{"sys flag inner batch", 36, u32(0x80)},
		{"sys flag unknown bits", 36, u32(0x7FFF00)},
		{"topic parent", topicAt, []byte("../../xyz")},
		{"topic separator", topicAt, []byte("a/b/c/d/e")},
		{"topic absolute", topicAt, []byte("/etc/pass")},
		{"topic backslash", topicAt, []byte(`..\..\xyz`)},
		{"topic NUL", topicAt, []byte("abc\x00defgh")},
		{"topic not UTF-8", topicAt, []byte("\xff\xfe\xfd\xfc\xfb\xfa\xf9\xf8\xf7")},
		{"topic of another kind", topicAt, []byte("%LMQ%abcd")},
		{"topic schedule", topicAt, []byte("SCHEDULE_")},
		{"prepared offset", 76, u64(-5)},
	} {
		for _, how := range tier.Pick([]stop{nthStop(i)}, allStops) {
			t.Run(tt.name+"/"+string(how), func(t *testing.T) {
				c := newSite(t, inMemory)
				c.opts.NoPropertyCRC = true // that CRC would find the odd field first
				c.unchecked = true
				s := c.open()
				for i := range 10 {
					c.put(s, &message.Message{Topic: "TopicTest", Body: fmt.Appendf(nil, "body%04d", i), Properties: message.NewProperties("KEYS", fmt.Sprintf("k%d", i))})
				}
				c.stop(s, how)
				if _, err := c.fs.Stat(c.path("consumequeue")); err == nil {
					c.remove("consumequeue")
				}
				c.remove("checkpoint")
				bad := c.acked[5]
				c.patchLog(bad.physical+message.PhysicalOffset(tt.pos), tt.b)
				rebuilt(t, c, bad)
			})
		}
	}
}

// rebuilt opens c, whose record bad was changed, and looks for the others.
func rebuilt(t *testing.T, c *site, bad entry) {
	root := c.fs.(*memfs.FS)
	before, err := root.List("/")
	must(t, err)
	s, err := Open(context.Background(), c.dir, c.options())
	if err != nil {
		// A rejection must say where, as corruption does.
		if _, ok := errors.AsType[*CorruptError](err); !ok {
			t.Fatalf("open: %v", err)
		}
		if !strings.Contains(err.Error(), "topic") {
			t.Fatalf("one odd field makes the store unusable: %v", err)
		}
		name, off := c.logPlace(bad.physical)
		corruptAt(t, c.refused(), c.path(name), off)
		return
	}
	waitDispatched(t, s)
	for round := range 2 {
		seen := make(map[message.PhysicalOffset]int)
		for _, q := range s.Queues() {
			if q.MaxOffset-q.MinOffset > 1_000_000 {
				t.Fatalf("a queue of %d slots for ten messages: %+v", q.MaxOffset-q.MinOffset, q)
			}
			for off := q.MinOffset; off < q.MaxOffset; {
				res, err := s.Get(q.Topic, q.QueueID, off, GetOptions{})
				if err != nil || res.NextOffset <= off {
					t.Fatalf("get %s/%d at %d: %+v, %v", q.Topic, q.QueueID, off, res, err)
				}
				msgs, err := res.Messages()
				must(t, err)
				for _, m := range msgs {
					seen[m.PhysicalOffset]++
				}
				off = res.NextOffset
			}
		}
		for _, e := range c.acked {
			if n := seen[e.physical]; n != 1 && (e != bad || n > 1) {
				t.Errorf("round %d: message %d is returned %d times", round, e.offset, n)
			}
			if e == bad {
				continue
			}
			for k := range e.props.Keys() {
				if got := c.query(s, e.topic, k, QueryOptions{}); !slices.Equal(got, []message.PhysicalOffset{e.physical}) {
					t.Errorf("round %d: key %s gives %v", round, k, got)
				}
			}
		}
		if _, err := s.MessageAt(bad.physical); err != nil && !errors.Is(err, ErrCorrupt) {
			t.Errorf("the odd one by position: %v", err)
		}
		res := mustPut(t, s, testMessage("after", "KEYS", "after"))
		if round == 0 && (res.QueueOffset < 10 || res.QueueOffset > 10_000) {
			t.Errorf("the next message has offset %d", res.QueueOffset)
		}
		waitDispatched(t, s)
		s = c.reopen(s, stopKill)
		root = c.fs.(*memfs.FS)
	}
	mustClose(t, s)
	after, err := root.List("/")
	must(t, err)
	if len(before) != len(after) {
		t.Errorf("outside of the store there is something: %v", after)
	}
	for _, name := range c.names() {
		if !slices.Contains([]string{"abort", "checkpoint", "commitlog", "config", "consumequeue", "index", "lock", "quarantine"}, name) {
			t.Errorf("the store has %q", name)
		}
	}
	for _, name := range c.names("consumequeue") {
		if strings.ContainsAny(name, "/\\") {
			t.Errorf("a topic's folder is %q", name)
		}
	}
}

// TestRecoverDamagedTimeOfLastRecord: store times never fall, so a corrupt time at
// the end of the log would become that of every later message.
func TestRecoverDamagedTimeOfLastRecord(t *testing.T) {
	for _, replayed := range []bool{false, true} {
		c := newSite(t, inMemory)
		c.opts.NoPropertyCRC = true // that CRC would find the wrong time first
		c.unchecked = true
		s := c.open()
		c.putMany(s, "TopicTest", 0, 3)
		c.stop(s, stopClean)
		c.patchLog(c.acked[2].physical+recStoreTime+2, []byte{3})
		if replayed {
			c.remove("consumequeue")
		}
		s = c.open()
		if said := c.said(s); mentions(said, "store time") != 1 {
			t.Errorf("replayed %v: opening said %q", replayed, said)
		}
		s = c.reopen(s, stopClean)
		if got := mustPut(t, s, testMessage("new")).StoreTimestamp; got != c.clock.now() {
			t.Errorf("replayed %v: a new message has the store time %d, want %d", replayed, got, c.clock.now())
		}
		mustClose(t, s)
	}
}
