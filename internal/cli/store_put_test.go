package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
)

func TestPutAndImportRefuseControlCharacters(t *testing.T) {
	b := newBench(t)
	small := []string{"--set", "mappedFileSizeCommitLog=1MiB", "--set", "maxHashSlotNum=500", "--set", "maxIndexNum=2000"}
	got := b.run(append([]string{"store", "put", "/new", "a\nb", "--body", "x"}, small...)...)
	if got.code == exitOK || !strings.Contains(got.stderr, `control character: "a\nb"`) {
		t.Errorf("put: %+v", got)
	}
	lines := `{"topic":"a\u001bb","body":"x"}` + "\n" + `{"topic":"Good","body":"y"}` + "\n"
	b.mustIn(exitFound, lines, append([]string{"store", "import", "/new"}, small...)...)
	if _, all := b.export("/new"); len(all) != 1 || all[0].Topic != "Good" {
		t.Errorf("the store holds %+v", all)
	}
}

// TestToolsNoteLostEndOfReplica: a tool that writes a new checkpoint takes away the only
// sign that a log was longer, and a replica must not pass for an intact one then.
func TestToolsNoteLostEndOfReplica(t *testing.T) {
	for _, tc := range []struct{ command, dir string }{
		{"put /s Orders --body three", "/s"},
		{"rebuild /s --in-place", "/s"},
		{"rebuild /s --out /n", "/n"},
	} {
		for _, state := range []struct{ replica, lost bool }{{true, true}, {true, false}, {false, true}} {
			b := newBench(t)
			put := append([]string{"store", "put", "/s", "Orders", "--body", "text", "--json"}, smallSizes...)
			b.must(exitOK, put...)
			last := jsonLines[putJSON](t, b.must(exitOK, put...))[0]
			var err error
			if state.replica {
				err = errors.Join(b.fs.MkdirAll("/s/config"), vfs.WriteFileAtomic(b.fs, "/s/config/replicas.json", []byte("{}")))
			}
			if state.lost {
				const name = "/s/commitlog/00000000000000000000"
				log, readErr := vfs.ReadFile(b.fs, name, 1<<30)
				clear(log[last.CommitLogOffset:])
				err = errors.Join(err, readErr, vfs.WriteFileAtomic(b.fs, name, log))
			}
			if err != nil {
				t.Fatal(err)
			}
			got := b.run(strings.Fields("store " + tc.command)...)
			if _, err := b.fs.Stat(tc.dir + "/config/mayLackMessages"); (err == nil) != (state.replica && state.lost) {
				t.Errorf("%s, %+v: the note: %v; %+v", tc.command, state, err, got)
			}
		}
	}
}
