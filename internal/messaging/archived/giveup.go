package archived

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// A rangeList collects the ranges of queues that are worked on at the same time.
type rangeList struct {
	mu     sync.Mutex
	ranges []archivewire.Part
}

func (l *rangeList) add(q *queue, from, to message.QueueOffset, why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if r := archivewire.PartOf(q.id, int64(from), int64(to), why); from < to && !slices.Contains(l.ranges, r) {
		l.ranges = append(l.ranges, r)
	}
}

func (l *rangeList) sorted() []archivewire.Part {
	slices.SortFunc(l.ranges, func(a, b archivewire.Part) int {
		return cmp.Or(cmp.Compare(a.QueueID, b.QueueID), cmp.Compare(a.From, b.From))
	})
	return l.ranges
}

// scanTimeout is how long GiveUp searches for holes. It is below the timeout of a request.
const scanTimeout = 2 * time.Second

// GiveUp returns what the archive of a topic lacks. With confirm, readers skip that unless it turns up, and it counts as
// lost. It deletes nothing. In a large archive the scan for holes may not finish; it then continues in the background,
// and in the next call if continues is set. Only a master may call it.
func (s *Store) GiveUp(ctx context.Context, name string, confirm, continues bool) (archivewire.Lacking, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	var list rangeList
	var listedAt time.Time
	if t := s.topicOf(name); t != nil && confirm {
		w, err := t.awaitPutBack(ctx, continues)
		if err != nil || !w.isListed {
			return archivewire.Lacking{}, cmp.Or(err, ctx.Err())
		}
		listedAt = w.at
	}
	if t := s.topicOf(name); t != nil && archive.IsID(t.generation.ID) {
		if described, err := t.recreateDescription(ctx, confirm, &list); !described || err != nil {
			return archivewire.Lacking{Ranges: list.sorted(), Complete: true}, err
		}
	}
	deadline := time.Now().Add(scanTimeout)
	var incomplete atomic.Bool
	err := s.eachQueue(ctx, name, func(q *queue) error {
		if begun, err := q.recreateMark(ctx, confirm, &list); !begun || err != nil {
			return err
		}
		if !continues || q.scan.beganAt.Before(listedAt) {
			q.scan.restart()
			q.returns.dueAt = time.Time{}
		}
		if err := q.findAllHoles(ctx, deadline, &list); err != nil {
			return err
		}
		if q.scan.before > 0 {
			incomplete.Store(true)
		}
		if confirm {
			if isDone, err := q.searchHoles(ctx, listedAt, deadline); !isDone || err != nil {
				incomplete.Store(true)
				return err
			}
		}
		for _, h := range q.knownHoles() {
			list.add(q, h.From, h.To, h.Err.Error())
			if confirm {
				if err := q.giveUp(ctx, h); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if confirm && err == nil {
		s.forgetAbsences(name)
	}
	return archivewire.Lacking{Ranges: list.sorted(), Complete: !incomplete.Load()}, err
}

// A witness is an empty object that is newer than all that an operator has put back.
type witness struct {
	name     string
	isListed bool
	at       time.Time // when it was created, or with isListed when it was found listed
}

// awaitPutBack waits briefly for a bucket to list what an operator has put back before asking to give up the rest. A
// segment in the middle of a hole has a name that cannot be guessed, and no writer has noted it. So the master creates a
// witness. Until that is listed, GiveUp is incomplete and the command asks again.
func (t *topic) awaitPutBack(ctx context.Context, continues bool) (witness, error) {
	place, w := t.s.env.Objects, t.witness.Load()
	if !objects.MayListLate(place) {
		return witness{isListed: true}, nil
	}
	if w == nil || !continues {
		if w != nil && !w.isListed {
			_ = place.Delete(ctx, w.name) // what stays does no harm
		}
		w = &witness{name: t.generation.NewWitnessName(), at: time.Now()}
		if err := place.Create(ctx, w.name, nil); err != nil {
			return witness{}, err
		}
		t.witness.Store(w)
	}
	if w.isListed {
		return *w, nil
	}
	base.Sleep(ctx, scanTimeout/2)
	listed, err := objects.IsListed(ctx, place, w.name)
	if !listed || time.Since(w.at) < objects.UsualLag { // an older change may be listed later
		return *w, err
	}
	w = &witness{name: w.name, isListed: true, at: time.Now()}
	t.witness.Store(w)
	return *w, place.Delete(ctx, w.name)
}

const (
	// namesAtOnce is how many names of one queue searchHoles asks for at the same time.
	namesAtOnce = 32
	// maxSearched is the size of the largest hole that is searched by name. At 20 ms for a request, that
	// takes about a minute.
	maxSearched = 100_000
)

// A nameSearch has the offsets at which a segment was asked for by name since a witness was listed.
type nameSearch struct {
	listedAt time.Time
	done     []archive.Gap
}

// searchHoles asks for a segment at every offset of the known holes, because a bucket may list the witness before a
// segment that was put back earlier. What it finds is no hole afterwards. It stops soon after the deadline, and goes
// on in the next call with the same listedAt. The caller holds q.work.
func (q *queue) searchHoles(ctx context.Context, listedAt, deadline time.Time) (isDone bool, _ error) {
	if !objects.MayListLate(q.s.env.Objects) || len(q.knownHoles()) == 0 {
		return true, nil
	}
	search := &q.nameSearch
	if !search.listedAt.Equal(listedAt) {
		*search = nameSearch{listedAt: listedAt}
	}
	history := q.view.Load().history
	history = history.WithoutGaps(slices.Concat(history.Absences(), search.done))
	for _, h := range q.knownHoles() {
		if h.To-h.From > maxSearched {
			continue
		}
		for _, p := range history.Within(h.From, h.To) {
			reached, err := searchPart(ctx, p, deadline)
			search.done = append(search.done, archive.Gap{From: p.From, To: reached})
			if err != nil || time.Now().After(deadline) {
				return false, err
			}
		}
	}
	q.repairedAt = time.Time{}
	return true, q.repair(ctx)
}

// searchPart returns the offset before which it has searched. It makes some progress also after the deadline.
func searchPart(ctx context.Context, p archive.Part, deadline time.Time) (reached message.QueueOffset, _ error) {
	for end := p.To; ; p.From = p.To {
		p.To = min(p.From+namesAtOnce, end)
		if err := p.NoteUnlisted(ctx); err != nil {
			return p.From, err
		}
		if p.To == end || time.Now().After(deadline) {
			return p.To, nil
		}
	}
}

// recreateDescription creates a topic.json that is missing. Without confirm it lists the offsets that depend on it.
func (t *topic) recreateDescription(ctx context.Context, confirm bool, list *rangeList) (described bool, _ error) {
	_, missing := t.generation.Describe(ctx)
	if !errors.Is(missing, archive.ErrMissing) {
		return missing == nil, missing
	}
	if !confirm {
		for _, q := range t.storedQueues() {
			firstInLog, _, _ := t.s.Store.QueueRange(t.name, q.id)
			if state, err := q.fetchState(ctx); err == nil && state.Begun {
				list.add(q, state.First, firstInLog, missing.Error()+"; the queue itself is there, and only its missing messages will be lost")
			} else {
				list.add(q, 0, firstInLog, missing.Error())
			}
		}
		return false, nil
	}
	restoredAt, err := t.s.RestoredAt()
	if err := cmp.Or(err, t.s.awaitOwner(ctx)); err != nil {
		return false, err
	}
	t.description.Store(nil)
	if t.s.env.IsShared { // a restored broker finds the group's claims by its name
		if _, err := t.generation.Adopt(ctx, t.s.group()); err != nil {
			return false, err
		}
	}
	return true, t.generation.Create(ctx, max(t.s.env.Now(), restoredAt+1))
}

// recreateMark creates the mark of a queue that has lost it, alone or with all of its objects. Without
// confirm it lists the offsets that would be lost. The caller holds q.work.
func (q *queue) recreateMark(ctx context.Context, confirm bool, list *rangeList) (begun bool, _ error) {
	v, missing := q.readView(ctx)
	if missing == nil {
		missing = v.absent
	} else if !errors.Is(missing, archive.ErrNoMark) {
		return false, missing
	}
	if missing == nil {
		return true, nil
	}
	mark, first, err := q.archive.LostMark(ctx)
	if err != nil {
		return false, err
	}
	if confirm {
		q.mustReread.Store(true)
		q.s.env.Log.Warn("an operator has replaced the missing mark of a queue", "topic", q.name, "queueID", q.id, "queueOffset", first)
		list.addRemark(q, fmt.Sprintf("its mark is written again, at offset %d", first))
		return true, q.beginAgain(ctx, mark, first)
	}
	firstInLog, _, _ := q.s.Store.QueueRange(q.name, q.id)
	holes, _, err := archive.History{{Queue: q.archive, From: max(first, mark.Began), To: max(firstInLog, first+1, mark.Began+1)}}.FindHoles(ctx, scanSegments)
	for _, h := range holes {
		list.add(q, h.From, min(h.To, firstInLog), missing.Error())
	}
	list.addRemark(q, fmt.Sprintf("its mark is missing, and will be written again at offset %d", first))
	return false, err
}

// beginAgain writes a mark for a missing one, and gives up the offsets from there to before first.
func (q *queue) beginAgain(ctx context.Context, mark archive.Mark, first message.QueueOffset) error {
	if erased, _ := q.accountedMark(q.generation); erased > mark.First {
		mark.First = min(erased, first)
	}
	if mark.First < first {
		n, err := q.archive.NewGivenUp(ctx, archive.Gap{From: mark.First, To: first})
		n.Seal, n.Claim, n.Ran = lostSeal(first-1), q.s.ownership().claim, q.s.runningTime()
		if err == nil {
			err = q.archive.AddNote(ctx, n)
		}
		if err != nil {
			return err
		}
		q.returns = returnSearch{}
	}
	return q.archive.Begin(ctx, q.s.signed(mark)) // it may be higher than the last one that this group has seen
}

// addRemark adds a range without offsets, for something that is missing and has no messages of its own.
func (l *rangeList) addRemark(q *queue, why string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ranges = append(l.ranges, archivewire.Part{QueueID: q.id, Why: why})
}

// findAllHoles repairs what can be repaired, and leaves the rest in q.holes. The caller holds q.work.
func (q *queue) findAllHoles(ctx context.Context, deadline time.Time, list *rangeList) error {
	if err := q.check(ctx); err != nil {
		return err
	}
	if err := q.findReturned(ctx); err != nil {
		return err
	}
	for _, why := range q.returns.withheld {
		list.addRemark(q, why)
	}
	// The other queues may be waiting for this very request. A hole that is not noted yet is not given up.
	if err := q.reachLog(ctx); err == errNotCompared {
		list.addRemark(q, "it may be missing more, which shows when the other queues have been compared with the log; run this again then")
	} else if err != nil {
		return err
	}
	for q.scan.before > 0 && time.Now().Before(deadline) {
		if err := q.continueScan(ctx, scanAtOnce); err != nil {
			return err
		}
	}
	q.repairedAt = time.Time{}
	return q.repair(ctx)
}

// giveUp closes a hole without its messages.
func (q *queue) giveUp(ctx context.Context, h archive.Gap) (err error) {
	q.s.env.Log.Warn("an operator abandons what the archive is missing", "topic", q.name, "queueID", q.id, "queueOffset", h.From, "messages", h.To-h.From, "err", h.Err)
	if errors.Is(h.Err, archive.ErrOvertaken) { // the keys that are there can be read
		err = q.addNote(ctx, archive.Note{Kind: archive.Accepted, To: h.To})
	} else {
		q.returns = returnSearch{}
		var n archive.Note
		if n, err = q.archive.NewGivenUp(ctx, h); err == nil {
			err = q.noteLost(ctx, n, func(from, to message.QueueOffset) { q.s.losses.Add(int64(to - from)) })
		}
	}
	if err == nil {
		q.setHoles(slices.DeleteFunc(slices.Clone(q.knownHoles()), func(other archive.Gap) bool { return other.From == h.From }))
		q.mustReread.Store(true)
	}
	return err
}
