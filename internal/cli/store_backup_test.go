package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/platform"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func TestBackupAndRestore(t *testing.T) {
	b := newBench(t)
	says := func(code int, text string, args ...string) {
		t.Helper()
		if o := b.run(append([]string{"store"}, args...)...); o.code != code || !platform.Contains(o.stdout+o.stderr, text) {
			t.Errorf("store %v: exit code %d, want %d and %q:\n%s%s", args, o.code, code, text, o.stdout, o.stderr)
		}
	}
	var times []string
	for range 3 {
		b.store("/data", 10)
		b.now = b.now.Add(time.Hour)
		times = append(times, fmt.Sprint(b.now.UnixMilli()))
		taken := jsonLines[backupJSON](t, b.must(exitOK, "store", "backup", "/data", "--out", "/backup", "--json"))[0]
		if taken.Copy != int64(len(times)) || taken.NewLogBytes > taken.MaxPhysicalOffset/taken.Copy+200 {
			t.Errorf("got %+v", taken)
		}
		b.now = b.now.Add(time.Hour)
	}
	says(exitOK, "restore points 1 to 3", "backups", "list", "/backup")
	says(exitOK, "restore point 2, log from 0", "backups", "list", "/backup", "--all")
	says(exitOK, "OK: 3 restore points", "backups", "check", "file:///backup")
	says(exitOK, "verified: 30 messages", "restore", "/backup", "--out", "/newest")
	says(exitOK, "", "diff", "/data", "/newest")
	says(exitOK, "verified: 20 messages", "restore", "/backup", "--out", "/by-time", "--to", "-3h30m")
	says(exitOK, `"messages":10`, "restore", "/backup", "--out", "/by-number", "--copy", "1", "--json")
	says(exitFound, "it ends 30m0s earlier", "restore", "/backup", "--out", "/x", "--to", "-30m")
	says(exitFailed, "was restored", "backup", "/newest", "--out", "/backup")
	says(exitOK, "Would delete 2 restore points", "backups", "prune", "/backup", "--keep", "1", "--dry-run")
	says(exitOK, "--before is "+b.now.AddDate(0, 0, -1).Format("2006-01-02T15:04:05"), "backups", "prune", "/backup", "--before", b.now.AddDate(0, 0, -1).Format("20060102150405"))
	says(exitUsage, "is in the future", "backups", "prune", "/backup", "--before", b.now.AddDate(0, 0, 2).Format("20060102"))
	says(exitOK, "Deleted 1 restore point", "backups", "prune", "/backup", "--before", times[1])
	says(exitFound, "it begins with restore point 2", "restore", "/backup", "--out", "/x", "--to", times[0])

	if err := b.fs.MkdirAll("/data/config/topics/db"); err != nil {
		t.Fatal(err)
	}
	says(exitOK, "topics is not copied", "backup", "/data", "--out", "/backup")
	if err := vfs.WriteFileAtomic(b.fs, "/backup/copies/0000000000000000000/0000000000000000004", []byte("rot")); err != nil {
		t.Fatal(err)
	}
	says(exitFound, "restore point 4: ", "backups", "check", "/backup")
	says(exitFound, "restore point 3, log", "backups", "list", "/backup", "--all")
	says(exitFound, "restore point 4 is lost", "restore", "/backup", "--out", "/rest")
	says(exitOK, "", "diff", "/data", "/rest")
	says(exitOK, "verified: 30 messages", "restore", "/backup", "--out", "/x", "--copy", "3")

	says(exitUsage, "--out is missing", "backup", "/data")
	says(exitUsage, "inside the store", "backup", "/data", "--out", "/data/backup")
	says(exitUsage, "gs: is not supported", "backup", "/data", "--out", "gs://bucket")
	says(exitUsage, "inside the backup", "restore", "/backup", "--out", "/backup/x")
	says(exitUsage, "exclude each other", "restore", "/backup", "--out", "/y", "--copy", "3", "--to", "-1h")
	says(exitUsage, "give either", "backups", "prune", "/backup")
	says(exitFailed, "is not empty", "restore", "/backup", "--out", "/data")
	says(exitFailed, "no such directory", "backup", "/nothing", "--out", "/other")
	for _, args := range [][]string{{"list"}, {"list", "--all"}, {"check"}, {"prune", "--keep", "1"}} {
		says(exitFailed, "there is no backup in /nothing", append([]string{"backups", args[0], "/nothing"}, args[1:]...)...)
	}
}

