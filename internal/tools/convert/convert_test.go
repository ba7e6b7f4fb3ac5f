package convert

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestGoldenDLedger(t *testing.T) {
	for name, timers := range map[string]int{"4.9.4-dledger": 0, "4.9.4-dledger-mixed": 0, "5.5.1-dledger": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mem := memfs.New()
			must(t, golden.UnpackTo(mem, "/old", "takeover/"+name))
			before := mem.Fingerprint()
			o := Options{Sources: []string{"/old"}, Out: testOut, DryRun: true, Store: store.Options{FS: mem}}
			dry, err := Convert(t.Context(), o)
			if err != nil || mem.Fingerprint() != before {
				t.Fatalf("the dry run failed or wrote: %v, %+v", err, dry)
			}
			o.DryRun = false
			report, err := Convert(t.Context(), o)
			if err != nil || report.Messages != dry.Messages || report.Bytes != dry.Bytes {
				t.Fatalf("%v: %+v, after the dry run %+v", err, report, dry)
			}
			s := openResult(t, mem)
			compareWithList(t, s, golden.List(t, "takeover/"+name))
			pending := 0
			must(t, s.PendingTimers(t.Context(), "", func(*message.Ext) error { pending++; return nil }))
			if _, err := mem.Stat(filepath.Join(testOut, timer.WheelFile)); pending != timers || (err == nil) != (timers > 0) {
				t.Errorf("%d pending timers, want %d; wheel: %v", pending, timers, err)
			}
			must(t, vfs.RemoveAll(mem, testOut))
			if mem.Fingerprint() != before {
				t.Error("something beside the new store has changed")
			}
		})
	}
}

func compareWithList(t *testing.T, s *store.Store, list []golden.Listed) {
	ends, listed := map[base.Queue][2]int64{}, map[string]bool{}
	for _, q := range s.Queues() {
		ends[base.Queue{Topic: q.Topic, ID: q.QueueID}] = [2]int64{int64(q.MinOffset), int64(q.MaxOffset)}
	}
	for _, l := range list {
		switch key := (base.Queue{Topic: l.Topic, ID: l.Queue}); l.Kind {
		case "topic":
			listed[l.Topic] = true
		case "queue":
			if ends[key] != [2]int64{l.Min, l.Max} {
				t.Errorf("%v: offsets %v, want %d to %d", key, ends[key], l.Min, l.Max)
			}
			delete(ends, key)
		case "message":
			m := messageAt(t, s, l.Topic, l.Queue, message.QueueOffset(l.Offset))
			if fmt.Sprintf("%x", sha256.Sum256(m.Body)) != l.BodySHA256 || int64(s.Recovery().MinOffset) <= l.Position {
				t.Errorf("%+v has another body, or its old position is in the new log", l)
			}
		}
	}
	for key := range ends {
		if listed[key.Topic] {
			t.Errorf("the source had no queue %v", key)
		}
	}
}

