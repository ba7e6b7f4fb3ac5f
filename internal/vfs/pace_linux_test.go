package vfs

import (
	"testing"
	"time"
)

func TestPaceTellsAQuickDiskOnABusyMachineFromASlowOne(t *testing.T) {
	var p pace
	if p.note(time.Second, 4096); !p.isQuick() {
		t.Error("one read makes a disk slow")
	}
	for _, c := range []struct {
		quickEvery int
		want       bool
	}{{1, true}, {20, false}, {5, true}, {1000, false}} {
		for i := range 1000 {
			took := 5 * time.Millisecond
			if i%c.quickEvery == 0 {
				took = 100 * time.Microsecond
			}
			p.note(took, 4096)
		}
		if p.isQuick() != c.want {
			t.Errorf("with one quick read in %d, the disk is quick: %t", c.quickEvery, !c.want)
		}
	}
}
