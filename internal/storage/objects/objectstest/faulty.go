package objectstest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/objects"
)

// ErrInjected is the error of a call that a rule has failed.
var ErrInjected = errors.New("injected fault")

// Op is a set of kinds of calls.
type Op int

// The kinds of calls.
const (
	Create Op = 1 << iota
	Read
	List
	Delete

	All = Create | Read | List | Delete
)

// A Fault is what happens to a call.
type Fault int

// The faults.
const (
	Fail         Fault = iota // the call fails and has no effect
	LoseResponse              // the call takes effect and then fails; a list fails after its first entry
	Hang                      // the call waits until the rule is removed, or fails when its context ends
	Damage                    // a read returns its middle byte inverted
)

// A Rule says what happens to which calls. The zero value of a condition means any.
// Rule{Nth: n} fails everything from the n-th call on, as if the caller had been killed.
type Rule struct {
	Ops   Op
	Name  string // a substring of the name, or of the folder of a list
	Nth   int    // of the calls that fit, the first that is hit, from 1; 0 is 1
	Count int    // how many are hit; 0: all from then on
	Fault Fault
}

// Counts are the calls that were made, whether they failed or not, and the bytes that were moved.
type Counts struct {
	Creates, Reads, Lists, Deletes int
	BytesWritten, BytesRead        int64
}

// Requests is the number of all calls.
func (c Counts) Requests() int { return c.Creates + c.Reads + c.Lists + c.Deletes }

// Faulty is a store that counts the calls to another and injects faults. It has no goroutine or
// timer, and a call that hangs is durably blocked for testing/synctest.
type Faulty struct {
	store objects.Store

	mu     sync.Mutex
	rules  []*Injection
	counts Counts
}

// Wrap returns store with counters, and as yet without faults.
func Wrap(store objects.Store) *Faulty { return &Faulty{store: store} }

// An Injection is a rule that is in effect.
type Injection struct {
	rule       Rule
	owner      *Faulty
	removed    chan struct{}
	seen, hits int
}

// Inject adds a rule. Every rule that hits a call applies to it.
func (f *Faulty) Inject(r Rule) *Injection {
	f.mu.Lock()
	defer f.mu.Unlock()
	in := &Injection{rule: r, owner: f, removed: make(chan struct{})}
	f.rules = append(f.rules, in)
	return in
}

// Remove ends the rule, and releases the calls that hang by it. It may be called again.
func (in *Injection) Remove() { in.owner.remove(func(other *Injection) bool { return other == in }) }

// Clear removes all rules.
func (f *Faulty) Clear() { f.remove(func(*Injection) bool { return true }) }

func (f *Faulty) remove(which func(*Injection) bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.rules = slices.DeleteFunc(f.rules, func(in *Injection) bool {
		if which(in) {
			close(in.removed)
		}
		return which(in)
	})
}

// Hits returns how many calls the rule has hit.
func (in *Injection) Hits() int {
	in.owner.mu.Lock()
	defer in.owner.mu.Unlock()
	return in.hits
}

// Counts returns the counts since Wrap or ResetCounts.
func (f *Faulty) Counts() Counts {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.counts
}

// ResetCounts sets the counts to zero.
func (f *Faulty) ResetCounts() { f.count(func(c *Counts) { *c = Counts{} }) }

func (f *Faulty) count(change func(*Counts)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(&f.counts)
}

// hit returns the rules that hit a call.
func (f *Faulty) hit(op Op, name string) (rules []*Injection) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, in := range f.rules {
		r := in.rule
		if r.Ops != 0 && r.Ops&op == 0 || !strings.Contains(name, r.Name) {
			continue
		}
		in.seen++
		if in.seen >= r.Nth && (r.Count == 0 || in.hits < r.Count) {
			in.hits++
			rules = append(rules, in)
		}
	}
	return rules
}

// outcome is what is to become of a call that was let through.
type outcome struct {
	lost   error
	damage bool
}

// admit applies the faults that come before a call.
func (f *Faulty) admit(ctx context.Context, op Op, name string) (o outcome, err error) {
	named := func(err error) error { return fmt.Errorf("%s in %s: %w", name, f, err) }
	for _, in := range f.hit(op, name) {
		switch in.rule.Fault {
		case Fail:
			return o, named(ErrInjected)
		case LoseResponse:
			o.lost = named(ErrInjected)
		case Damage:
			o.damage = true
		case Hang:
			select {
			case <-in.removed:
			case <-ctx.Done():
				return o, named(ctx.Err())
			}
		}
	}
	return o, nil
}

// Create implements objects.Store.
func (f *Faulty) Create(ctx context.Context, name string, data []byte) error {
	f.count(func(c *Counts) { c.Creates++ })
	o, err := f.admit(ctx, Create, name)
	if err != nil {
		return err
	}
	f.count(func(c *Counts) { c.BytesWritten += int64(len(data)) })
	return cmp.Or(o.lost, f.store.Create(ctx, name, data))
}

// Read implements objects.Store.
func (f *Faulty) Read(ctx context.Context, name string, off, n int64) ([]byte, error) {
	f.count(func(c *Counts) { c.Reads++ })
	o, err := f.admit(ctx, Read, name)
	if err != nil {
		return nil, err
	}
	data, err := f.store.Read(ctx, name, off, n)
	f.count(func(c *Counts) { c.BytesRead += int64(len(data)) })
	if o.lost != nil {
		return nil, o.lost
	}
	if o.damage && len(data) > 0 {
		data[len(data)/2] ^= 0xff
	}
	return data, err
}

// List implements objects.Store.
func (f *Faulty) List(ctx context.Context, folder, after string) iter.Seq2[objects.Info, error] {
	return func(yield func(objects.Info, error) bool) {
		f.count(func(c *Counts) { c.Lists++ })
		o, err := f.admit(ctx, List, folder)
		if err != nil {
			yield(objects.Info{}, err)
			return
		}
		for info, err := range f.store.List(ctx, folder, after) {
			if !yield(info, err) || err != nil {
				return
			}
			if o.lost != nil {
				break
			}
		}
		if o.lost != nil {
			yield(objects.Info{}, o.lost)
		}
	}
}

// Recall implements objects.Recaller. It is no request, so it is neither counted nor failed.
func (f *Faulty) Recall(folder, after string, n int) []string {
	return objects.Recall(f.store, folder, after, n)
}

// Lateness implements objects.LatenessTeller. It is no request either.
func (f *Faulty) Lateness() objects.Lateness { return objects.LatenessOf(f.store) }

// Delete implements objects.Store.
func (f *Faulty) Delete(ctx context.Context, name string) error {
	f.count(func(c *Counts) { c.Deletes++ })
	o, err := f.admit(ctx, Delete, name)
	if err != nil {
		return err
	}
	return cmp.Or(o.lost, f.store.Delete(ctx, name))
}

func (f *Faulty) String() string { return f.store.String() }
