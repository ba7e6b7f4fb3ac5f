package cli

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	oldGeneration, newGeneration = "00000000000000aa", "00000000000000bb"
	archiveBegun                 = 1_790_000_000_000
)

// Blocks have two records, and segments ten.
var archiveLimits = archive.Limits{Block: 200, Size: 1 << 20, RawSize: 1 << 20, Records: 10}

// archiveBench is a store directory /s whose archive has the offsets 0 to 29 of two queues of Orders.
// Message n of the log is offset n/2 of queue n%2, was stored at second n, and has the key k(n%7).
type archiveBench struct {
	*bench
	objects objects.Store
	old     archive.Generation
}

func newArchiveBench(t *testing.T) *archiveBench {
	b := &archiveBench{bench: newBench(t)}
	b.must(exitOK, append([]string{"store", "put", "/s", "Orders", "--body", "x"}, smallSizes...)...)
	b.objects = objects.Dir(b.fs, "/s/archive")
	b.old = b.generation("Orders", oldGeneration, 0, 30)
	return b
}

func (b *archiveBench) check(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *archiveBench) generation(topic, id string, from, to message.QueueOffset) archive.Generation {
	ctx, g := b.t.Context(), archive.Generation{Objects: b.objects, Broker: "Broker-a", Topic: topic, ID: id}
	b.check(g.Create(ctx, archiveBegun+int64(from)))
	for queueID := range int32(2) {
		q := g.Queue(queueID)
		b.check(q.SetMark(ctx, archive.Mark{Began: from}))
		w := q.NewWriter(archive.State{End: from}, archiveLimits)
		for off := from; off < to; off++ {
			n := 2*int64(off) + int64(queueID)
			m := message.Message{Topic: topic, QueueID: queueID, Body: fmt.Append(nil, id[14:], n), Properties: message.NewProperties(message.PropKeys, fmt.Sprint("k", n%7))}
			record, err := (&message.Encoder{LongTopics: true}).Append(nil, &m)
			b.check(err)
			message.Patch(record, off, message.PhysicalOffset(500*n), archiveBegun+1000*n)
			full, err := w.Add(archive.Record{Offset: off, Count: 1, Bytes: record})
			if b.check(err); full || off == to-1 {
				b.check(w.Flush(ctx, off+1))
			}
		}
	}
	return g
}

// segment returns the name of the i-th segment of queue 0.
func (b *archiveBench) segment(i int) string {
	names := objectstest.Names(b.t, b.objects, b.old.Folder()+"0/", "")
	return b.old.Folder() + "0/" + names[len(names)-2-i]
}

// change replaces an object, or deletes it if edit returns nil.
func (b *archiveBench) change(name string, edit func([]byte) []byte) {
	data, err := b.objects.Read(b.t.Context(), name, 0, -1)
	b.check(err)
	b.check(b.objects.Delete(b.t.Context(), name))
	if data = edit(data); data != nil {
		b.check(b.objects.Create(b.t.Context(), name, data))
	}
}

type exportedLine struct {
	Body           string
	QueueID        int32
	StoreTimestamp int64
}

func (b *archiveBench) bodies(code int, flags ...string) (bodies []string) {
	b.t.Helper()
	for _, m := range jsonLines[exportedLine](b.t, b.must(code, append([]string{"archive", "export", "/s"}, flags...)...)) {
		bodies = append(bodies, m.Body)
	}
	return bodies
}

func numbered(prefix string, from, to, step int) (bodies []string) {
	for n := from; n < to; n += step {
		bodies = append(bodies, fmt.Sprint(prefix, n))
	}
	return bodies
}

