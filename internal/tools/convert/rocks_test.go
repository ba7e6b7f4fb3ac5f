package convert

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"math/bits"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	rocksPlainStore  = "5.5.1-rocksdb"
	rocksEngineStore = "5.5.1-rocksdb-engines"
	rocksPopTime     = 1798309653951 // of the pop in rocksEngineStore
)

// rocksRig is a golden store in /old, and its conversion.
type rocksRig struct {
	*testing.T
	fs       *memfs.FS
	settings map[string]string
	writes   uint64
}

func newRocksRig(t *testing.T, name string) *rocksRig {
	t.Parallel()
	r := &rocksRig{T: t, fs: memfs.New(), settings: map[string]string{}}
	must(t, golden.UnpackTo(r.fs, "/old", "takeover/"+name))
	return r
}

func (r *rocksRig) convert() (*Report, error) {
	o := testOptions(r.fs, "/old")
	o.Store.IndexSlots, o.Store.IndexEntries, o.Store.ConsumeQueueFileSize, o.Store.TimerLogFileSize = 500, 2000, 2000, 52000
	o.Setting = settingsOf(r.settings)
	return Convert(r.Context(), o)
}

func (r *rocksRig) mustConvert() {
	r.Helper()
	if report, err := r.convert(); err != nil {
		r.Fatalf("%v: %+v", err, report)
	} else if notes := strings.Join(report.Notes, "\n"); strings.Contains(notes, "RMQ_SYS_ROCKSDB") {
		r.Errorf("needless notes:\n%s", notes)
	}
}

// read returns "" for a missing file.
func (r *rocksRig) read(name string) string {
	data, _ := vfs.ReadFile(r.fs, filepath.FromSlash(name), 1<<20)
	return string(data)
}

func (r *rocksRig) write(rel, text string) {
	must(r, vfs.WriteFileAtomic(r.fs, filepath.Join("/old", rel), []byte(text)))
}

// set gives a key of a database a value, or deletes it, by a further write-ahead log.
func (r *rocksRig) set(database string, family byte, key string, value []byte) {
	r.writes++
	le := binary.LittleEndian
	rec := le.AppendUint32(le.AppendUint64([]byte{1}, 1<<30+r.writes), 1)
	if value == nil {
		rec = append(append(rec, 4, family, byte(len(key))), key...)
	} else {
		rec = slices.Concat(rec, []byte{5, family, byte(len(key))}, []byte(key), binary.AppendUvarint(nil, uint64(len(value))), value)
	}
	sum := bits.RotateLeft32(crc32.Checksum(rec, crc32.MakeTable(crc32.Castagnoli)), -15) + 0xa282ead8
	r.write(fmt.Sprintf("%s/%06d.log", database, 900+r.writes), string(append(le.AppendUint16(le.AppendUint32(nil, sum), uint16(len(rec)-1)), rec...)))
}

// waiting describes the half messages, pending timers and POP checkpoints of the new store.
func (r *rocksRig) waiting(s *store.Store) string {
	var found []string
	add := func(m *message.Ext) error {
		text, _ := m.Properties.Get(message.PropKeys)
		if _, _, _, offset, ok := pop.Popped(m); ok {
			text = fmt.Sprint("pop-", offset)
		}
		found = append(found, text)
		return nil
	}
	must(r, s.PendingTimers(r.Context(), "", add))
	for _, q := range slices.Concat(s.TopicQueues(message.HalfTopic), s.TopicQueues(metadata.RevivePrefix+"GoldenCluster")) {
		for off := q.MinOffset; off < q.MaxOffset; off++ {
			must(r, add(new(messageAt(r.T, s, q.Topic, q.QueueID, off))))
		}
	}
	slices.Sort(found)
	return strings.Join(found, " ")
}

