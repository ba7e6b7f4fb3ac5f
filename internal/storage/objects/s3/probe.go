package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
)

const (
	// probeName is the object on which the server shows that it honours a condition.
	// It is not a legal name, so List skips it. It stays, so a later probe needs one request.
	probeName = ".gantry-probe"
	probeText = "Gantry writes this object to check that the server refuses to overwrite it.\n"
	// probeInterval is how long the result of a probe counts if a change of the bucket can end it.
	probeInterval = time.Minute
)

// A proof is the result of a probe: a condition that the server honours, or the error that it has none.
type proof struct {
	condition *condition
	err       error
	at        time.Time
	versioned bool // the value of bucket.sawVersion then
}

// holds reports whether a proof still counts.
func (b *bucket) holds(p *proof) bool {
	if p == nil {
		return false
	}
	holdsForGood := p.err == nil && !p.condition.lapses
	if holdsForGood {
		return true
	}
	return time.Since(p.at) < probeInterval && p.versioned == b.sawVersion.Load()
}

// probe returns a condition with which the server has refused to overwrite an object. A server
// that does not know a condition may ignore it silently, so none is used on a document's word.
func (b *bucket) probe(ctx context.Context) (*condition, error) {
	if p := b.proof.Load(); b.holds(p) {
		return p.condition, p.err
	}
	if !b.probing.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	defer b.probing.Release()
	p := b.proof.Load()
	if !b.holds(p) {
		var before *condition
		if p != nil {
			before = p.condition
		}
		c, err := b.findCondition(ctx, before)
		if err != nil && !errors.Is(err, objects.ErrOverwrites) {
			return nil, err
		}
		p = &proof{condition: c, err: err, at: time.Now(), versioned: b.sawVersion.Load()}
		b.proof.Store(p)
	}
	return p.condition, p.err
}

// findCondition tries the conditions, beginning with the one that worked before, if any. It
// fails with objects.ErrOverwrites if the server ignores or does not implement them all.
func (b *bucket) findCondition(ctx context.Context, before *condition) (*condition, error) {
	var tried []*condition
	var denied error // the first rejection that does not say "not implemented"
	written := false
	for {
		// A response may have shown the vendor, which changes the order.
		left := slices.DeleteFunc(append([]*condition{before}, conditionsOf(b.vendor.Load())...), func(c *condition) bool {
			return c == nil || slices.Contains(tried, c)
		})
		if len(left) == 0 {
			break
		}
		c := left[0]
		tried = append(tried, c)
		existed, err := b.put(ctx, probeName, []byte(probeText), c)
		if err == nil && !existed && !written {
			written = true
			existed, err = b.put(ctx, probeName, []byte(probeText), c)
		}
		r := refused(err)
		switch {
		case existed:
			return c, nil
		case err == nil, r.unimplemented():
		case r.explained, r.status != http.StatusBadRequest && r.status != http.StatusForbidden:
			return nil, err
		case r.status == http.StatusForbidden && c == standardCondition && len(tried) == 1:
			return nil, err
		default:
			// A header or a signature that the server does not know may be rejected in any words.
			denied = cmp.Or(denied, err)
		}
	}
	switch {
	case denied == nil:
		return nil, b.errOverwrites()
	case written:
		return nil, fmt.Errorf("%w (one of the headers was rejected: %v)", b.errOverwrites(), denied)
	}
	return nil, denied
}

func (b *bucket) errOverwrites() error {
	switch v := b.vendor.Load(); {
	case v != nil && v.conditions[0].lapses:
		return fmt.Errorf("%w: %s ignores %s in a bucket whose versioning is enabled or suspended; use a bucket that has never had versioning",
			objects.ErrOverwrites, v.title, "x-"+v.name+"-forbid-overwrite")
	case v != nil:
		return fmt.Errorf("%w: %s has ignored %s; check that no gateway removes the header", objects.ErrOverwrites, v.title, v.conditions[0].header)
	case b.sawVersion.Load():
		return fmt.Errorf("%w: the bucket has versioning, and the server honours neither If-None-Match nor another vendor's header there; "+
			"use a bucket that has never had versioning, or another server", objects.ErrOverwrites)
	}
	return fmt.Errorf("%w: the server honours neither If-None-Match on writes nor another vendor's header; "+
		"upgrade it, check that no gateway removes the header, or use another server or a directory", objects.ErrOverwrites)
}
