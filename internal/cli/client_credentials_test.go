package cli

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestBrokenToolsFileStopsNoCommand(t *testing.T) {
	home := t.TempDir()
	if err := os.CopyFS(home, fstest.MapFS{"conf/tools.yml": {Data: []byte("accessKey: [")}}); err != nil {
		t.Fatal(err)
	}
	t.Setenv("ROCKETMQ_HOME", home)
	newServerBench(t).serve().must(exitOK, "send", "Orders", "--body", "x")
}