func TestArchiveLs(t *testing.T) {
	t.Parallel()
	b := newArchiveBench(t)
	long := "%RETRY%" + strings.Repeat("G", 240)
	b.generation(long, newGeneration, 5, 6)
	b.check(b.old.Queue(1).SetMark(t.Context(), archive.Mark{First: 13}))
	b.check(b.old.Queue(1).Sweep(t.Context(), 13))
	before := b.tree("/s")
	lines := jsonLines[archivedQueueJSON](t, b.must(exitOK, "archive", "ls", "/s", "--json"))
	if len(lines) != 6 || lines[0].Topic != long || lines[3].Type != "generation" || lines[3].Bytes != lines[4].Bytes+lines[5].Bytes || lines[5].Bytes == 0 {
		t.Fatalf("%+v", lines)
	}
	want := archivedQueueJSON{"queue", "Broker-a", "Orders", oldGeneration, 1, 13, 30, archiveBegun + 27_000, archiveBegun + 59_000, 2, lines[5].Bytes, false}
	if diff := cmp.Diff(want, lines[5]); diff != "" {
		t.Error(diff)
	}
	text := b.must(exitOK, "archive", "ls", "file:///s/archive", "--topic", "Orders", "--broker", "Broker-a")
	if !strings.HasPrefix(text, "Orders on Broker-a: generation "+oldGeneration) || strings.Count(text, "\n") != 4 {
		t.Error(text)
	}
	if got := b.must(exitOK, "archive", "verify", "/s"); !strings.HasPrefix(got, "OK: 52 intact messages in 4 queues of 2 generations, 7 segments") {
		t.Error(got)
	}
	if got := b.bodies(exitOK); len(got) != 30+17+2 || !cmp.Equal(before, b.tree("/s")) {
		t.Errorf("exported %d messages, or changed the archive", len(got))
	}
}

func TestArchiveRefusals(t *testing.T) {
	t.Parallel()
	b := newArchiveBench(t)
	b.must(exitOK, append([]string{"store", "put", "/plain", "T", "--body", "x"}, smallSizes...)...)
	for _, verb := range []string{"ls", "verify", "export"} {
		for args, code := range map[string]int{
			"/none": exitFailed, "/plain": exitFound, "/s/commitlog": exitFound, "/s --topic orders": exitFound, "/s --broker b": exitFound,
			"/s --generation " + newGeneration + ":" + oldGeneration: exitFound, "/s --generation x": exitUsage, "/s --topic=": exitUsage,
			"gs://bucket": exitUsage, "s3://key:SECRET@bucket": exitUsage,
		} {
			got := b.run(append([]string{"archive", verb}, strings.Fields(args)...)...)
			if got.code != code || got.stdout != "" || got.stderr == "" || strings.Contains(got.stderr, ":SECRET") {
				t.Errorf("%s %s: %+v, want exit code %d", verb, args, got, code)
			}
		}
		// A disk that fails is neither corruption nor an archive that is shorter.
		broken := faultfs.New(b.fs)
		broken.Fail(faultfs.OpRead, filepath.Base(b.segment(0)), faultfs.ErrIO)
		(&bench{t: t, fs: broken, now: b.now}).must(exitFailed, "archive", verb, "/s")
	}
}

func TestArchiveExport(t *testing.T) {
	t.Parallel()
	b := newArchiveBench(t)
	second := func(n int) string { return fmt.Sprint(archiveBegun + 1000*int64(n)) }
	for flags, want := range map[string][]string{
		"": numbered("aa", 0, 60, 1), "--key k3": numbered("aa", 3, 60, 7), "--body ^aa5.": numbered("aa", 50, 60, 1), "--tag none": nil,
		"--from " + second(17) + " --to " + second(42): numbered("aa", 17, 43, 1),
	} {
		if got := b.bodies(exitOK, strings.Fields(flags)...); !slices.Equal(got, want) {
			t.Errorf("%s: got %v, want %v", flags, got, want)
		}
	}
	want := jsonLines[exportedLine](t, b.must(exitOK, "archive", "export", "/s"))
	for _, format := range []string{"ndjson", "csv"} {
		file := filepath.Join(t.TempDir(), "out")
		b.must(exitOK, "archive", "export", "/s", "--format", format, "--out", file)
		b.must(exitFailed, "archive", "export", "/s", "--out", file)
		text, err := os.ReadFile(file)
		b.check(err)
		b.mustIn(exitOK, string(text), append([]string{"store", "import", "/" + format, "--keep-times"}, smallSizes...)...)
		if diff := cmp.Diff(want, jsonLines[exportedLine](t, b.must(exitOK, "store", "export", "/"+format))); diff != "" {
			t.Errorf("%s: %s", format, diff)
		}
	}

	b.generation("Orders", newGeneration, 25, 35)
	if got := b.run("archive", "export", "/s"); strings.Count(got.stdout, "\n") != 80 || !strings.Contains(got.stderr, "may be duplicates") {
		t.Errorf("two generations: %+v", got)
	}
	joined := slices.Concat(numbered("aa", 0, 50, 1), numbered("bb", 50, 70, 1))
	if got := b.bodies(exitOK, "--generation", newGeneration+":"+oldGeneration); !slices.Equal(got, joined) {
		t.Errorf("joined generations: %v", got)
	}
}

