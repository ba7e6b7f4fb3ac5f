package proxy

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/ops"
)

const (
	freshFor = 2 * time.Second
	// recentFor takes the place of freshFor for a caller that waits for a change.
	recentFor  = 100 * time.Millisecond
	maxEntries = 50_000
)

// A cache holds the answers of name servers or brokers. It returns an answer of up to
// idleLimit at once and fetches a new one in the background, and it keeps the last good
// one while the servers cannot be reached.
type cache[T any] struct {
	fetch func(ctx context.Context, key string) (T, error)
	spawn func(func(context.Context))
	// keep, if set, reports whether the last good answer stays although the servers gave
	// another, which may be that the thing is absent. kept is for how long it has said so.
	keep func(ctx context.Context, key string, last, now T, kept time.Duration) bool

	mu      sync.Mutex
	entries map[string]*entry[T]
}

type entry[T any] struct {
	value    T
	err      error
	fetched  time.Time
	doubted  time.Time     // since when keep has kept value; zero if it has not
	fetching chan struct{} // closed when the running fetch ends; nil if none runs
}

var errNotFetched = errors.New("not fetched yet")

// isAbsent reports whether a server said that there is no such thing. That is not
// cached: a topic must be usable as soon as it is made.
func isAbsent(err error) bool {
	return errors.Is(err, ops.ErrNoTopic) || errors.Is(err, ops.ErrNoGroup)
}

// patience says when a caller waits for a new answer instead of taking the old one.
type patience int

const (
	waitIfNone   patience = iota
	waitIfFailed          // also if the old answer is an error and no longer fresh
	waitIfStale           // unless the old answer is recent
	waitAlways
)

func (c *cache[T]) get(ctx context.Context, key string) (T, error) {
	return c.await(ctx, key, waitIfNone)
}

// known is get for a caller that must not wait. isAtHand is false if get would, and isGood says that
// there is an answer, and that it is no error.
func (c *cache[T]) known(key string) (value T, isGood, isAtHand bool) {
	e, fetching := c.look(key, waitIfNone)
	if fetching != nil {
		return value, false, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return e.value, e.err == nil, true
}

// getFresh waits for a new answer. Concurrent calls share one fetch.
func (c *cache[T]) getFresh(ctx context.Context, key string) (T, error) {
	return c.await(ctx, key, waitAlways)
}

// getRecent is getFresh for callers that ask again and again.
func (c *cache[T]) getRecent(ctx context.Context, key string) (T, error) {
	return c.await(ctx, key, waitIfStale)
}

// renew fetches a new answer in the background, unless the old one is recent.
func (c *cache[T]) renew(key string) { c.look(key, waitIfStale) }

// last returns the last good answer, or the zero value. It fetches nothing.
func (c *cache[T]) last(key string) (value T) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.entries[key]; e != nil && e.err == nil {
		return e.value
	}
	return value
}

// getRetrying is get for a caller that cannot continue after an error.
func (c *cache[T]) getRetrying(ctx context.Context, key string) (T, error) {
	return c.await(ctx, key, waitIfFailed)
}

func (c *cache[T]) await(ctx context.Context, key string, p patience) (value T, err error) {
	e, fetching := c.look(key, p)
	if fetching != nil {
		select {
		case <-fetching:
		case <-ctx.Done():
			return value, ctx.Err()
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return e.value, e.err
}

// look returns the entry of a key, and a channel if the caller has to wait for it.
func (c *cache[T]) look(key string, p patience) (*entry[T], <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		if c.entries == nil || len(c.entries) >= maxEntries {
			c.entries = make(map[string]*entry[T])
		}
		e = &entry[T]{err: errNotFetched}
		c.entries[key] = e
	}
	age := time.Since(e.fetched)
	if age >= idleLimit || p == waitIfStale && age >= recentFor {
		p = waitAlways
	}
	old := age >= freshFor || age >= recentFor && errors.Is(e.err, gateway.ErrNoMaster) // an election ends that error
	if e.fetching == nil && (old || p == waitAlways) {
		e.fetching = make(chan struct{})
		c.spawn(func(ctx context.Context) { c.refresh(ctx, key, e) })
	}
	if e.err == errNotFetched || p == waitAlways || p == waitIfFailed && e.err != nil && old {
		return e, e.fetching
	}
	return e, nil
}

func (c *cache[T]) refresh(ctx context.Context, key string, e *entry[T]) {
	value, err := c.fetch(ctx, key)
	// Only the running fetch writes e, so it may read e without the lock.
	answered, since := err == nil || isAbsent(err), cmp.Or(e.doubted, time.Now())
	kept := e.err == nil && (!answered || c.keep != nil && c.keep(ctx, key, e.value, value, time.Since(since)))
	c.mu.Lock()
	defer c.mu.Unlock()
	if !kept {
		e.value, e.err, e.doubted = value, err, time.Time{}
	} else if answered {
		e.doubted = since
	}
	if isAbsent(e.err) {
		delete(c.entries, key)
	}
	close(e.fetching)
	e.fetched, e.fetching = time.Now(), nil
}

// forgetIdle drops the entries that were not asked for within idle.
func (c *cache[T]) forgetIdle(idle time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.entries, func(_ string, e *entry[T]) bool { return e.fetching == nil && time.Since(e.fetched) > idle })
}