func TestGoldenRocksDB(t *testing.T) {
	const user, forbidden = `users.json "worker"`, `subscriptionGroup.json "forbiddenTable":{"billing":{"Again":`
	for name, want := range map[string]struct {
		waiting string
		files   []string // each a name and a part of its text
	}{
		"5.1.4-rocksdb":        {},
		"5.2.0-rocksdb":        {},
		"5.3.2-rocksdb-double": {"pop-0 pop-2 pop-3 pop-4", []string{user, "acls.json 10.0.0.0/8"}},
		"5.4.0-rocksdb-killed": {"pop-0 pop-2 pop-3 pop-4 timer-2d txn-open", []string{user, forbidden}},
		"5.5.1-rocksdb-lmq":    {"", []string{`lmqConsumerOffset.json "lmqOffsetTable":{"%LMQ%a@%LMQ%g":3}`}},
		rocksPlainStore:        {waiting: "txn-committed txn-open txn-rolledback"}, // in the ordinary half topic from the start
		rocksEngineStore:       {"pop-0 pop-2 timer-2d txn-open", []string{user, `consumerOffset.json "Orders@workers":{"0":3}`}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRocksRig(t, name)
			r.mustConvert()
			s := openResult(t, r.fs)
			r.compare(s, golden.List(t, "takeover/"+name))
			if got := r.waiting(s); got != want.waiting {
				t.Errorf("waiting: %q, want %q", got, want.waiting)
			}
			for _, file := range want.files {
				r.wantInConfig(file)
			}
		})
	}
}

func (r *rocksRig) wantInConfig(nameAndPart string) {
	r.Helper()
	name, part, _ := strings.Cut(nameAndPart, " ")
	if text := r.read("/new/config/" + name); !strings.Contains(text, part) {
		r.Errorf("%s lacks %s: %.600s", name, part, text)
	}
}

// compare checks the new store against what the Java broker has listed.
func (r *rocksRig) compare(s *store.Store, list []golden.Listed) {
	dir := filepath.Join(testOut, rocksConfigDir)
	topics, err := metadata.OpenTopics(r.fs, dir, metadata.Defaults{}, nil)
	must(r, err)
	groups, err := metadata.OpenGroups(r.fs, dir, nil)
	must(r, err)
	offsets, err := metadata.OpenOffsets(r.fs, dir, nil)
	must(r, err)
	for _, l := range list {
		same := true
		switch {
		case l.Kind == "topic" && slices.Contains([]string{"Orders", "Again", "Old", "Late", "Empty"}, l.Topic):
			t, ok := topics.Get(l.Topic)
			same = ok && t.ReadQueueNums == l.ReadQueueNums
		case l.Kind == "group" && l.Group == strings.ToLower(l.Group):
			g, ok := groups.Get(l.Group)
			same = ok && g.RetryMaxTimes == l.RetryMaxTimes
		case l.Kind == "offset" && l.Group != "workers":
			offset, _ := offsets.Query(l.Group, l.Topic, l.Queue)
			same = offset == l.Offset
		case l.Kind == "queue" && l.Topic != message.TimerTopic:
			first, end, _ := s.QueueRange(l.Topic, l.Queue)
			same = int64(first) == l.Min && int64(end) == l.Max
		case l.Kind == "message":
			at, _ := s.PhysicalOffsetOf(l.Topic, l.Queue, message.QueueOffset(l.Offset))
			m, _ := s.MessageAt(at)
			same = int64(at) == l.Position && fmt.Sprintf("%x", sha256.Sum256(m.Body)) == l.BodySHA256
		}
		if !same {
			r.Errorf("the new store differs in %+v", l)
		}
	}
}

// The consumer has popped the offsets 0 to 2 from the Java broker, and acknowledged 1.
func TestRocksReceiptHandlesStayValid(t *testing.T) {
	r := newRocksRig(t, rocksEngineStore)
	r.mustConvert()
	now := func() int64 { return rocksPopTime + 600_000 }
	s, err := store.Open(t.Context(), testOut, &store.Options{FS: r.fs, Timers: true, Now: now, CleanInterval: -1})
	must(t, err)
	defer s.Close()
	offsets, err := metadata.OpenOffsets(r.fs, filepath.Join(testOut, rocksConfigDir), nil)
	must(t, err)
	tracker := pop.New(pop.Env{
		Store: s, Offsets: offsets, FS: r.fs, Dir: testOut, Cluster: "GoldenCluster", Broker: "broker-a", Now: now, Log: slog.New(slog.DiscardHandler),
		ReviveTopics: func() []string { return []string{metadata.RevivePrefix + "GoldenCluster"} }, Queues: func(string) int32 { return 2 },
	})
	must(t, tracker.Start(t.Context(), false))
	defer tracker.Stop()
	for offset, want := range []int{1, 0, 1} {
		h := popwire.Handle{PopTime: rocksPopTime, Invisible: 3600_000, Broker: "broker-a", Offset: message.QueueOffset(offset)}
		if got := tracker.AckLeading("workers", "Orders", []popwire.Handle{h}); got != want {
			t.Errorf("offset %d: %d acknowledged, want %d", offset, got, want)
		}
	}
}