func TestArchiveDamage(t *testing.T) {
	t.Parallel()
	const tablesEnd = 72 + 5*52 + 12 // of a segment with five blocks and one page
	castagnoli := crc32.MakeTable(crc32.Castagnoli)
	flip := func(at int) func([]byte) []byte {
		return func(data []byte) []byte { data[(at+len(data))%len(data)] ^= 1; return data }
	}
	// wrong is flip by a faulty writer, whose checksums fit.
	wrong := func(at int) func([]byte) []byte {
		return func(data []byte) []byte {
			flip(at)(data)
			page := data[len(data)-int(binary.BigEndian.Uint32(data[tablesEnd-8:])):]
			binary.BigEndian.PutUint32(data[tablesEnd-4:], crc32.Checksum(page, castagnoli))
			binary.BigEndian.PutUint32(data[tablesEnd:], crc32.Checksum(data[:tablesEnd], castagnoli))
			return data
		}
	}
	remove := func([]byte) []byte { return nil }
	for _, c := range []struct {
		name    string
		segment int
		object  string // instead
		edit    func([]byte) []byte
		rules   string
		lost    int // messages that export skips; -1: it notices nothing
	}{
		{"missing segment", 1, "", remove, "unreadable", 10},
		{"missing first segment", 0, "", remove, "unreadable", 10},
		{"head", 1, "", flip(30), "unreadable", 10},
		{"head of the last segment", 2, "", flip(30), "extent unreadable", 10},
		{"block", 1, "", flip(tablesEnd + 20), "unreadable", 2},
		{"cut", 1, "", func(data []byte) []byte { return data[:len(data)-100] }, "unreadable index", 2},
		{"longer", 1, "", func(data []byte) []byte { return append(data, 0) }, "tables", -1},
		{"page", 1, "", flip(-1), "index", -1},
		{"wrong key", 1, "", wrong(-21), "index", -1},
		{"wrong time", 1, "", wrong(72 + 15), "tables", -1},
		{"wrong count", 1, "", wrong(31), "tables", -1},
		{"mark", 0, "0/first/9999999999999999999.json", flip(9), "extent", 0},
		{"missing mark", 0, "0/first/9999999999999999999.json", remove, "extent", 0},
		{"description", 0, "topic.json", remove, "description", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := newArchiveBench(t)
			name := b.segment(c.segment)
			if c.object != "" {
				name = b.old.Folder() + c.object
			}
			b.change(name, c.edit)
			var rules []string
			findings := jsonLines[findingJSON](t, b.must(exitFound, "archive", "verify", "/s", "--json"))
			for _, f := range findings[:len(findings)-1] {
				if rules = append(rules, strings.TrimPrefix(f.Rule, "archive.")); !strings.HasPrefix(name, f.File) || f.Repair == "" {
					t.Errorf("%+v is not about %s", f, name)
				}
			}
			if got := strings.Join(rules, " "); got != c.rules {
				t.Errorf("rules %q, want %q: %+v", got, c.rules, findings)
			}
			code := exitFound
			if c.lost < 0 {
				code = exitOK
			}
			if got := b.bodies(code); len(got) != 60-max(c.lost, 0) {
				t.Errorf("exported %d messages", len(got))
			}
		})
	}
}

