//go:build unix

package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyItsOwnerReadsAnExport(t *testing.T) {
	name := filepath.Join(t.TempDir(), "messages.ndjson")
	out, err := createOut(name)
	if err == nil {
		err = out.finish()
	}
	if err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
}
