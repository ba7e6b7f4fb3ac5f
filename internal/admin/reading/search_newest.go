package reading

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// A Match chooses the messages that meet all of its conditions. The zero value chooses all.
type Match struct {
	Tags       []string // the message has one of them
	Properties []PropertyMatch
	Text       string // is in the body, the keys or the reason of a dead letter, in any case
}

// A PropertyMatch asks for a property with a value, or with any value if Value is "".
type PropertyMatch struct{ Name, Value string }

func (m Match) allows(properties message.Properties) bool {
	for _, wanted := range m.Properties {
		if value, ok := properties.Get(wanted.Name); !ok || wanted.Value != "" && value != wanted.Value {
			return false
		}
	}
	return len(m.Tags) == 0 || slices.Contains(m.Tags, properties.Tags())
}

// Matches reports whether m chooses a message.
func (m Match) Matches(stored *message.Ext) bool {
	return m.allows(stored.Properties) && (m.Text == "" || hasText(stored.Properties, admin.PlainBody(stored), bytes.ToLower([]byte(m.Text))))
}

// hasText reports whether a message has the Text of a Match, which is given in lower case.
func hasText(properties message.Properties, body, text []byte) bool {
	keys, _ := properties.Get(message.PropKeys)
	reason, _ := properties.Get(popwire.PropReason)
	return containsFold([]byte(keys), text) || containsFold([]byte(reason), text) || containsFold(body, text) || containsFold(unescapeJSON(body), text)
}

// containsFold reports whether text has the lower-case part in any case. It converts text in
// overlapping pieces, because a body may be too large to copy.
func containsFold(text, part []byte) bool {
	const piece = 64 << 10
	overlap := 3 * len(part) // a capital letter has at most three times the bytes of its small one
	for at := 0; at < len(text); at += piece {
		if bytes.Contains(bytes.ToLower(text[at:min(at+piece+overlap, len(text))]), part) {
			return true
		}
	}
	return false
}

// A NewestSearch looks for the newest messages of a topic that match.
type NewestSearch struct {
	Topic string
	Match
	From, To time.Time    // as in Filter
	Before   SearchCursor // the Cursor of an earlier result, to continue with older messages
	After    SearchCursor // the Ends of an earlier result, to search only what has arrived since
	Limits   SearchLimits
	// Narrow and Keep, unless they are nil, choose further: the one a part of each queue, and the other among its messages.
	Narrow func(admin.Queue) admin.Queue
	Keep   func(admin.QueueRef, *message.Ext) bool
	// Trim, unless it is nil, may drop parts of a message once it has matched.
	Trim func(*message.Message)
}

// A NewestResult is what a NewestSearch has found. Since the search goes backwards, Progress.Reached
// is the time after which all messages are searched.
type NewestResult struct {
	Messages []message.Ext // the newest first
	Progress SearchProgress
	Ends     SearchCursor // where the queues ended
	// HasWithheld says that a broker has left out a copy of a message whose topic is denied to the user.
	HasWithheld bool
}

// firstWindow is the number of messages that a backward search first reads of a queue.
const firstWindow = 8

// A backwardQueue has the messages that are left to search. None of them is newer than reached.
type backwardQueue struct {
	searchQueue
	end    int64 // the queue's MaxOffset at the broker
	start  int64 // the MaxOffset at which this search began
	window int64 // the number of messages to read next
}

type backwardHit struct {
	message.Ext
	queue *backwardQueue
	after int64 // the offset that follows the message
	// rank is the store time, but no later than that of any later message of the queue. After a clock
	// was set back, the hits of a queue thus still leave in the order of their offsets, as a cursor needs.
	rank int64
}

type backwardSearcher struct {
	NewestSearch
	a        *admin.Admin
	text     []byte // in lower case
	deadline time.Time
	read     SearchProgress // of the windows that were read whole
	hits     []backwardHit  // the newest first
	withheld int64          // see Filter.Withheld
}

// SearchNewest runs a search until one of its limits. It commits nothing. Following the cursors gives
// each match once, also if a broker fails in between.
func SearchNewest(ctx context.Context, a *admin.Admin, search NewestSearch) (NewestResult, error) {
	whole, listErr := a.ReadableQueues(ctx, search.Topic)
	if admin.Failed(listErr) {
		return NewestResult{Ends: search.After}, listErr
	}
	s := &backwardSearcher{NewestSearch: search, a: a, text: bytes.ToLower([]byte(search.Text)), deadline: time.Now().Add(search.Limits.Time)}
	queues, narrowErr := admin.Gather(whole, func(q admin.Queue) ([]*backwardQueue, error) { return s.enter(ctx, q) })
	var readErr error
	for q := s.next(queues); q != nil; q = s.next(queues) {
		finished, err := s.readBack(ctx, q)
		if err != nil {
			q.failed, readErr = true, cmp.Or(readErr, err)
		} else if !finished {
			break
		}
	}
	err := admin.JoinDistinct(listErr, narrowErr, readErr)
	if err != nil && s.read.Messages > 0 {
		err = admin.AsPartial(err)
	}
	return s.result(queues, listErr != nil), err
}

