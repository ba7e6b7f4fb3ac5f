package client

import (
	"context"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// stepTimeout is the least timeout of a request that searches an archive. A broker gives up sooner, and says why.
const stepTimeout = 25 * time.Second

// ArchivePatience is how long commands and the console continue searching archives for a key without a
// start time, once they have found a message.
const ArchivePatience = time.Second

// ResumeAt returns a time as the flag --to takes it, to the millisecond.
func ResumeAt(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// QueryProgress is the state of a query that has searched the logs, and not yet all of the archives.
type QueryProgress struct {
	// Messages has all that were stored at SearchedTo or later, the newest first.
	Messages   []message.Ext
	SearchedTo time.Time
}

// A source is a broker that a query asks.
type source struct {
	name, addr string // the name may be ""
	seen       map[message.PhysicalOffset]bool
	rest       *archivewire.Cursor // of its archive; nil if nothing remains
}

func (s *source) blame(err error) error {
	if err == nil || s.name == "" {
		return err
	}
	return fmt.Errorf("query broker %s: %w", s.name, err)
}

// searchArchives asks the brokers step by step, always the one whose unsearched messages are the
// newest. So the result is complete from the present back to a time that keeps falling.
func (q *query) searchArchives(ctx context.Context, sources []*source) (errs []error) {
	for {
		sources = slices.DeleteFunc(sources, func(s *source) bool { return s.rest == nil })
		if len(sources) == 0 {
			return errs
		}
		next := sources[0]
		for _, s := range sources {
			if s.rest.Before > next.rest.Before {
				next = s
			}
		}
		progress := QueryProgress{q.storedSince(next.rest.Before), time.UnixMilli(next.rest.Before)}
		hasEnough := q.opts.Max > 0 && len(progress.Messages) >= q.opts.Max
		if hasEnough || (q.opts.Unique && len(progress.Messages) > 0) {
			return errs
		}
		if q.isTooLarge() {
			q.found.Truncated = true
			return errs
		}
		if q.opts.Progress != nil && !q.opts.Progress(progress) {
			q.leftBefore(progress.SearchedTo)
			return errs
		}
		if err := q.step(ctx, next); err != nil {
			q.leftBefore(progress.SearchedTo)
			errs, next.rest = append(errs, next.blame(err)), nil
		}
	}
}

// leftBefore notes that some messages before a time are not searched.
func (q *query) leftBefore(t time.Time) {
	if t.After(q.found.SearchedTo) {
		q.found.SearchedTo = t
	}
}

// storedSince returns the messages found so far that were stored at a time or later, the newest first.
func (q *query) storedSince(ms int64) []message.Ext {
	q.sort()
	rest := q.found.Messages[q.reported:]
	q.reported += sort.Search(len(rest), func(i int) bool { return rest[i].StoreTimestamp < ms })
	return q.found.Messages[:q.reported]
}

// step asks a broker for the next part of its archive.
func (q *query) step(ctx context.Context, s *source) error {
	h := q.header(q.end())
	if q.opts.Max > 0 {
		h.MaxNum = int32(min(q.opts.Max, queryPage))
	}
	page, _, err := q.request(ctx, s, h, s.rest.String(), max(3*q.c.opts.Timeout, stepTimeout))
	for _, m := range page {
		if !s.seen[m.PhysicalOffset] && q.matches(&m) { // it may have left the log since that was searched
			q.keep(m)
		}
	}
	return err
}

// request sends a query with a value of ownfield.Search, and notes what remains of the broker's archive.
// Apache's brokers ignore that field, and search all that they have.
func (q *query) request(ctx context.Context, s *source, h *remoting.QueryMessageRequest, search string, timeout time.Duration) (page []message.Ext, size int, err error) {
	req := remoting.NewRequest(remoting.ReqQueryMessage, h)
	req.Ext.Set(ownfield.Search, search)
	resp, err := q.c.call(ctx, s.addr, req, timeout)
	s.rest = nil
	if hasCode(err, remoting.CodeQueryNotFound) {
		return nil, 0, nil
	}
	if err != nil {
		return nil, 0, err
	}
	if rest := resp.Ext.Value(ownfield.Search); rest != "" {
		if s.rest, err = archivewire.ParseCursor(rest); err != nil {
			return nil, 0, err
		}
	}
	page, err = q.c.opts.decodeMessages(resp.Body)
	return page, len(resp.Body), err
}
