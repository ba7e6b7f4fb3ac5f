package migrate_test

import (
	"errors"
	"fmt"
	"log/slog"
	"path"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/storage/migrate"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/store"
)

// pending has the directories of release 0.3.0 that compat/testdata/record-pending.sh describes. The messages of
// their topic T have 197 bytes each.
const pending = "12eddb56-pending"

// A site is a store directory on a disk in memory.
type site struct {
	t    *testing.T
	disk *memfs.FS
	dir  string
}

// recorded returns a directory that a release has written, with some files in config/ replaced.
func recorded(t *testing.T, release, name string, files map[string]string) site {
	s := site{t, memfs.NewCrashable(1), "/data/" + name}
	s.must(golden.UnpackTo(s.disk, "/data", "releases/"+release))
	for name, content := range files {
		s.write(name, content)
	}
	return s
}

func (s site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s site) path(name string) string { return path.Join(s.dir, statefile.Dir, name) }

func (s site) write(name, content string) {
	s.t.Helper()
	s.must(vfs.WriteFileAtomic(s.disk, s.path(name), []byte(content)))
}

func (s site) has(name string) bool { return !vfs.IsMissing(s.disk, s.path(name)) }

// after returns what a crash at this moment leaves.
func (s site) after(policy memfs.Policy) site { return site{s.t, s.disk.CrashClone(policy), s.dir} }

// options are those of a store that does nothing of its own accord.
func (s site) options() *store.Options {
	return &store.Options{FS: s.disk, NoIndex: true, NoDelivery: true, CleanInterval: -1, WriteWithoutMmap: true}
}

// open opens and closes the store, and returns the bodies of its messages by queue.
func (s site) open(o *store.Options) map[string][]string {
	s.t.Helper()
	st, err := store.Open(s.t.Context(), s.dir, o)
	s.must(err)
	bodies := make(map[string][]string)
	for _, q := range st.Queues() {
		name := fmt.Sprint(q.Topic, "/", q.QueueID)
		for at := q.MinOffset; at < q.MaxOffset; at++ {
			got, err := st.Get(q.Topic, q.QueueID, at, store.GetOptions{Max: 1})
			s.must(err)
			messages, err := got.Messages()
			s.must(err)
			bodies[name] = append(bodies[name], string(messages[0].Body))
		}
	}
	s.must(st.Close())
	return bodies
}

// config returns the decoded files in config/. It leaves out what a crash or a stop changes without a migration.
func (s site) config() map[string]any {
	s.t.Helper()
	entries, err := s.disk.List(s.path(""))
	s.must(err)
	files := make(map[string]any)
	for _, e := range entries {
		isLeftover := strings.HasSuffix(e.Name, ".bak") || strings.HasSuffix(e.Name, ".tmp")
		if isLeftover || e.Name == statefile.RecoveredEnd.Name {
			continue
		}
		files[e.Name] = "no JSON"
		_, _, _ = javajson.Load(s.disk, s.path(e.Name), func(v any) { files[e.Name] = v })
	}
	return files
}

// want checks a value in a file of config/, which the file's name and the names of members lead to.
func (s site) want(at, want string) {
	s.t.Helper()
	var got, wanted any = s.config(), nil
	for name := range strings.SplitSeq(at, " ") {
		members, _ := got.(map[string]any)
		got = members[name]
	}
	s.must(javajson.Unmarshal([]byte(want), &wanted))
	if d := cmp.Diff(wanted, got); d != "" {
		s.t.Errorf("%s (-want +got):\n%s", at, d)
	}
}

func (s site) wantMigrated() {
	s.t.Helper()
	s.want("format.json format", fmt.Sprint(migrate.Current()))
	for name := range s.config() {
		if migrate.Removes(name) {
			s.t.Errorf("%s is left", name)
		}
	}
}

// A migration is a directory that some step has to convert. want is by the argument of site.want.
type migration struct {
	dir         string
	files, want map[string]string
}

const (
	forkOf040 = `{"version":7,"run":"A","forks":[{"at":394,"hours":9},{"at":788,"hours":3,"earlyHours":21,"offsetsTo":394,"absentBytes":591}],` +
		`"predecessors":[{"run":"fork","offsetsTo":394}]}`
)

