package objects

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// rememberFor is how long Corrected remembers a change.
const rememberFor = time.Minute

// Corrected returns a store whose listings show the recent changes that were made through it. That saves requests and
// leaves less garbage; nothing would be lost without it.
//
// Where a listing contradicts a change, it asks for the object by name, because another process may have changed it
// since. A store that lists at once gets no read for that.
func Corrected(store Store) Store {
	return &corrected{Store: store, changes: make(map[string]map[string]change)}
}

type corrected struct {
	Store
	hints hintTable

	mu sync.Mutex
	// changes are by folder and base name. A subfolder has an entry for the last change below it.
	changes  map[string]map[string]change
	prunedAt time.Time
}

// A change is a call of Create or Delete.
type change struct {
	at       time.Time // when it returned
	isDelete bool
	failed   bool  // it may have taken effect all the same
	size     int64 // of an object that it has created
}

func (c *corrected) Create(ctx context.Context, name string, data []byte) error {
	err := c.Store.Create(ctx, name, data)
	made := change{failed: err != nil}
	if !errors.Is(err, ErrExists) {
		made.size = int64(len(data))
	}
	c.remember(name, made)
	return err
}

func (c *corrected) Delete(ctx context.Context, name string) error {
	err := c.Store.Delete(ctx, name)
	c.remember(name, change{isDelete: true, failed: err != nil})
	return err
}

// splitName returns the folder and the base name of an object or a folder.
func splitName(name string) (folder, part string) {
	i := strings.LastIndexByte(strings.TrimSuffix(name, "/"), '/') + 1
	return name[:i], name[i:]
}

func (c *corrected) remember(name string, made change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgetOldLocked()
	for made.at = time.Now(); name != ""; made.size = 0 {
		folder, part := splitName(name)
		if c.changes[folder] == nil {
			c.changes[folder] = make(map[string]change)
		}
		c.changes[folder][part] = made
		name = folder
	}
}

func (c *corrected) forgetOldLocked() {
	if time.Since(c.prunedAt) < rememberFor/4 {
		return
	}
	c.prunedAt = time.Now()
	for folder, changes := range c.changes {
		maps.DeleteFunc(changes, func(_ string, made change) bool { return c.prunedAt.Sub(made.at) > rememberFor })
		if len(changes) == 0 {
			delete(c.changes, folder)
		}
	}
}

// changesAfter returns the changes of the names in a folder that sort after one.
func (c *corrected) changesAfter(folder, after string) map[string]change {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forgetOldLocked()
	changes := maps.Clone(c.changes[folder])
	maps.DeleteFunc(changes, func(part string, _ change) bool { return part <= after })
	return changes
}

func (c *corrected) List(ctx context.Context, folder, after string) iter.Seq2[Info, error] {
	return func(yield func(Info, error) bool) {
		changes := c.changesAfter(folder, after)
		// offer yields an entry if it exists, and reports whether the listing continues.
		offer := func(info Info, isListed bool) bool {
			made, isChanged := changes[info.Name]
			if !isChanged {
				return yield(info, nil)
			}
			exists, err := c.judge(ctx, folder+info.Name, made, isListed)
			if err != nil {
				yield(Info{}, err)
				return false
			}
			return !exists || yield(info, nil)
		}
		pending := slices.Sorted(maps.Keys(changes))
		offerUnlisted := func(isDue func(part string) bool) bool {
			for ; len(pending) > 0 && isDue(pending[0]); pending = pending[1:] {
				if !offer(Info{pending[0], changes[pending[0]].size}, false) {
					return false
				}
			}
			return true
		}
		for info, err := range c.Store.List(ctx, folder, after) {
			if err != nil {
				yield(Info{}, err)
				return
			}
			if !offerUnlisted(func(part string) bool { return part < info.Name }) || !offer(info, true) {
				return
			}
			if len(pending) > 0 && pending[0] == info.Name {
				pending = pending[1:]
			}
		}
		offerUnlisted(func(string) bool { return true })
	}
}

// judge reports whether a name exists that was changed before a listing began.
func (c *corrected) judge(ctx context.Context, name string, made change, isListed bool) (bool, error) {
	// A deletion below a folder does not say that the folder is gone.
	isFolder := strings.HasSuffix(name, "/")
	if isCertain := !made.failed && !(isFolder && made.isDelete); isCertain && isListed != made.isDelete {
		return isListed, nil
	}
	if isFolder {
		for _, err := range c.List(ctx, name, "") {
			return err == nil, err
		}
		return false, nil
	}
	return Exists(ctx, c.Store, name)
}

func (c *corrected) Lateness() Lateness {
	l := LatenessOf(c.Store)
	l.uncorrected, l.hints = c.Store, &c.hints
	return l
}

func (c *corrected) Versioned(ctx context.Context) (bool, error) { return Versioned(ctx, c.Store) }
