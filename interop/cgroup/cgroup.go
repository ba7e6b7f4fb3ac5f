// Package cgroup runs the processes of tests under a memory limit, and measures their memory.
// It needs Linux and root.
package cgroup

import (
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/bench/cgroup"
	"github.com/gantrymq/gantry/internal/base"
)

// Limit returns a command line that runs args in a new cgroup. If none can be made, it returns args and false.
func Limit(t *testing.T, limit int64, args []string) ([]string, bool) {
	group, err := cgroup.New(limit)
	if err != nil {
		t.Logf("no cgroup: %v", err)
		return args, false
	}
	t.Cleanup(func() {
		if err := group.Remove(); err != nil {
			t.Error(err)
		}
	})
	return group.Command(args), true
}

// WatchPeak raises peak to the bytes of anonymous memory that a process has, until ended is closed.
func WatchPeak(pid int, ended <-chan struct{}, peak *atomic.Int64) {
	base.Every(ended, 20*time.Millisecond, func() {
		_, rest, _ := strings.Cut(text(fmt.Sprintf("/proc/%d/status", pid)), "RssAnon:")
		var kib int64
		_, _ = fmt.Sscan(rest, &kib) // the process may have ended
		peak.Store(max(peak.Load(), kib<<10))
	})
}

func text(name string) string {
	data, _ := os.ReadFile(name) // callers treat a missing file as an empty one
	return string(data)
}
