package cli

import (
	"errors"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
)

func TestVerifyCallsNoMessageLostThatARebuildBringsBack(t *testing.T) {
	b := newBench(t)
	b.must(exitOK, append([]string{"store", "put", "/s", "Orders", "--body", "intact"}, smallSizes...)...)
	f, err := b.fs.Open("/s/consumequeue/Orders/0/00000000000000000000", vfs.ReadWrite)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte{1}, 2) // a high byte of the position
	if err = errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
	out := b.must(exitFound, "store", "verify", "/s")
	if verdict, _, _ := strings.Cut(out, "\n"); strings.Contains(verdict, "lost") || !strings.Contains(verdict, "gantry store rebuild") || strings.Contains(out, "was cut") {
		t.Error(out)
	}
	b.must(exitOK, "store", "rebuild", "/s", "--out", "/new")
	b.must(exitOK, "store", "verify", "/new")
	if out := b.must(exitOK, "store", "get", "/new", "Orders", "0"); !strings.Contains(out, "intact") {
		t.Error(out)
	}
}