var migrations = map[string]migration{
	"a group has begun on a full disk": {dir: "reserve", want: map[string]string{
		"consumerOffset.json offsetTable":                    `{"%RETRY%CG@CG":{0:0},"T@CG":{0:1},"%RETRY%late@late":{0:0},"T@late":{0:2}}`,
		"subscriptionGroup.json subscriptionGroupTable late": `{"groupName":"late","consumeMessageOrderly":false}`,
		"tablesVersion.json":                                 `null`,
	}},
	"first offsets replace nothing": {dir: "reserve",
		files: map[string]string{
			"firstOffsets": `{"group":"CG","ordered":true,"offsets":{"T":{"0":2,"1":3}}}` + "\n" + `{"group":"torn","offs` + "\n" +
				`{"group":"fifo","ordered":true,"offsets":{"T":{"0":1}}}` + "\n\x00\x00",
		},
		want: map[string]string{
			"consumerOffset.json offsetTable":                                          `{"%RETRY%CG@CG":{0:0},"T@CG":{0:1,1:3},"T@fifo":{0:1}}`,
			"subscriptionGroup.json subscriptionGroupTable CG consumeMessageOrderly":   `false`,
			"subscriptionGroup.json subscriptionGroupTable fifo consumeMessageOrderly": `true`,
		}},
	"first offsets beside LMQs": {dir: "reserve",
		files: map[string]string{
			"firstOffsets":           `{"group":"%LMQ%g","offsets":{"%LMQ%a":{"0":1},"%LMQ%b":{"0":2}}}` + "\n",
			"lmqConsumerOffset.json": `{"offsetTable":{},"lmqOffsetTable":{"%LMQ%a@%LMQ%g":5}}`,
		},
		want: map[string]string{
			"lmqConsumerOffset.json":                               `{"offsetTable":{"%LMQ%b@%LMQ%g":{0:2}},"lmqOffsetTable":{"%LMQ%a@%LMQ%g":5}}`,
			"subscriptionGroup.json subscriptionGroupTable %LMQ%g": `null`,
		}},
	"a group is absent": {dir: "absent", want: map[string]string{"tablesVersion.json": `{"alone":true,"forks":[{"at":394}]}`}},
	"an absent group has been back": {dir: "absent",
		files: map[string]string{"absentGroups.json": `{"T@CG":{"0":0}}`}, want: map[string]string{"tablesVersion.json": `null`}},
	"an old master is awaited": {dir: "awaiting", want: map[string]string{
		"tablesVersion.json forks":        `[{"at":394},{"at":788,"earlyHours":24,"offsetsTo":394}]`,
		"tablesVersion.json predecessors": `null`,
		"tablesVersion.json version":      `1799085743728`,
	}},
	"a group is lost": {dir: "lost", want: map[string]string{"tablesVersion.json forks": `[{"at":394},{"at":788,"earlyHours":24,"offsetsTo":394}]`}},
	"a lost group has an offset again": {dir: "lost",
		files: map[string]string{"lostGroups.json": `{"T@CG":{"0":0}}`}, want: map[string]string{"tablesVersion.json forks": `[{"at":394}]`}},
	"the table of lost groups is corrupt": {dir: "lost",
		files: map[string]string{"lostGroups.json": `{"T@lost":{"0":2}`},
		want:  map[string]string{"lostGroups.json.damaged": `"no JSON"`, "tablesVersion.json forks": `[{"at":394}]`}},
	"0.4.0 has made the fork": {dir: "awaiting",
		files: map[string]string{"absentGroups.json": `{}`, "tablesVersion.json": forkOf040},
		want: map[string]string{
			"tablesVersion.json": `{"version":7,"run":"A","forks":[{"at":197,"hours":3},{"at":394,"hours":9},{"at":788,"hours":3,"earlyHours":21,"offsetsTo":394}]}`,
		}},
}

func eachMigration(t *testing.T, test func(s site, wantResult func(site))) {
	for name, m := range migrations {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(recorded(t, pending, m.dir, m.files), func(s site) {
				s.wantMigrated()
				for at, want := range m.want {
					s.want(at, want)
				}
			})
		})
	}
}