// enter cuts q to the cursors and times of the search.
func (s *backwardSearcher) enter(ctx context.Context, q admin.Queue) ([]*backwardQueue, error) {
	end := q.MaxOffset
	if offsets, ok := s.Before[q.BrokerName]; ok {
		q.MaxOffset = max(min(end, offsets[q.QueueID]), 0)
	}
	if after := s.After[q.BrokerName][q.QueueID]; after <= end { // otherwise the queue has begun anew
		q.MinOffset = max(q.MinOffset, after)
	}
	if s.Narrow != nil {
		q = s.Narrow(q)
	}
	q, err := narrow(ctx, s.a, q, Filter{From: s.From, To: s.To})
	left := searchQueue{Queue: q, reached: cmp.Or(q.LastTimestamp, math.MaxInt64), failed: err != nil}
	return []*backwardQueue{{searchQueue: left, end: end, start: q.MaxOffset, window: firstWindow}}, err
}

// next returns the queue that may have the newest message, or nil if no queue can improve the result.
func (s *backwardSearcher) next(queues []*backwardQueue) (next *backwardQueue) {
	for _, q := range queues {
		if !q.failed && q.MinOffset < q.MaxOffset && (next == nil || q.reached > next.reached) {
			next = q
		}
	}
	if n := len(s.hits); next == nil || n > 0 && n == s.Limits.Hits && next.reached <= s.hits[n-1].rank {
		return nil
	}
	return next
}

// readBack searches the last window of q. Brokers read forwards, so a cursor cannot describe a part of
// a window, and a window in which a limit is reached stays unsearched. The first window of a search
// is always finished, so that every search advances.
func (s *backwardSearcher) readBack(ctx context.Context, q *backwardQueue) (finished bool, err error) {
	window := q.Queue
	window.MinOffset = max(q.MinOffset, q.MaxOffset-q.window)
	read, oldest, spent := s.read, q.reached, false
	goesOn := func() bool {
		spent = s.read.Messages > 0 && (read.Messages >= s.Limits.Messages || read.Bytes >= s.Limits.Bytes || time.Now().After(s.deadline))
		return !spent
	}
	if !goesOn() {
		return false, nil
	}
	var hits []backwardHit
	err = Scan(ctx, s.a, window, Filter{Withheld: &s.withheld}, func(m message.Ext) bool {
		oldest = min(oldest, m.StoreTimestamp)
		if s.matches(&m, &read) && (s.Keep == nil || s.Keep(q.QueueRef, &m)) {
			hits = append(hits, s.hitOf(m, q))
		}
		return goesOn()
	})
	if err != nil || spent {
		return false, err
	}
	for _, hit := range slices.Backward(hits) {
		q.reached = min(q.reached, hit.StoreTimestamp)
		hit.rank = q.reached
		s.hits = append(s.hits, hit)
	}
	read.Messages += window.MaxOffset - window.MinOffset
	s.read, q.MaxOffset, q.reached, q.window = read, window.MinOffset, oldest, min(2*q.window, readPage)
	s.returnSurplus()
	return true, nil
}

// matches examines a message, and adds its body to read.
func (s *backwardSearcher) matches(m *message.Ext, read *SearchProgress) bool {
	chosen := Filter{From: s.From, To: s.To}.covers(m) && s.allows(m.Properties)
	if !chosen || s.Text == "" {
		read.Bytes += int64(len(m.Body))
		return chosen
	}
	body, err := msgtext.Inflate(m.Body, m.SysFlag.CompressionType(), s.Limits.Body)
	if err != nil { // body is what could be decompressed
		read.Unreadable++
	}
	read.Bytes += int64(len(body))
	return hasText(m.Properties, body, s.text)
}

func (s *backwardSearcher) hitOf(m message.Ext, q *backwardQueue) backwardHit {
	hit := backwardHit{Ext: m, queue: q, after: int64(m.QueueOffset) + 1}
	if m.Topic != q.Topic { // a message of an LMQ has the offset of another queue
		hit.after = q.MaxOffset
	}
	if s.Trim != nil {
		s.Trim(&hit.Message)
	}
	return hit
}

// returnSurplus keeps the newest hits, and leaves the others in their queues for the next search.
func (s *backwardSearcher) returnSurplus() {
	slices.SortStableFunc(s.hits, func(a, b backwardHit) int { return cmp.Compare(b.rank, a.rank) })
	kept := min(len(s.hits), s.Limits.Hits)
	for _, hit := range s.hits[kept:] {
		q := hit.queue
		q.MaxOffset, q.reached = max(q.MaxOffset, hit.after), max(q.reached, hit.rank)
	}
	s.hits = slices.Delete(s.hits, kept, len(s.hits))
}

// result says what was found and what is left. brokerMissing means that there are further queues.
func (s *backwardSearcher) result(queues []*backwardQueue, brokerMissing bool) NewestResult {
	p := SearchProgress{Bytes: s.read.Bytes, Unreadable: s.read.Unreadable}
	cursor, ends := s.Before.Clone(), s.After.Clone()
	for _, q := range queues {
		admin.PutInner(cursor, q.BrokerName, q.QueueID, q.MaxOffset)
		if !q.failed {
			admin.PutInner(ends, q.BrokerName, q.QueueID, q.end)
		}
		p.Messages += q.start - q.MaxOffset
		if q.MinOffset < q.MaxOffset {
			p.Left, p.Reached = p.Left+q.MaxOffset-q.MinOffset, max(p.Reached, q.reached)
		}
	}
	if p.Left > 0 || brokerMissing {
		p.Cursor = cursor.String()
	}
	if brokerMissing || p.Reached == math.MaxInt64 {
		p.Reached = 0
	}
	found := admin.Map(s.hits, func(hit backwardHit) message.Ext { return hit.Ext })
	return NewestResult{keepNewest(found, len(found)), p, ends, s.withheld > 0}
}
