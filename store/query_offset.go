package store

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"sort"

	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/topics"
	"github.com/gantrymq/gantry/message"
)

// Bound chooses which message OffsetByTime looks for.
type Bound int

// The bounds (RocketMQ: BoundaryType).
const (
	Lower Bound = iota // the first message with store time >= the time asked for
	Upper              // the last message with store time <= the time asked for
)

// OffsetByTime finds a message of a queue by store time in ms. When found is
// false no message lies on that side, and the offset is upstream's answer: the
// maximum for Lower, the minimum for Upper. ErrNotFound: no such queue.
//
// Messages that are corrupt, or whose log file is missing, are skipped and
// reported to Events.Damage. It goes by SearchTimes, which never fall in logs
// written by this store; in other logs the answer is one of the possible ones.
func (s *Store) OffsetByTime(topic string, queueID int32, ms int64, bound Bound) (off message.QueueOffset, found bool, err error) {
	if s.closed.Load() {
		return 0, false, ErrClosed
	}
	q := s.queues.Get(topic, queueID)
	if q == nil {
		return 0, false, fmt.Errorf("queue %s/%d: %w", topic, queueID, ErrNotFound)
	}
	search := timeSearch{log: s.log, check: s.readCheck(), queue: q, timeOf: s.SearchTimes()}
	if search.from, err = s.topics.Purges.QueueMin(q); err == nil {
		off, found, err = search.find(ms, bound)
	}
	if search.damage != nil {
		s.reportDamage(fmt.Errorf("offset by time in %s/%d: %w", topic, queueID, search.damage))
	}
	if err != nil {
		return 0, false, fmt.Errorf("offset by time in %s/%d: %w", topic, queueID, err)
	}
	return off, found, nil
}

// splitByTime returns the end of a queue's last message from before a time, or 0, and the position
// of its first message from that time on, or the highest position. Only readable messages from the
// offset first on count, because the age of a corrupt one is not known.
func (s *Store) splitByTime(q *consumequeue.Queue, first message.QueueOffset, ms int64, timeOf topics.TimeOf) (oldTo, keptFrom message.PhysicalOffset, err error) {
	if ms == math.MaxInt64 {
		return q.MaxPhysical(), math.MaxInt64, nil
	}
	search := timeSearch{log: s.log, check: s.readCheck(), queue: q, from: first, timeOf: timeOf}
	place := func(ms int64, bound Bound) (consumequeue.Place, error) {
		off, found, err := search.find(ms, bound)
		if err != nil || !found {
			return consumequeue.Place{}, err
		}
		return q.PlaceAt(off)
	}
	kept, stored, err := search.firstReadable(first, q.Max())
	if err == nil && kept.Valid() && stored < ms { // as a rule, the first message is young enough
		var old consumequeue.Place
		if old, err = place(ms-1, Upper); err == nil {
			oldTo = old.End()
			kept, err = place(ms, Lower)
		}
	}
	if !kept.Valid() {
		return oldTo, math.MaxInt64, err
	}
	return oldTo, kept.Physical, err
}

// timeSearch is one binary search by store time over the readable messages of a
// queue. It checks whole records: a corrupt time would misdirect the search.
type timeSearch struct {
	log    *commitlog.Log
	check  message.CheckOptions
	queue  *consumequeue.Queue
	from   message.QueueOffset // earlier messages are left out
	timeOf TimeOf

	damage error // the first corruption that the search skipped
}

// find returns the results of OffsetByTime. It reads about log2(n) intact
// records of n, however many have equal times.
func (t *timeSearch) find(ms int64, bound Bound) (off message.QueueOffset, found bool, err error) {
	lo, hi := max(t.from, t.queue.Min()), t.queue.Max()
	off = lo
	if bound == Lower {
		off = hi
	}
	for lo < hi {
		mid := lo + (hi-lo)/2
		p, stored, err := t.firstReadable(mid, hi)
		switch {
		case errors.Is(err, ErrNotFound) && mid < t.queue.Min(): // expired during the search
			lo = t.queue.Min()
		case err != nil:
			return 0, false, err
		case !p.Valid():
			hi = mid
		case stored > ms || (stored == ms && bound == Lower):
			hi = min(mid, p.Offset) // an inner batch may begin before mid
			if bound == Lower {
				off, found = p.Offset, true
			}
		default:
			lo = max(mid+1, p.Next())
			if bound != Lower {
				off, found = p.Offset, true
			}
		}
	}
	return off, found, nil
}

// firstReadable returns the first readable message in [from, to) and its store
// time, or the zero place.
func (t *timeSearch) firstReadable(from, to message.QueueOffset) (consumequeue.Place, int64, error) {
	r := consumequeue.Cursor{Queue: t.queue, Next: from}
	var files []commitlog.FileInfo // listed at the first corruption
	for r.Next < to {
		p, ok, err := r.Read()
		if err != nil || !ok {
			return consumequeue.Place{}, 0, err
		}
		if !p.Valid() || inGap(files, p.Physical) {
			continue
		}
		v, _, err := t.log.ReadRecord(p.Physical, nil, t.check)
		switch {
		case err == nil:
			return p, t.timeOf(p.Physical, v.StoreTimestamp), nil
		case p.Physical < t.log.Min(): // expired
		case errors.Is(err, ErrCorrupt), errors.Is(err, ErrNotFound):
			t.damage = cmp.Or(t.damage, err)
			if files == nil {
				files = t.log.Files()
			}
		default:
			return consumequeue.Place{}, 0, err
		}
	}
	return consumequeue.Place{}, 0, nil
}

// inGap reports whether a position lies between two log files. A missing file
// may have held millions of messages, and this is cheaper than a failed read.
func inGap(files []commitlog.FileInfo, at message.PhysicalOffset) bool {
	i := sort.Search(len(files), func(i int) bool { return files[i].End > at })
	return i < len(files) && at < files[i].Start
}

// storeTime returns the store time of the record at a position, in ms. One
// that has been deleted is older than any other.
func (s *Store) storeTime(at message.PhysicalOffset) (int64, error) {
	h, err := s.log.ReadHeader(at)
	if errors.Is(err, ErrNotFound) && at < s.log.Min() {
		return math.MinInt64, nil
	}
	return h.StoreTimestamp, err
}
