package vfs

import (
	"path/filepath"
	"testing"
)

func TestVolumeNeedsAKernelThatReportsErrors(t *testing.T) {
	for release, want := range map[string]bool{"4.19.0-27-amd64": false, "5.16.20": false, "5.17.0": true, "6.1.0-fc": true, "": false} {
		if got := reportsSyncfsErrors(release); got != want {
			t.Errorf("%q: %v, want %v", release, got, want)
		}
	}
}

func TestNoVolumeWithoutADisk(t *testing.T) {
	for _, dir := range []string{"/proc", filepath.Join(t.TempDir(), "absent")} {
		if v := OpenVolume(OS(), dir); v != nil {
			t.Errorf("%s has a volume", dir)
		}
	}
}
