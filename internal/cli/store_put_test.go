package cli

import (
	"strings"
	"testing"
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
