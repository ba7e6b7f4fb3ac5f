package cli

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// javaHasEmptied leaves in /s the clean stop of a Java broker that has deleted the topic Emptied and created it again.
func (b *bench) javaHasEmptied() {
	for _, topic := range []string{"Kept", "Emptied"} {
		b.must(exitOK, append([]string{"store", "put", "/s", topic, "--body", "of" + topic}, smallSizes...)...)
	}
	f, err := checkpoint.Open(b.fs, "/s/checkpoint", nil)
	if err != nil {
		b.t.Fatal(err)
	}
	times, _ := f.Load()
	topics := `{"topicConfigTable":{"Kept":{"readQueueNums":1,"writeQueueNums":1},"Emptied":{"readQueueNums":1,"writeQueueNums":1}}}`
	err = errors.Join(f.Save(times, nil), f.Close(), vfs.RemoveAll(b.fs, "/s/consumequeue/Emptied"), b.fs.Remove(statefile.Format.PathIn("/s")),
		vfs.WriteFileAtomic(b.fs, statefile.Topics.PathIn("/s"), []byte(topics)))
	if err != nil {
		b.t.Fatal(err)
	}
}

func TestToolsKeepATopicDeletedThatJavaHasDeleted(t *testing.T) {
	for lines, dir := range map[string]string{
		"store verify /s":                                                "/s",
		"store rebuild /s --in-place":                                    "/s",
		"store rebuild /s --out /new":                                    "/new",
		"store repair /s --out /new":                                     "/new",
		"store backup /s --out /backup;store restore /backup --out /new": "/new",
	} {
		t.Run(lines, func(t *testing.T) {
			b := newBench(t)
			b.javaHasEmptied()
			for line := range strings.SplitSeq(lines, ";") {
				b.must(exitOK, strings.Fields(line)...)
			}
			b.must(exitOK, "store", "verify", dir)
			for topic, exists := range map[string]bool{"Kept": true, "Emptied": false} {
				if got := b.run("store", "get", dir, topic, "0"); strings.Contains(got.stdout, "of"+topic) != exists {
					t.Errorf("%s: %+v", topic, got)
				}
			}
		})
	}
}

func TestVerifyAndBackupNoticeAFlippedBitInAStateFile(t *testing.T) {
	b := newBench(t)
	b.must(exitOK, append([]string{"store", "put", "/s", "T", "--body", "x"}, smallSizes...)...)
	file := statefile.Offsets.In(b.fs, "/s")
	topics := `{"topicConfigTable":{"T":{"readQueueNums":1,"writeQueueNums":1}}}`
	if err := errors.Join(statefile.Topics.In(b.fs, "/s").Save([]byte(topics)), file.Save([]byte(`{"offsetTable":{"T@G":{0:0}}}`)), file.Secure()); err != nil {
		t.Fatal(err)
	}
	b.must(exitOK, "store", "verify", "/s")
	data, err := vfs.ReadFile(b.fs, file.Path, 1<<20)
	if err = errors.Join(err, vfs.WriteFileAtomic(b.fs, file.Path, bytes.Replace(data, []byte("0:0"), []byte("0:1"), 1))); err != nil {
		t.Fatal(err)
	}
	if out := b.must(exitFound, "store", "verify", "/s"); !strings.Contains(out, "does not match its checksum") {
		t.Error(out)
	}
	b.must(exitOK, "store", "backup", "/s", "--out", "/backup")
	b.must(exitOK, "store", "restore", "/backup", "--out", "/new")
	b.must(exitOK, "store", "repair", "/s", "--out", "/repaired")
	b.must(exitOK, "store", "verify", "/repaired")
	type offsets struct{ OffsetTable map[string]map[int]int }
	got := offsets{}
	if err := statefile.Load(statefile.Offsets.In(b.fs, "/new"), nil, func(o offsets) { got = o }); err != nil || len(got.OffsetTable) != 1 || got.OffsetTable["T@G"][0] != 0 {
		t.Errorf("the restored offsets are %v, %v", got, err)
	}
}
