//go:build amd64 || arm64

package store

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/message"
)

// TestFailedWriteOfZerosOnExt4 has a real kernel fail the zeros, and nothing else. The image of the
// file system is sparse, and lies on a tmpfs that is full while the zeros are written.
func TestFailedWriteOfZerosOnExt4(t *testing.T) {
	tier.Full(t, "it mounts file systems")
	below := t.TempDir()
	if err := unix.Mount("tmpfs", below, "tmpfs", 0, "size=64m"); err != nil {
		t.Skipf("mounting needs root: %v", err)
	}
	t.Cleanup(func() { must(t, unix.Unmount(below, unix.MNT_DETACH)) })
	disk := newExt4In(t, below)
	fs := faultfs.New(vfs.OS())
	opts := killOptions("sync").with(func(o *Options) { o.FS, o.CommitLogFileSize, o.CheckpointInterval = fs, 16<<20, time.Hour })
	dir := filepath.Join(disk.dir(), "store")
	s, err := Open(t.Context(), dir, opts)
	must(t, err)

	var l ledger
	put := func() error {
		n := l.next()
		res, err := s.Put(t.Context(), &message.Message{Topic: "TopicTest", Body: []byte(crashBody(n)), Properties: message.NewProperties("KEYS", crashKey(n))})
		if err == nil {
			l.ack(res, false, n)
		}
		return err
	}
	// The second step of zeros waits until the disk is about to fail.
	reached, proceed := make(chan struct{}), make(chan struct{})
	fs.Inject(faultfs.Rule{Ops: faultfs.OpWriteback, Nth: 2, Count: 1, Hook: func(faultfs.Call) { close(reached); <-proceed }})
	for waiting := true; waiting; {
		must(t, put())
		select {
		case <-reached:
			waiting = false
		default:
		}
	}
	must(t, s.WaitDispatched(t.Context()))
	filler := filepath.Join(below, "filler")
	if err := os.WriteFile(filler, make([]byte, 64<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("fill the tmpfs: %v", err)
	}
	close(proceed)
	awaitWrites(t, fs, filepath.Join(dir, "commitlog", fmt.Sprintf("%020d", 0)))
	must(t, os.Remove(filler))

	if err := put(); !errors.Is(err, ErrReadOnly) {
		t.Errorf("the put after the failed write: %v", err)
	}
	s.abandon()
	must(t, disk.restore())
	verifyCut(t, dir, opts.with(func(o *Options) { o.FS = nil }), &l, "failed zeros")
}

// awaitWrites waits until the second writeback of a file has begun, and all of its writes have ended.
// It opens the file anew, which leaves the report of a failure to the store too.
func awaitWrites(t *testing.T, fs *faultfs.FS, name string) {
	for fs.Count(faultfs.OpWriteback, "").Calls < 2 {
		time.Sleep(time.Millisecond)
	}
	f, err := os.Open(name)
	must(t, err)
	defer f.Close()
	if err := unix.SyncFileRange(int(f.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE); err == nil {
		t.Fatal("no write has failed")
	}
}