// The broker compacts or expires queue 0 when the command is about to open a file for the n-th time.
func TestArchiveChangesBesideTheCommands(t *testing.T) {
	tier.Slow(t, "changes the archive at every read of three commands")
	t.Parallel()
	for name, change := range map[string]func(*archiveBench, archive.Queue){
		"compaction": func(b *archiveBench, q archive.Queue) {
			_, err := q.Compact(t.Context(), archive.State{End: 30}, archive.Compaction{Limits: archive.DefaultLimits, MaxKeys: 100})
			b.check(err)
		},
		"expiry": func(b *archiveBench, q archive.Queue) {
			b.check(q.SetMark(t.Context(), archive.Mark{First: 23}))
			b.check(q.Sweep(t.Context(), 23))
		},
	} {
		for _, verb := range []string{"ls", "verify", "export"} {
			for n, hit := 1, true; hit; n++ {
				b := newArchiveBench(t)
				beside := faultfs.New(b.fs)
				rule := beside.Inject(faultfs.Rule{
					Ops: faultfs.OpOpen, Match: func(c faultfs.Call) bool { return strings.Contains(filepath.ToSlash(c.Name), "/0/") },
					Nth: n, Count: 1, Hook: func(faultfs.Call) { change(b, b.old.Queue(0)) },
				})
				got := (&bench{t: t, fs: beside, now: b.now}).run("archive", verb, "/s")
				if got.code != exitOK || verb == "export" && slices.ContainsFunc(numbered(`"aa`, 46, 60, 1), func(body string) bool { return strings.Count(got.stdout, body+`"`) != 1 }) {
					t.Errorf("%s with %s at %d: %d\n%s%.500s", verb, name, n, got.code, got.stderr, got.stdout)
				}
				hit = rule.Hits() > 0
			}
		}
	}
}

func TestArchiveOfAStoreFollowsItsSettings(t *testing.T) {
	b := newArchiveBench(t)
	b.objects = objects.Dir(b.fs, "/far")
	b.generation("Orders", newGeneration, 0, 1)
	for location, want := range map[string]string{"/s": newGeneration, "/s/archive": oldGeneration} {
		if out := b.must(exitOK, "archive", "ls", location, "--set", "archiveLocation=/far"); !strings.Contains(out, want) {
			t.Errorf("%s: %s", location, out)
		}
	}
}

func TestArchiveVerifyFindsWhatIsAbsent(t *testing.T) {
	t.Parallel()
	b := newArchiveBench(t)
	wantFinding := func(text string) {
		t.Helper()
		if got := b.must(exitFound, "archive", "verify", "/s"); !strings.Contains(got, text) {
			t.Errorf("verify says %s, want %q", got, text)
		}
	}
	b.check(b.old.Queue(1).NoteBegun(t.Context(), archive.Mark{}))
	b.generation("Orders", newGeneration, 30, 31)
	b.check(vfs.WriteFileAtomic(b.fs, "/s/topics.json", fmt.Appendf(nil, `{"topicConfigTable":{"Orders":{"attributes":{"archive.id":"%s:%s"}}}}`, newGeneration, oldGeneration)))
	b.check(errors.Join(b.fs.MkdirAll("/s/config"), b.fs.Rename("/s/topics.json", "/s/config/topics.json")))
	b.must(exitOK, "archive", "verify", "/s")

	b.check(vfs.RemoveAll(b.fs, "/s/archive/"+b.old.Folder()+"1"))
	wantFinding(b.old.Folder() + "1/ is not there")
	b.check(b.old.Delete(t.Context()))
	wantFinding("archive.generation")
}

func TestArchiveVerifyFindsAQueueThatAnEarlierReleaseHasNotRecorded(t *testing.T) {
	t.Parallel()
	b := newArchiveBench(t)
	b.check(b.fs.MkdirAll("/s/config"))
	b.check(vfs.WriteFileAtomic(b.fs, "/s/config/topics.json", fmt.Appendf(nil, `{"topicConfigTable":{"Orders":{"attributes":{"archive.id":"%s"}}}}`, oldGeneration)))
	b.check(vfs.RemoveAll(b.fs, "/s/archive/"+b.old.Folder()+"0"))
	b.must(exitOK, "archive", "verify", "/s") // the log has all of the queue

	s, err := store.Open(t.Context(), "/s", &store.Options{FS: b.fs})
	b.check(err)
	_, err = s.Purge(t.Context(), store.Purge{Topic: "Orders", Before: math.MaxInt64})
	b.check(errors.Join(err, s.Close()))
	if got := b.must(exitFound, "archive", "verify", "/s"); !strings.Contains(got, b.old.Folder()+"0/ is not there") {
		t.Errorf("verify says %s", got)
	}
	if got := b.run("archive", "verify", "/s/archive"); !strings.Contains(got.stderr, "not checked whether a whole queue is absent") {
		t.Errorf("without the store, verify says %+v", got)
	}
}
