package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
)

func TestStoreConvert(t *testing.T) {
	b := newBench(t)
	b.unpack("/old", "takeover/4.9.4-dledger")
	conf := filepath.Join(t.TempDir(), "broker.conf")
	text := "\ufeffenableDLegerCommitLog=true\r\ndLegerSelfId=n0\r\nbrokerRole=SLAVE\r\nstorePathRootDir=/was\r\nstorePathCommitLog=/was/commitlog\r\n"
	if err := os.WriteFile(conf, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	says := func(out string, want ...string) {
		t.Helper()
		for _, w := range want {
			if !strings.Contains(out, w) {
				t.Errorf("%q is missing in\n%s", w, out)
			}
		}
	}
	b.must(exitUsage, "store", "convert", "/old")
	b.must(exitUsage, "store", "convert", "", "--dry-run")
	says(b.run("store", "convert", "/old", "--dry-run", "--accept", "lost_tail").stderr, "no obstacle has that name", "lost-tail")
	says(b.run("store", "convert", "/old/dledger-n0", "--dry-run").stderr, "name the directory above it")
	says(b.must(0, "store", "convert", "/old", "--dry-run", "--config", conf, "--out", "/新"), "can be converted: 58 messages",
		"Remove from broker.conf:\n  enableDLegerCommitLog\n  dLegerSelfId\n  storePathCommitLog\n", `\u65B0`, "brokerRole=ASYNC_MASTER")

	if err := vfs.WriteFileAtomic(b.fs, "/old/dledger-n0/checkpoint", []byte("committedIndex=60\n")); err != nil {
		t.Fatal(err)
	}
	says(b.must(exitFound, "store", "convert", "/old", "--out", "/new"), "was not converted", "lost-tail: ", "00000000000000032768@")
	says(b.must(0, "store", "convert", "/old", "--out", "/new", "--accept", "lost-tail", "--set", "brokerName=broker-a", "--json"), `"converted":true`, `"messages":58`, `"accepted":true`)
	b.must(0, "store", "verify", "/new")
	b.must(exitFailed, "store", "convert", "/old", "--out", "/new")
}

func TestStoreConvertAdvice(t *testing.T) {
	b := newBench(t)
	b.unpack("/old", "takeover/5.5.1-rocksdb-engines")
	const levels = "default delay levels"
	// One setting is not the broker's file.
	out := b.must(0, "store", "convert", "/old", "--dry-run", "--set", "storeType=defaultRocksDB")
	if !strings.Contains(out, levels) || !strings.Contains(out, "timerRocksDBEnable") {
		t.Errorf("without the file:\n%s", out)
	}
	out = b.must(0, "store", "convert", "/old", "--dry-run", "--config", writeFile(t, "broker.conf", "configManagerVersion=v2"))
	if strings.Contains(out, levels) || strings.Contains(out, "timerRocksDBEnable") {
		t.Errorf("with the file:\n%s", out)
	}
	if out := b.must(exitFound, "can-move", "/old"); strings.Contains(out, "config/users has to be converted") {
		t.Errorf("users need no conversion:\n%s", out)
	}
}
