//go:build interop && linux

package faults

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// backupIsCurrent returns a check that the back-up has a copy from after a time.
func (c *cluster) backupIsCurrent(since time.Time) func() error {
	return func() error {
		newest, err := backup.New(objects.Dir(vfs.OS(), c.backup), 0).Newest(c.t.Context())
		if err == nil && newest.Time <= since.UnixMilli() {
			err = fmt.Errorf("the newest copy of the back-up is of %s", time.UnixMilli(newest.Time).Format(clock))
		}
		return err
	}
}

// checkBackup restores the stopped cluster's back-up to some moments of the run, and to its end.
// Only confirmed messages are copied and retention waits, so no fault may leave a break.
func (l *load) checkBackup() {
	gantry := os.Getenv(binaryEnv)
	series, err := backup.New(objects.Dir(vfs.OS(), l.backup), 0).List(l.t.Context())
	must(l.t, err)
	if len(series) > 1 {
		l.t.Fatalf("the back-up has a break before %+v", series[1].First)
	}
	run(l.t, "", gantry, "store", "backups", "check", l.backup)
	const parts = 4
	first, last := series[0].First.Time, series[0].Last.Time
	restored := &host{name: "the restored store"}
	for i := range int64(parts) {
		by := first + (last-first)*(i+1)/parts
		restored.disk = filepath.Join(l.t.TempDir(), "disk")
		run(l.t, "", gantry, "store", "backups", "prune", l.backup, "--before", strconv.FormatInt(by, 10))
		run(l.t, "", gantry, "store", "restore", l.backup, "--out", restored.data(), "--to", strconv.FormatInt(by, 10))
		must(l.t, l.checkRestored(restored.data(), by))
	}
	run(l.t, "", gantry, "store", "verify", "--deep", restored.data())
	must(l.t, diff(l.brokers[0], restored, true))
}

// checkRestored returns nil if a store has the messages of Faults that were acknowledged by a time in ms
// and had not expired, and none that was sent later.
func (l *load) checkRestored(dir string, by int64) error {
	s, err := store.Open(l.t.Context(), dir, &store.Options{ReadOnly: true})
	if err != nil {
		return err
	}
	defer s.Close()
	var queue [queues]store.QueueInfo
	for _, q := range s.TopicQueues(topic) {
		queue[q.QueueID] = q
	}
	for _, a := range l.acksSoFar() {
		q, offset := queue[a.queue], message.QueueOffset(a.offset)
		switch {
		case offset >= q.MaxOffset && a.answered.UnixMilli() <= by:
			return fmt.Errorf("restored to %d, the store lacks %v", by, a)
		case offset < q.MaxOffset && a.sent.UnixMilli() > by:
			return fmt.Errorf("restored to %d, the store has the later %v", by, a)
		case offset < q.MinOffset && a.at >= l.mayExpireBefore():
			return fmt.Errorf("restored to %d, the store begins after %v", by, a)
		case offset >= q.MinOffset && offset < q.MaxOffset:
			at, placeErr := s.PhysicalOffsetOf(topic, q.QueueID, offset)
			m, err := s.MessageAt(at)
			if err = errors.Join(placeErr, err); err != nil || idOf(m) != a.id {
				return errors.Join(err, fmt.Errorf("restored to %d, the store has another message than %v", by, a))
			}
		}
	}
	return nil
}