func TestBackupHasTheArchiveOrNamesWhatItLacks(t *testing.T) {
	b := &archiveBench{bench: newBench(t)}
	b.objects = objects.Dir(b.fs, "/archive")
	b.generation("Orders", oldGeneration, 0, 2)
	o := store.Options{FS: b.fs, CommitLogFileSize: 4096, ConsumeQueueFileSize: 400, IndexSlots: 16, IndexEntries: 256}
	b.check(outdir.WithStore(t.Context(), "/data", o, func(s *store.Store) error {
		for range 3 { // each in a file of its own
			_, err := s.Put(t.Context(), &message.Message{Topic: "Orders", Body: make([]byte, 3000)})
			b.check(err)
		}
		return b.fs.MkdirAll("/data/config")
	}))
	b.check(errors.Join(b.fs.Remove("/data/commitlog/00000000000000000000"), b.fs.Remove("/data/commitlog/00000000000000004096")))
	b.check(vfs.WriteFileAtomic(b.fs, "/data/config/topics.json", []byte(`{"topicConfigTable":{"Orders":{"topicName":"Orders","attributes":{"archive.id":"`+oldGeneration+`"}}}}`)))
	const lacks = "topic Orders, queue 0: the restore point is missing the offsets 0 to 1"
	for _, step := range []struct {
		args string
		code int
		says string
	}{
		{"backup /data --out /backup", exitFound, lacks},
		{"backups check /backup", exitFound, lacks},
		{"restore /backup --out /a", exitFound, lacks},
		{"backup /data --out /backup --set archiveLocation=/archive", exitOK, "Restore point 2"},
		{"backups check /backup", exitOK, "OK"},
		{"restore /backup --out /b", exitOK, "Broker-a+1 has 2 archived messages"},
		{"restore /backup --out /c --set archiveLocation=/new --set brokerName=c", exitOK, "new/c has 2 archived messages"},
		{"restore /backup --out /d --share-archive", exitUsage, "archiveLocation"},
		{"restore /backup --out /d --share-archive --set archiveLocation=/archive", exitOK, "topic Orders reads the original's archive"},
	} {
		if o := b.run(strings.Fields("store " + step.args)...); o.code != step.code || !strings.Contains(o.stdout+o.stderr, step.says) {
			t.Errorf("%+v: exit code %d:\n%s%s", step, o.code, o.stdout, o.stderr)
		}
	}
}

// Without any setting, the restored store has the messages and queues that opening the original shows.
func TestBackupOfJavaStores(t *testing.T) {
	golden.EveryNth(t, tier.Stride(1, 19), func(t *testing.T, name string) {
		if strings.HasSuffix(name, "multipath") || strings.HasSuffix(name, "lmqgap") {
			t.Skip("it needs a setting, or Java's queues lack messages of the log")
		}
		b := newBench(t)
		b.unpack("/java", name)
		taken := b.run("store", "backup", "/java", "--out", "/backup")
		restored := b.run("store", "restore", "/backup", "--out", "/restored")
		if taken.code != exitOK || restored.code != exitOK {
			if b.run("store", "verify", "/java").code != exitFound || taken.code > exitFound || restored.code != exitFound {
				t.Errorf("backup: %d %s\nrestore: %d %s", taken.code, taken.stderr, restored.code, restored.stderr)
			}
			return
		}
		queues := func(dir string) []store.QueueInfo {
			s, err := store.Open(t.Context(), dir, &store.Options{FS: b.fs, ReadOnly: true})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			return slices.DeleteFunc(s.Queues(), func(q store.QueueInfo) bool { return q.MaxOffset == 0 })
		}
		if diff := cmp.Diff(queues("/java"), queues("/restored")); diff != "" {
			t.Errorf("queues (-original +restored):\n%s", diff)
		}
	})
}
