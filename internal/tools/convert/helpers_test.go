package convert

import (
	"encoding/binary"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/mappedfile"
	"github.com/gantrymq/gantry/internal/tools/dledger"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	testFileSize = 1024
	testTime     = 1_700_000_000_000
	testOut      = "/new"
)

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// testMember writes the store of a DLedger member, for the states that no golden store has.
type testMember struct {
	tb      testing.TB
	fs      vfs.FS
	dir, id string

	term       int64
	end        int64
	starts     []int64          // of the entries, by index
	next       map[string]int64 // the slot in queue 0 of each topic
	noUnits    bool
	misnumbers int64 // is added to the offsets that records state
}

func newTestMember(tb testing.TB, fsys vfs.FS, id string) *testMember {
	m := &testMember{tb: tb, fs: fsys, dir: filepath.FromSlash("/" + id), id: id, term: 1, next: map[string]int64{}}
	m.write("lock", 4, 0, []byte("lock"))
	m.text("config/delayOffset.json", `{"offsetTable":{}}`)
	return m
}

func (m *testMember) write(rel string, size, off int64, data []byte) {
	name := filepath.Join(m.dir, rel)
	must(m.tb, m.fs.MkdirAll(filepath.Dir(name)))
	f, err := m.fs.Open(name, vfs.ReadWrite)
	if err != nil {
		f, err = m.fs.Create(name)
	}
	must(m.tb, err)
	must(m.tb, f.Truncate(size))
	_, err = f.WriteAt(data, off)
	for _, err := range []error{err, f.Sync(), f.Close(), m.fs.SyncDir(filepath.Dir(name))} {
		must(m.tb, err)
	}
}

func (m *testMember) text(rel, text string) { m.write(rel, int64(len(text)), 0, []byte(text)) }

func (m *testMember) logFile(pos int64) string {
	return "dledger-" + m.id + "/data/" + mappedfile.FileName(pos-pos%testFileSize)
}

func (m *testMember) writeLog(pos int64, data []byte) {
	m.write(m.logFile(pos), testFileSize, pos%testFileSize, data)
}

func bigEndian(values ...any) (b []byte) {
	for _, v := range values {
		b, _ = binary.Append(b, binary.BigEndian, v)
	}
	return b
}

// entry appends an entry, and returns the position of its record, which may be empty.
func (m *testMember) entry(rec []byte, offset int64) int64 {
	size := int64(dledger.HeaderSize + len(rec))
	if rest := testFileSize - m.end%testFileSize; size+8 > rest {
		m.writeLog(m.end, bigEndian(int32(-1), int32(rest)))
		m.end += rest
	}
	at := m.end + dledger.HeaderSize
	if rec != nil {
		message.Patch(rec, message.QueueOffset(offset), message.PhysicalOffset(at), testTime+int64(len(m.starts)))
	}
	m.writeLog(m.end, bigEndian(int32(1), int32(size), int64(len(m.starts)), m.term, m.end, [3]int32{}, int32(len(rec)), rec))
	m.starts = append(m.starts, m.end)
	m.end += size
	return at
}

func (m *testMember) put(msg message.Message) message.PhysicalOffset {
	msg.BornTimestamp = testTime
	rec, err := new(message.Encoder).Append(nil, &msg)
	must(m.tb, err)
	slot := m.next[msg.Topic]
	at := m.entry(rec, slot+m.misnumbers)
	if !m.noUnits {
		m.write("consumequeue/"+msg.Topic+"/0/"+mappedfile.FileName(0), 2000, 20*slot, bigEndian(at, int32(len(rec)), int64(0)))
	}
	m.next[msg.Topic]++
	return message.PhysicalOffset(at)
}

// send appends a message for each letter. A file takes six.
func (m *testMember) send(topic, letters string) *testMember {
	for _, c := range letters {
		m.put(message.Message{Topic: topic, Body: []byte{byte(c)}, Properties: message.NewProperties(message.PropKeys, "key-"+string(c))})
	}
	return m
}

// commit notes that all entries are committed, and for whom the member has voted.
func (m *testMember) commit(leader string) *testMember {
	m.text("dledger-"+m.id+"/checkpoint", fmt.Sprintf("committedIndex=%d\r\n", len(m.starts)-1))
	m.text("dledger-"+m.id+"/currterm", fmt.Sprintf("currTerm=%d\nvoteLeader=%s\n", m.term, leader))
	return m
}

func testOptions(fsys vfs.FS, sources ...string) Options {
	return Options{Sources: sources, Out: testOut, Store: store.Options{FS: fsys, IndexSlots: 10, IndexEntries: 100}}
}

func settingsOf(values map[string]string) func(string) (string, bool) {
	return func(name string) (string, bool) {
		v, ok := values[name]
		return v, ok
	}
}

func openResult(t *testing.T, fsys vfs.FS) *store.Store {
	t.Helper()
	return openExcusing(t, fsys, func(*store.Store) bool { return false })
}

// openExcusing opens the new store, which must need no repair but those that isExplained accepts.
func openExcusing(t *testing.T, fsys vfs.FS, isExplained func(*store.Store) bool) *store.Store {
	t.Helper()
	s, err := store.Open(t.Context(), testOut, &store.Options{FS: fsys, ReadOnly: true})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	if r := s.Recovery(); !r.CleanStop || len(r.Repaired) > 0 && !isExplained(s) {
		t.Fatalf("the new store needed recovery: %+v", r)
	}
	return s
}

// reportsTimeBefore1970 reports whether the only repair is of an index that begins or ends with such a
// time. No checksum covers a store time, so a corrupt one is copied, and the index takes it for its own corruption.
func reportsTimeBefore1970(s *store.Store) bool {
	if repaired := s.Recovery().Repaired; len(repaired) != 1 || !strings.HasPrefix(repaired[0], "index file ") {
		return false
	}
	for _, q := range s.Queues() {
		for _, off := range []message.QueueOffset{q.MinOffset, q.MaxOffset - 1} {
			if at, err := s.StoreTimeAt(q.Topic, q.QueueID, off); err == nil && at <= 0 {
				return true
			}
		}
	}
	return false
}

func messageAt(t *testing.T, s *store.Store, topic string, id int32, offset message.QueueOffset) message.Ext {
	t.Helper()
	r, err := s.Get(topic, id, offset, store.GetOptions{Max: 1})
	must(t, err)
	got, err := r.Messages()
	if err != nil || len(got) != 1 || got[0].QueueOffset != offset {
		t.Fatalf("%s/%d at %d: %+v, %v", topic, id, offset, r, err)
	}
	return got[0]
}

// content describes the new store: "T@2:cd" is a queue with two messages from offset 2 on.
func content(t *testing.T, fsys vfs.FS) string {
	t.Helper()
	return contentOf(t, openResult(t, fsys))
}

func contentOf(t *testing.T, s *store.Store) string {
	t.Helper()
	var queues []string
	for _, q := range s.Queues() {
		text := fmt.Sprintf("%s@%d:", q.Topic, q.MinOffset)
		for off := q.MinOffset; off < q.MaxOffset; off++ {
			text += string(messageAt(t, s, q.Topic, q.QueueID, off).Body)
		}
		queues = append(queues, text)
	}
	slices.Sort(queues)
	return strings.Join(queues, " ")
}