func TestStepsAreHarmlessToRepeat(t *testing.T) {
	eachMigration(t, func(s site, wantResult func(site)) {
		for range 2 {
			s.open(s.options())
			wantResult(s)
			s.must(statefile.Format.In(s.disk, s.dir).Remove())
		}
	})
}

// crashAtEachWrite checks that each crash during the migration leads to the same messages and files as none.
func (s site) crashAtEachWrite() {
	whole, recovery := s.after(memfs.KeepAll), 0
	o := whole.options()
	counted := faultfs.New(whole.disk)
	o.FS, o.Events.Recovered = counted, func(store.Recovery) { recovery = counted.Changes() }
	wantMessages, wantConfig := whole.open(o), whole.config()
	whole.wantMigrated()

	for k, hasCrashed := recovery, true; hasCrashed; k++ {
		running := s.after(memfs.KeepAll)
		faulty := faultfs.CrashAt(running.disk, k)
		o := running.options()
		o.FS = faulty
		st, err := store.Open(s.t.Context(), s.dir, o)
		hasCrashed = faulty.Crashed()
		if err == nil {
			faulty.Crash()
			_ = st.Close() // it fails, and writes nothing
		} else if !hasCrashed {
			s.t.Fatal(err)
		}
		for _, policy := range []memfs.Policy{memfs.LoseUnsynced, memfs.KeepAll, memfs.NewestFirst, memfs.LoseRandomPages | memfs.Torn} {
			left := running.after(policy)
			if d := cmp.Diff(wantMessages, left.open(left.options())) + cmp.Diff(wantConfig, left.config()); d != "" {
				s.t.Fatalf("a crash at write %d, %v (-want +got):\n%s", k, policy, d)
			}
		}
	}
}

func TestCrashAtEachWriteOfAStep(t *testing.T) {
	eachMigration(t, func(s site, _ func(site)) { s.crashAtEachWrite() })
}

func TestCrashAtEachWriteForEveryRelease(t *testing.T) {
	for _, release := range []string{"d561750", "03bff58", "a6646012", "6ee19cd3", "12eddb56", "2b162693", "93e358a9"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			s := recorded(t, release, "single", nil)
			s.crashAtEachWrite()
			if testing.Short() {
				return
			}
			entries, err := s.disk.List("/data")
			s.must(err)
			for _, e := range entries {
				if s.dir = "/data/" + e.Name; e.IsDir() && e.Name != "single" && s.has(statefile.Topics.Name) {
					s.crashAtEachWrite()
				}
			}
		})
	}
}

func TestReadOnlyStoreMigratesItsOverlay(t *testing.T) {
	s := recorded(t, pending, "lost", nil)
	var log strings.Builder
	o, before := s.options(), s.disk.Fingerprint()
	o.ReadOnly, o.Logger = true, slog.New(slog.NewTextHandler(&log, nil))
	s.open(o)
	if s.disk.Fingerprint() != before {
		t.Error("the directory has changed")
	}
	if !strings.Contains(log.String(), "groups=[lost]") || strings.Contains(log.String(), "migrate to") {
		t.Errorf("the steps have not run to their end:\n%s", &log)
	}
}

// Without the offsets a group might skip messages, so only a look at the store goes on.
func TestStepThatFailsKeepsItsInput(t *testing.T) {
	s := recorded(t, pending, "reserve", map[string]string{"consumerOffset.json": "{", "consumerOffset.json.bak": "{"})
	if _, err := store.Open(t.Context(), s.dir, s.options()); !errors.Is(err, store.ErrCorrupt) || !strings.Contains(err.Error(), "put a good copy") {
		t.Errorf("got %v, want the advice for a corrupt table", err)
	}
	o := s.options()
	o.ReadOnly = true
	if got := s.open(o)["T/0"]; len(got) != 2 {
		t.Errorf("a look finds the messages %q, want two", got)
	}
	s.write("consumerOffset.json", `{"offsetTable":{}}`)
	s.open(s.options())
	s.want("consumerOffset.json offsetTable T@late", `{0:2}`)
}

