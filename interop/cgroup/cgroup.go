// Package cgroup runs the processes of tests under a memory limit, and measures their memory.
// It needs Linux and root.
package cgroup

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/memlimit"
)

// Limit returns a command line that runs args in a new cgroup. If none can be made, it returns args and false.
func Limit(t *testing.T, limit int64, args []string) ([]string, bool) {
	group := newCgroup(t, limit)
	if group == "" {
		return args, false
	}
	return append([]string{"sh", "-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, group}, args...), true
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

// newCgroup makes a cgroup without swap, and returns its directory or "". It lies within the
// test's own. Under v2 it lies beside it, since a group with processes cannot have limited ones.
func newCgroup(t *testing.T, limit int64) string {
	own, ok := memlimit.FindGroup(text("/proc/self/cgroup"), text("/proc/self/mountinfo"))
	parent, files := own.Dir, []string{"memory.limit_in_bytes", "memory.swappiness"}
	if own.V2 {
		files = []string{"memory.max", "memory.swap.max"}
		if own.Dir != own.Mount {
			parent = filepath.Dir(own.Dir)
		}
	}
	if !ok {
		return ""
	}
	dir, err := os.MkdirTemp(parent, "gantry-test-")
	if err == nil {
		t.Cleanup(func() {
			if err := os.Remove(dir); err != nil {
				t.Error(err)
			}
		})
		err = os.WriteFile(filepath.Join(dir, files[0]), strconv.AppendInt(nil, limit, 10), 0)
	}
	if err != nil {
		t.Logf("no cgroup: %v", err)
		return ""
	}
	_ = os.WriteFile(filepath.Join(dir, files[1]), []byte("0"), 0) // the kernel may have no swap
	return dir
}