// Each case changes a member whose topic T has the committed messages a to h, in two files.
func TestSources(t *testing.T) {
	const all = "T@0:abcdefgh"
	remove := func(m *testMember, rel string) { must(m.tb, vfs.RemoveAll(m.fs, filepath.Join(m.dir, rel))) }
	const body = 48 + 88 // in an entry
	for _, c := range []struct {
		name     string
		change   func(m *testMember)
		obstacle string
		want     string // the content, once the obstacle is accepted
		damage   int    // the entry at which the source is rejected
	}{
		{name: "uncommitted entries", want: all + "ij", change: func(m *testMember) { m.noUnits = true; m.send("T", "ij") }},
		{name: "empty entry of a new leader", want: all + "i", change: func(m *testMember) { m.term++; m.entry(nil, 0); m.send("T", "i") }},
		{name: "torn tail", want: all, change: func(m *testMember) {
			m.noUnits = true
			m.send("T", "i").writeLog(m.end-30, make([]byte, 30))
		}},
		{name: "entries of a former leader after the end", want: all + "i", change: func(m *testMember) {
			m.noUnits = true
			m.send("T", "xyz")
			m.end, m.starts, m.next["T"], m.term = m.starts[8], m.starts[:8], 8, 2
			m.send("T", "i")
		}},
		{name: "expired files", want: "T@8: U@4:ef", change: func(m *testMember) {
			m.send("U", "abcdef")
			remove(m, m.logFile(0))
			remove(m, m.logFile(testFileSize))
		}},
		{name: "deleted topic", want: "U@0:a", change: func(m *testMember) { remove(m.send("U", "a"), "consumequeue/T") }},
		{name: "topic created again", want: "T@0:x", change: func(m *testMember) {
			remove(m, "consumequeue/T")
			m.next["T"] = 0
			m.send("T", "x")
		}},
		{name: "queue lost in a crash", obstacle: obstacleMinority, want: all + " U@0:a", change: func(m *testMember) {
			remove(m.send("U", "a"), "consumequeue/T")
			m.text("abort", "")
		}},
		{name: "no queues", want: all, change: func(m *testMember) { remove(m, "consumequeue") }},
		{name: "records ahead of their slots", want: all + "ijk", change: func(m *testMember) {
			m.misnumbers = 5
			m.send("T", "ij").noUnits = true
			m.send("T", "k")
		}},
		{name: "record that Java skipped", obstacle: obstacleQueues, want: all + "i", change: func(m *testMember) {
			m.noUnits, m.next["T"] = true, 7
			m.send("T", "x").noUnits = false
			m.send("T", "i")
		}},
		{name: "committed entry lost", obstacle: obstacleLostTail, want: all, change: func(m *testMember) {
			m.noUnits = true
			m.send("T", "i").commit("n0").writeLog(m.starts[8]+body, []byte("?"))
		}},
		{name: "dispatched entry lost", obstacle: obstacleLostTail, want: all, change: func(m *testMember) {
			m.send("T", "i").writeLog(m.starts[8]+body, []byte("?"))
		}},
		{name: "unknown delay levels", obstacle: obstacleDelays, want: message.ScheduleTopic + "@0:d " + all, change: func(m *testMember) {
			m.put(message.Message{Topic: message.ScheduleTopic, Body: []byte("d"), Properties: message.NewProperties(message.PropDelay, "1")})
		}},
		{name: "follower", obstacle: obstacleMinority, want: all, change: func(m *testMember) { m.commit("n1") }},
		{name: "compaction", obstacle: obstacleCompaction, want: all, change: func(m *testMember) { m.text("compaction/compactionLog/T/0/x", "") }},
		{name: "tiered storage", obstacle: obstacleTiered, want: all, change: func(m *testMember) { m.text("tieredStore/x", "") }},
		{name: "damaged table", obstacle: obstacleFindings, want: all, change: func(m *testMember) { m.text("config/consumerOffset.json", "{{") }},
		{name: "damaged body", damage: 5, change: func(m *testMember) { m.writeLog(m.starts[5]+body, []byte("?")) }},
		{name: "damaged size", damage: 2, change: func(m *testMember) { m.writeLog(m.starts[2]+4, []byte{0x7f}) }},
		{name: "damaged index", damage: 6, change: func(m *testMember) { m.writeLog(m.starts[6]+15, []byte{9}) }},
		{name: "hole", damage: 3, change: func(m *testMember) { m.writeLog(m.starts[3], make([]byte, 200)) }},
		{name: "missing file", damage: 12, change: func(m *testMember) { remove(m.send("T", "ijklm"), m.logFile(testFileSize)) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := memfs.New()
			m := newTestMember(t, mem, "n0").send("T", "abcdefgh").commit("n0")
			c.change(m)
			before, o := mem.Fingerprint(), testOptions(mem, m.dir)
			report, err := Convert(t.Context(), o)
			if err != nil && mem.Fingerprint() != before {
				t.Errorf("files have changed despite %v", err)
			}
			if c.damage > 0 {
				at := m.starts[c.damage]
				if e, ok := errors.AsType[*base.CorruptError](err); !ok || e.File != filepath.Join(m.dir, m.logFile(at)) || e.Offset != at%testFileSize {
					t.Fatalf("got %v, want damage at position %d", err, at)
				}
				return
			}
			if c.obstacle != "" {
				if !errors.Is(err, ErrObstacle) || !strings.HasSuffix(err.Error(), "--accept "+c.obstacle) {
					t.Fatalf("got %v, %+v; want the obstacle %s", err, report, c.obstacle)
				}
				o.Accept = []string{c.obstacle}
				report, err = Convert(t.Context(), o)
			}
			if err != nil {
				t.Fatalf("%v: %+v", err, report)
			}
			if got := content(t, mem); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// An ordinary log with property CRCs comes first. Its half message is committed under DLedger.
func TestMixedLogAndCommits(t *testing.T) {
	mem := memfs.New()
	m := newTestMember(t, mem, "n0")
	half := message.Message{Topic: message.HalfTopic, Body: []byte("h"), BornTimestamp: testTime}
	enc := message.Encoder{PropertyCRC: true}
	rec, err := enc.Append(nil, &half)
	must(t, err)
	enc.Patch(rec, 0, testFileSize, testTime)
	m.write("commitlog/00000000000000001024", testFileSize, 0, message.AppendBlank(rec, int32(testFileSize-len(rec))))
	m.end, m.next[half.Topic], m.noUnits = 2*testFileSize, 1, true
	halves := []message.PhysicalOffset{testFileSize}
	for range 20 {
		halves = append(halves, m.put(half))
	}
	const expired = 100
	for _, at := range append(halves, expired) {
		m.put(message.Message{Topic: "T", Body: half.Body, SysFlag: message.TxCommit, PreparedTransactionOffset: at})
	}
	if report, err := Convert(t.Context(), testOptions(mem, m.dir)); err != nil {
		t.Fatalf("%v: %+v", err, report)
	}
	s := openResult(t, mem)
	for i := range message.QueueOffset(len(halves) + 1) {
		var want message.PhysicalOffset
		if int(i) < len(halves) {
			want = messageAt(t, s, half.Topic, 0, i).PhysicalOffset
		}
		if got := messageAt(t, s, "T", 0, i).PreparedTransactionOffset; got != want {
			t.Errorf("commit %d points at %d, want %d", i, got, want)
		}
	}
	sealed, err := vfs.ReadFile(mem, fmt.Sprintf("%s/commitlog/%020d", testOut, s.Recovery().MinOffset), testFileSize)
	must(t, err)
	_, err = message.Check(sealed[:len(rec)], s.Recovery().MinOffset, message.CheckOptions{RequirePropertyCRC: true})
	must(t, err)
}

func TestSeveralDataDirectories(t *testing.T) {
	mem := memfs.New()
	m := newTestMember(t, mem, "n0").send("T", "abcdefgh").commit("n0")
	for i, dir := range []string{"/n0/a", "/b"} {
		name := m.logFile(int64(i) * testFileSize)
		must(t, mem.MkdirAll(dir))
		must(t, mem.Rename(filepath.Join(m.dir, name), filepath.Join(dir, filepath.Base(name))))
	}
	o := testOptions(mem, m.dir)
	if _, err := Convert(t.Context(), o); err == nil || !strings.Contains(err.Error(), settingDataPath) {
		t.Fatalf("without the setting: %v", err)
	}
	o.Setting = settingsOf(map[string]string{settingDLedger: "true", settingRootDir: "/was", settingDataPath: "/was/a,/b"})
	o.HasConfig = true
	report, err := Convert(t.Context(), o)
	must(t, err)
	if got := content(t, mem); got != "T@0:abcdefgh" || !slices.Equal(report.RemoveSettings, []string{settingDLedger, settingDataPath}) {
		t.Errorf("%s, %+v", got, report)
	}
}

func TestFilesKeepTheirAge(t *testing.T) {
	m := &testMember{tb: t, fs: vfs.OS(), dir: t.TempDir(), id: "n0", next: map[string]int64{}, noUnits: true}
	m.text("config/delayOffset.json", `{"offsetTable":{}}`)
	o := testOptions(m.fs, m.send("T", "ab").dir)
	o.Out = t.TempDir()
	_, err := Convert(t.Context(), o)
	must(t, err)
	info, err := os.Stat(filepath.Join(o.Out, "commitlog", "00000000000000001024"))
	must(t, err)
	if got := info.ModTime().Unix(); got != testTime/1000 {
		t.Errorf("modified at %d, want %d", got, testTime/1000)
	}
}

// Whatever bytes of the log change, a conversion that succeeds has every committed message.
func FuzzDamagedLog(f *testing.F) {
	for pos := 0; pos < 1400; pos += 37 {
		f.Add(uint16(pos), []byte{0x55})
	}
	f.Fuzz(func(t *testing.T, pos uint16, data []byte) {
		mem := memfs.New()
		m := newTestMember(t, mem, "n0").send("T", "abcdefgh").commit("n0")
		m.writeLog(int64(pos)%(2*testFileSize), data)
		if _, err := Convert(t.Context(), testOptions(mem, m.dir)); err != nil {
			return
		}
		if got := contentOf(t, openExcusing(t, mem, reportsTimeBefore1970)); got != "T@0:abcdefgh" {
			t.Errorf("got %s", got)
		}
	})
}
