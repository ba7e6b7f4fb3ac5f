package statictopic

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

const mappingFile = "/c/topicQueueMapping.json"

// diskWith has the file and, if a second text is given, its .bak.
func diskWith(texts ...string) vfs.FS {
	fs := memfs.New()
	for i, text := range texts {
		if err := errors.Join(fs.MkdirAll("/c"), vfs.WriteFileAtomic(fs, mappingFile+strings.Repeat(".bak", i), []byte(text))); err != nil {
			panic(err)
		}
	}
	return fs
}

func openWith(texts ...string) (*Table, error) { return Open(diskWith(texts...), "/c", nil) }

func TestJavasFileIsReadAndMirrored(t *testing.T) {
	master, err := openWith("\ufeff" + `{"topicQueueMappingInfoMap":{"T":` + javaMapping + "}}\r\n")
	slave, emptyErr := openWith("")
	if err != nil || emptyErr != nil {
		t.Fatal(err, emptyErr)
	}
	var all, none remoting.TopicConfigTable
	master.AddDetails(&all)
	if err := errors.Join(slave.Mirror(&all, false), slave.Mirror(&none, true)); err != nil || slave.Get("T").Leads[1] != 3 {
		t.Errorf("got %+v, %v", slave.Get("T"), err)
	}
	if err := slave.Mirror(&none, false); err != nil || slave.Get("T") != nil {
		t.Errorf("the slave keeps a deleted topic: %v", err)
	}
}

func TestDamagedFileIsRefused(t *testing.T) {
	for _, rest := range []string{`{"bna`, `null}}`, `{"totalQueues":1,"hostedQueues":{0:[]}}}}`} {
		if _, err := openWith(`{"topicQueueMappingInfoMap":{"T":` + rest); err == nil || !strings.Contains(err.Error(), "topicQueueMapping.json") {
			t.Errorf("%s: %v", rest, err)
		}
	}
}

func TestEmptyFileWithDamagedBackupIsRefused(t *testing.T) {
	if _, err := openWith("", `{"topicQueueMappingInfoMap":{"T":{"bna`); err == nil {
		t.Error("the static topics are given up")
	}
	if _, err := openWith("", ""); err != nil {
		t.Error(err)
	}
}

func TestDamagedFileIsReportedAndSetAside(t *testing.T) {
	const damaged, good = `{"topicQueueMappingInfoMap":{"T":{"bna`, `{"topicQueueMappingInfoMap":{"T":` + javaMapping + "}}"
	var log strings.Builder
	fs := diskWith(damaged, good)
	table, err := Open(fs, "/c", slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil || table.Get("T") == nil {
		t.Fatalf("the backup is not used: %v", err)
	}
	if !strings.Contains(log.String(), "level=ERROR") || !strings.Contains(log.String(), "topicQueueMapping.json") {
		t.Errorf("logged %q", log.String())
	}
	if err := table.Delete("T"); err != nil {
		t.Fatal(err)
	}
	for suffix, want := range map[string]string{".bak": good, ".damaged": damaged} {
		if got, err := vfs.ReadFile(fs, mappingFile+suffix, 1<<20); string(got) != want {
			t.Errorf("%s has %q, %v", suffix, got, err)
		}
	}
}
