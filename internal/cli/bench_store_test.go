package cli

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestBenchStore(t *testing.T) {
	b, dir := newBench(t), t.TempDir()
	store := func(code int, flags ...string) string {
		t.Helper()
		return b.must(code, append([]string{"bench", "store", "--dir", dir, "--mode=burst"}, flags...)...)
	}
	if got := store(exitOK, "--scale=0.0001", "--size=14", "--json"); !strings.HasPrefix(got, `{"name":"gantry","mode":"burst","messages":100,"bytes":22000,`) {
		t.Error(got)
	}
	if got := store(exitOK, "-n=10"); !strings.HasPrefix(got, "burst: 10 × 1024 bytes") {
		t.Error(got)
	}
	for _, flag := range []string{"--mode=fast", "--size=-1", "--writers=-1", "--batch=100000", "--scale=NaN", "-n=-1", "--dir=", "--set=storePathCommitLog=" + dir} {
		store(exitUsage, flag)
	}
	store(exitFailed, "--dir", filepath.Join(dir, "missing"))
	store(exitFailed, "-n=2000000000", "--size=4000000") // no disk has room
}