// Each of these steps can take minutes.
func TestEveryLongStepHasProgress(t *testing.T) {
	r := newRocksRig(t, rocksEngineStore)
	o, steps := testOptions(r.fs, "/old"), map[string]bool{}
	o.Store.Progress = func(p store.Progress) { steps[p.Step] = true }
	_, err := Convert(t.Context(), o)
	must(t, err)
	for _, want := range []string{"reading consumequeue (default)", "reading kvStore (popState)", "converting the log", "building the timer wheel"} {
		if !steps[want] {
			t.Errorf("no %q in %v", want, steps)
		}
	}
}

func TestRocksStates(t *testing.T) {
	const timers, trans = 1, 2 // ids of column families
	number := func(n int64) string { return string(bigEndian(n)) }
	openHalf := number(45827) + "@Orders@7F000001000000000000000000178B68"
	topicsFile := func(storeType string, counter int) func(*rocksRig) {
		return func(r *rocksRig) {
			r.settings["storeType"] = storeType
			r.write("config/topics.json", "\ufeff"+fmt.Sprintf(`{"dataVersion":{"counter":%d},"topicConfigTable":{"Old":{"topicName":"Old","perm":4}}}`, counter))
		}
	}
	damage := func(rel string, change func(string) string) func(*rocksRig) {
		return func(r *rocksRig) { r.write(rel, change(r.read("/old/"+rel))) }
	}
	flip := func(s string) string { return s[:50] + "??" + s[52:] }
	for _, c := range []struct {
		name, store              string
		change                   func(*rocksRig)
		refusal, config, waiting string
	}{
		{name: "stale file", store: rocksPlainStore, change: topicsFile("defaultRocksDB", 7), config: `topics.json "Old":{"attributes"`},
		{name: "newer file", store: rocksPlainStore, change: topicsFile("defaultRocksDB", 8), config: `topics.json "perm":4},"Orders"`},
		{name: "stale database", store: rocksPlainStore, change: topicsFile("default", 1), config: `topics.json "perm":4}}}`},
		{name: "file or database", store: rocksPlainStore, change: topicsFile("", 8), refusal: "--accept metadata"},
		{name: "pulled is not consumed", store: rocksEngineStore, config: `consumerOffset.json "Orders@billing":{"0":9,`, change: func(r *rocksRig) {
			r.set(rocksConfigV2, 0, "\x01\x00\x02\x02\x00\x07billing\x01\x00\x06Orders\x01\x00\x00\x00\x00", bigEndian(int64(12)))
		}},
		{name: "databases lag after a kill", store: rocksEngineStore, waiting: "pop-0 pop-2 timer-2d txn-open", config: `consumerOffset.json "Orders@workers":{"0":0}`, change: func(r *rocksRig) {
			r.write("abort", "")
			r.set(rocksEngines, trans, openHalf, nil)
			r.set(rocksEngines, trans, rocksLastHalfKey, nil)
			r.set(rocksEngines, timers, rocksDeliveredKey, nil)
		}},
		{name: "transaction given up, pop overdue", store: rocksEngineStore, waiting: "pop-0 pop-2 pop-7 timer-2d", change: func(r *rocksRig) {
			r.set(rocksEngines, trans, openHalf, nil)
			r.set(rocksPopState, 1, "k", []byte(`{"popTime":5,"groupId":"g","topicId":"Orders","invisibleTime":9,"offset":7}`))
		}},
		{name: "expired timer", store: rocksPlainStore, refusal: "--accept expired", change: func(r *rocksRig) {
			r.set(rocksEngines, timers, number(rocksPopTime)+"key", bigEndian(int32(100), int64(0)))
		}},
		{name: "expired half message", store: rocksPlainStore, refusal: "--accept expired", change: func(r *rocksRig) {
			r.set(rocksEngines, trans, number(0)+"@T@id", make([]byte, 8))
		}},
		{name: "unknown table", store: rocksEngineStore, refusal: "--accept unknown-data", change: func(r *rocksRig) { r.set(rocksConfigV2, 0, "\x01\x00\x09\x02", []byte{}) }},
		{name: "unknown value", store: rocksPlainStore, refusal: `key "T": the form`, change: func(r *rocksRig) { r.set(rocksTopics, 0, "T", []byte("[]")) }},
		{name: "damaged table", store: rocksEngineStore, refusal: "000010.sst: corrupt at offset 0", change: damage("consumequeue/000010.sst", flip)},
		{name: "torn table", store: rocksEngineStore, refusal: "000011.sst: corrupt at offset 99", change: damage("kvStore/000011.sst", func(s string) string { return s[:99] })},
		{name: "torn manifest", store: rocksEngineStore, refusal: "MANIFEST-000005: corrupt", change: damage("config/rdb/MANIFEST-000005", func(s string) string { return s[:len(s)-30] })},
		// The queues have no write-ahead log whose number would show the loss.
		{name: "torn manifest of the queues", store: rocksPlainStore, refusal: "corrupt at offset", change: func(r *rocksRig) {
			damage("consumequeue/"+strings.TrimSpace(r.read("/old/consumequeue/CURRENT")), func(s string) string { return s[:len(s)-9] })(r)
		}},
		{name: "manifest of the queues torn by a crash", store: rocksEngineStore, waiting: "pop-0 pop-2 timer-2d txn-open", change: func(r *rocksRig) {
			r.write("abort", "")
			damage("consumequeue/MANIFEST-000005", func(s string) string { return s[:len(s)-9] })(r)
		}},
		{name: "copied without config", store: rocksEngineStore, refusal: "--accept metadata", change: func(r *rocksRig) {
			must(r, vfs.RemoveAll(r.fs, filepath.FromSlash("/old/config")))
		}},
		{name: "damaged log", store: rocksPlainStore, refusal: "000901.log: corrupt at offset 0", change: func(r *rocksRig) {
			r.set(rocksTopics, 0, strings.Repeat("T", 60), []byte("{}"))
			damage("config/topics/000901.log", flip)(r)
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRocksRig(t, c.store)
			c.change(r)
			if c.refusal != "" {
				_, err := r.convert()
				if _, gone := r.fs.Stat(testOut); err == nil || !strings.Contains(err.Error(), c.refusal) || !errors.Is(gone, fs.ErrNotExist) {
					t.Errorf("got %v, want %q and no result", err, c.refusal)
				}
				return
			}
			r.mustConvert()
			if c.config != "" {
				r.wantInConfig(c.config)
			}
			if c.waiting != "" {
				if got := r.waiting(openResult(t, r.fs)); got != c.waiting {
					t.Errorf("waiting: %q, want %q", got, c.waiting)
				}
			}
		})
	}
}

