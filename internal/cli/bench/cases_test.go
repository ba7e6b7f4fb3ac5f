package bench

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/gantrymq/gantry/store"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// usersDir returns a directory with a file that must be its only entry when the test ends.
func usersDir(t *testing.T) string {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "checkpoint"), nil, 0o600))
	t.Cleanup(func() {
		if entries, _ := os.ReadDir(dir); len(entries) != 1 || entries[0].Name() != "checkpoint" {
			t.Errorf("the directory holds %v", entries)
		}
	})
	return dir
}

func TestEveryCaseRuns(t *testing.T) {
	for _, c := range Cases {
		t.Run(c.Mode, func(t *testing.T) {
			t.Parallel()
			c.Messages, c.Queries, c.For = 37, 37, 0
			r, err := c.Run(t.Context(), usersDir(t), false)
			must(t, err)
			for _, r := range append(r.Limits, r) {
				if r.Messages != 37 || r.Mode != c.Mode || r.Name == "" || r.PerSecond <= 0 {
					t.Errorf("%+v", r)
				}
			}
			if runtime.GOOS == "linux" && (r.Memory == 0 || r.CPU == 0 && c.Rate == 0 || len(r.Limits) == 0 && c.Mode != "query") {
				t.Errorf("memory, CPU time or limit is missing: %+v", r)
			}
		})
	}
}

func TestInterruptLeavesNothing(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	c := Case{Messages: 1_000_000, Size: 1, Writers: 2, Batch: 1}
	c.store = func(ctx context.Context, c Case, dir string) (Result, error) {
		return c.withStore(ctx, dir, func(s *store.Store) (Result, error) {
			interrupt()
			return c.put(ctx, s, 0)
		})
	}
	if r, err := c.Run(ctx, usersDir(t), false); !errors.Is(err, context.Canceled) || r.Messages > 2*inARow {
		t.Fatalf("%d messages, %v", r.Messages, err)
	}
}

func TestLimitsWriteAsManyBytesAsTheStore(t *testing.T) {
	for _, noKeys := range []bool{false, true} {
		c := Case{Messages: 101, Size: 7, Writers: 3, Batch: 8, noKeys: noKeys}
		_, err := c.withStore(t.Context(), t.TempDir(), func(s *store.Store) (Result, error) {
			r, err := c.put(t.Context(), s, 0)
			if _, end := s.Range(); int64(end) != c.logBytes() || len(s.Queues()) != storeQueues {
				t.Errorf("%d bytes in %d queues, want %d bytes", end, len(s.Queues()), c.logBytes())
			}
			return r, err
		})
		must(t, err)
	}
}
