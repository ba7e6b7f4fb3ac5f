package bench

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"time"

	"github.com/gantrymq/gantry/store"
)

// withStore runs f on the store in dir, which has the default options but no retention. Its puts wait
// for the disk only if the case says so.
func (c Case) withStore(ctx context.Context, dir string, f func(*store.Store) (Result, error)) (Result, error) {
	o := store.Options{Flush: store.FlushAsync, CleanInterval: -1, DiskWarningPercent: 100}
	o.SyncFlushTimeout, o.BusyTimeout = time.Hour, time.Hour // a stall is a result, not an error
	if c.Sync {
		o.Flush = store.FlushSync
	}
	s, err := store.Open(ctx, dir, &o)
	if err != nil {
		return Result{}, err
	}
	r, err := f(s)
	return r, errors.Join(err, s.Close())
}

// put stores the messages of c, numbered from base on, and waits until queues and
// index have them.
func (c Case) put(ctx context.Context, s *store.Store, base int) (Result, error) {
	finish := func() error {
		if err := s.WaitDispatched(ctx); err != nil || !c.untilSynced {
			return err
		}
		return s.Sync(ctx)
	}
	return c.drive(ctx, finish, func() step {
		ms := c.newMessages()
		ctx := context.Background() // drive stops the writers; they would contend for one Done channel
		return func(first, n int) (err error) {
			c.number(ms[:n], base+first)
			if c.Batch == 1 {
				_, err = s.Put(ctx, ms[0])
			} else {
				_, err = s.PutBatch(ctx, ms[:n])
			}
			return err
		}
	})
}

// warmUp returns the unmeasured puts that make a store's first files.
func (c Case) warmUp() Case {
	c.Messages, c.For, c.Rate = min(20_000, c.Messages/10), c.For/4, 0
	return c
}

func measurePuts(ctx context.Context, c Case, dir string) (Result, error) {
	return c.withStore(ctx, dir, func(s *store.Store) (Result, error) {
		if _, err := c.warmUp().put(ctx, s, 0); err != nil {
			return Result{}, err
		}
		return c.put(ctx, s, c.warmUp().Messages)
	})
}

func measureQueries(ctx context.Context, c Case, dir string) (Result, error) {
	return c.withStore(ctx, dir, func(s *store.Store) (Result, error) {
		if _, err := c.put(ctx, s, 0); err != nil {
			return Result{}, err
		}
		if err := c.cacheLogAndIndex(ctx, dir); err != nil {
			return Result{}, err
		}
		if _, err := c.query(ctx, s); err != nil { // warms up
			return Result{}, err
		}
		return c.query(ctx, s)
	})
}

// cacheLogAndIndex reads the files, whose pages the kernel may have evicted. Queries would not
// bring them back, because the store reads only the pages that it needs.
func (c Case) cacheLogAndIndex(ctx context.Context, dir string) error {
	const slots, perMessage = 20 << 20, 4*20 + 4 // four entries, and a share of the full files' slots
	indexBytes := slots + perMessage*int64(c.Messages)
	return errors.Join(
		readFiles(ctx, filepath.Join(dir, "commitlog"), c.logBytes(), c.logBytes()),
		readFiles(ctx, filepath.Join(dir, "index"), indexBytes, indexBytes))
}

// query asks for the order keys of random messages.
func (c Case) query(ctx context.Context, s *store.Store) (Result, error) {
	waits, before := newLatencies(), ownUsage()
	for range c.Queries {
		key := fmt.Sprintf("ORDER%010d", rand.IntN(c.Messages))
		began := time.Now()
		found, err := s.Query(ctx, storeTopic, key, store.QueryOptions{})
		waits.add(time.Since(began))
		if err != nil {
			return Result{}, err
		}
		if len(found) != 1 {
			return Result{}, fmt.Errorf("%d messages have the key %s, want 1", len(found), key)
		}
	}
	r := before.result(c.Queries)
	r.setLatencies(waits)
	return r, nil
}