// fill leaves the directory as a crash on a full disk does. After a clean stop, such a disk has no room for the abort file.
func (s site) fill() {
	s.must(checkpoint.CreateAbort(s.disk, s.dir, 1))
	s.disk.SetCapacity(s.disk.Used())
}

// The file of first offsets has the room that the steps need.
func TestDirectoryOf030IsMigratedOnAFullDisk(t *testing.T) {
	for _, name := range []string{"a group has begun on a full disk", "a group is absent", "a group is lost"} {
		m := migrations[name]
		s := recorded(t, pending, m.dir, nil)
		reserve, err := vfs.ReadFile(s.disk, s.path("firstOffsets"), 1<<20)
		s.must(err)
		s.write("firstOffsets", string(reserve)) // unpacking has made holes of the zeros
		s.fill()
		s.open(s.options())
		for at, want := range m.want {
			s.want(at, want)
		}
	}
}

func TestMigrationWaitsForRoom(t *testing.T) {
	for name, files := range map[string]map[string]string{
		"only the number": nil,
		"a fork":          {"tablesVersion.json": forkOf040},
	} {
		t.Run(name, func(t *testing.T) {
			s := recorded(t, "2b162693", "single", files)
			s.fill()
			st, err := store.Open(t.Context(), s.dir, s.options())
			s.must(err)
			if s.has(statefile.Format.Name) {
				t.Error("the number was saved")
			}
			s.disk.SetCapacity(0)
			s.must(st.Close())
			s.open(s.options())
			s.wantMigrated()
		})
	}
}

// The number of a directory must not hide a step that has found no room, although the number itself has.
func TestNumberIsNotSavedBeforeAStepThatWaits(t *testing.T) {
	s := recorded(t, "2b162693", "single", map[string]string{"tablesVersion.json": forkOf040})
	faulty, o := faultfs.New(s.disk), s.options()
	faulty.Fail(faultfs.OpCreate, s.path("tablesVersion.json.tmp"), faultfs.ErrNoSpace)
	o.FS = faulty
	s.open(o)
	s.want("format.json", "null")
}

// The broker corrects the offsets after a crash only while the note of that crash fits them.
func TestNoteOfACrashStillFitsTheOffsets(t *testing.T) {
	s := recorded(t, pending, "reserve", nil)
	s.open(s.options())
	if end, ok := checkpoint.ReadRecoveredEnd(s.disk, s.dir, nil); !ok || end.IsClean || !end.HasSameOffsets(s.disk, s.dir) {
		t.Errorf("the note is %+v, %v", end, ok)
	}
}

func TestUnknownFormatIsRejectedUnchanged(t *testing.T) {
	for content, want := range map[string]struct {
		kind error
		fix  string
	}{
		fmt.Sprintf(`{"format":%d,"more":1}`, migrate.Current()+1): {store.ErrUnsupported, "use that release"},
		``:               {store.ErrCorrupt, "remove the file"},
		`{}`:             {store.ErrCorrupt, "remove the file"},
		`{"format":"2"}`: {store.ErrCorrupt, "remove the file"},
		`{"format":-1}`:  {store.ErrCorrupt, "remove the file"},
	} {
		s := recorded(t, pending, "reserve", map[string]string{"format.json": content})
		before := s.disk.Fingerprint()
		for _, isReadOnly := range []bool{false, true} {
			o := s.options()
			o.ReadOnly = isReadOnly
			_, err := store.Open(t.Context(), s.dir, o)
			if !errors.Is(err, want.kind) || !strings.Contains(err.Error(), want.fix) || !strings.Contains(err.Error(), "format.json") {
				t.Errorf("%q: got %v, want %v and %q", content, err, want.kind, want.fix)
			}
		}
		if s.disk.Fingerprint() != before {
			t.Errorf("%q: the directory has changed", content)
		}
	}
}

func TestOnlyTheLaterStepsRun(t *testing.T) {
	s := recorded(t, pending, "lost", map[string]string{"format.json": `{"format":2}`})
	s.open(s.options())
	if !s.has("firstOffsets") || s.has("lostGroups.json") {
		t.Errorf("the files are %v", s.config())
	}
	s.want("format.json format", fmt.Sprint(migrate.Current()))
}
