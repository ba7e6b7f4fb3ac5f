package seeded

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestOverlaySaysThatItDoesNotFit(t *testing.T) {
	goroot := t.TempDir()
	if err := os.MkdirAll(filepath.Join(goroot, "src", "runtime"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(goroot, "src", "runtime", "runtime2.go"), []byte("package runtime\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	_, err := Overlay(goroot, ".")
	for _, want := range []string{"does not fit this version of Go", "runtime/runtime2.go"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
