package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// measureRecovery opens a store as a crash after the last put leaves it: with the
// abort file, and with the checkpoint of that moment or none.
func measureRecovery(ctx context.Context, c Case, dir string) (Result, error) {
	checkpoint := filepath.Join(dir, "checkpoint")
	var atCrash []byte
	_, err := c.withStore(ctx, dir, func(s *store.Store) (r Result, err error) {
		if r, err = c.put(ctx, s, 0); err == nil {
			atCrash, err = os.ReadFile(checkpoint)
		}
		return r, err
	})
	if err != nil {
		return Result{}, err
	}
	if c.noCheckpoint {
		err = os.Remove(checkpoint)
	} else {
		err = os.WriteFile(checkpoint, atCrash, 0o600)
	}
	if err := errors.Join(err, os.WriteFile(filepath.Join(dir, "abort"), nil, 0o600)); err != nil {
		return Result{}, err
	}
	r, err := c.reopen(ctx, dir, "commitlog", c.logBytes(), c.logBytes())
	if err == nil {
		r.Bytes, r.Limits[0].Bytes = c.logBytes(), c.logBytes()
	}
	return r, err
}

// measureManyQueues opens a cleanly closed store with one queue for each message.
func measureManyQueues(ctx context.Context, c Case, dir string) (Result, error) {
	_, err := c.withStore(ctx, dir, func(s *store.Store) (_ Result, err error) {
		m := &message.Message{Body: random(c.Size)}
		for i := 0; i < c.Messages && err == nil; i++ {
			m.Topic = fmt.Sprintf("Topic%05d", i)
			if _, err = s.Put(ctx, m); err == nil && i%2000 == 0 {
				err = s.WaitDispatched(ctx) // keeps Close short after an interrupt
			}
		}
		return Result{}, err
	})
	if err != nil {
		return Result{}, err
	}
	const unit = 20
	return c.reopen(ctx, dir, "consumequeue", unit, unit*int64(c.Messages))
}

// reopen measures opening. Its limit is readFiles of one of the store's directories.
func (c Case) reopen(ctx context.Context, dir, part string, each, total int64) (Result, error) {
	read := func() error { return readFiles(ctx, filepath.Join(dir, part), each, total) }
	if err := read(); err != nil { // the kernel may have evicted pages
		return Result{}, err
	}
	before := ownUsage()
	r, err := c.withStore(ctx, dir, func(s *store.Store) (Result, error) {
		err := s.WaitDispatched(ctx)
		return before.result(c.Messages), err
	})
	if err != nil {
		return Result{}, err
	}
	before = ownUsage()
	err = read()
	limit := before.result(c.Messages)
	limit.Name, limit.Mode = "reading the files", c.Mode
	r.Limits = []Result{limit}
	return r, err
}

// readFiles reads up to each bytes of every file below dir, and total in all.
func readFiles(ctx context.Context, dir string, each, total int64) error {
	buf := make([]byte, 256<<10)
	discard := struct{ io.Writer }{io.Discard} // hides ReadFrom, which has a small buffer
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		n, err := io.CopyBuffer(discard, io.LimitReader(f, min(each, total)), buf)
		total -= n
		return cmp.Or(err, ctx.Err())
	})
}