func FuzzRocksKeys(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x01\x01T\x01max\x01\x00\x00\x00\x00"), make([]byte, 16))
	f.Add([]byte("\x01\x00\x01\x02\x00\x01g\x01\x00\x01T\x01\x00\x00\x00\x00"), make([]byte, 8))
	f.Add([]byte("\x01\x00\x03\x02\x00\x01T"), []byte("\x01{}"))
	f.Add([]byte("12345678@g"), []byte(`{"offsetTable":{0:1}}`))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		r := rocks{source: &source{report: &Report{}}, config: newRocksConfig(), transactions: newRocksTransactions()}
		q := rocksQueueReader{sourceQueues: sourceQueues{queues: map[base.Queue]sourceQueue{}}}
		_, err := parseRocksPopped(value)
		for _, err := range []error{err, q.addEnd(key, value), q.addUnit(key, value), r.addConfigV2(key, value), r.config.offsets.Offsets.addOffsets(key, value), r.transactions.add(key, value)} {
			if err != nil && err != errRocksForm {
				t.Error(err)
			}
		}
	})
}

func TestRocksNamesTheRepeatedPops(t *testing.T) {
	for name, want := range map[string]bool{rocksEngineStore: true, "5.1.4-rocksdb": false} {
		t.Run(name, func(t *testing.T) {
			report, err := newRocksRig(t, name).convert()
			must(t, err)
			if notes := strings.Join(report.Notes, "\n"); strings.Contains(notes, "acknowledged messages of their last pop") != want {
				t.Errorf("notes:\n%s", notes)
			}
		})
	}
}
