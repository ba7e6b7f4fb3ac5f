package model

import (
	"slices"
	"strings"
	"sync"
	"time"
)

// A Ledger is the history of one replica group. Its methods may be called concurrently.
type Ledger struct {
	// Set these before the first message.

	LogHours int64           // after which the log may expire; 0: it expires before Horizon
	Ordered  map[Reader]bool // these get the messages of each producer in order
	Keepers  map[string]bool // the groups with keep.unread

	mu          sync.Mutex
	rules       map[string]Rules
	messages    []*Message // in the order of sending
	byID        map[string]*Message
	queues      map[queueName]*queue
	last        map[producerName]*Message // the last that was acknowledged
	receipts    map[Reader]map[string]int // the number of the first receipt, by id
	lastReceipt int
	uncommitted map[Reader][]*delivery // what pulls have delivered
	used        map[Excuse]bool        // see Use

	hasHadFault bool // see MayRepeat

	unchecked map[int64]bool // see StoredUnchecked

	isBeingCleaned bool   // see CleaningByForce
	skips          []skip // during that cleaning

	holds
	endings
	clocks
	horizon
	needs
}

type queueName struct {
	topic string
	id    int
}

type producerName struct{ topic, name string }

type queue struct {
	acknowledged map[int64]*Message // by offset
	served       map[int64]string   // the ids that readers have got
	lost         []lostRange
}

// New returns an empty ledger.
func New() *Ledger {
	return &Ledger{
		Ordered: map[Reader]bool{}, Keepers: map[string]bool{}, rules: map[string]Rules{}, byID: map[string]*Message{},
		queues: map[queueName]*queue{}, last: map[producerName]*Message{}, receipts: map[Reader]map[string]int{},
		uncommitted: map[Reader][]*delivery{}, used: map[Excuse]bool{},
		holds:   holds{popped: map[stream][]*delivery{}, locks: map[Reader]*lock{}},
		endings: endings{purgedBefore: map[string]int64{}}, clocks: clocks{began: time.Now()},
	}
}

// SetRules notes the rules of a topic that does not simply expire with the log.
func (l *Ledger) SetRules(topic string, r Rules) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rules[topic] = r
}

func (l *Ledger) queueLocked(topic string, id int) *queue {
	q := l.queues[queueName{topic, id}]
	if q == nil {
		q = &queue{acknowledged: map[int64]*Message{}, served: map[int64]string{}}
		l.queues[queueName{topic, id}] = q
	}
	return q
}

// Sending notes a message before it is sent. Acknowledged or Failed must follow.
func (l *Ledger) Sending(m *Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.Sent, m.previous = time.Now(), l.last[producerName{m.Topic, m.Producer}]
	l.messages, l.byID[m.ID] = append(l.messages, m), m
	l.holdLocked(m)
}

// Failed notes that a message may or may not be stored.
func (l *Ledger) Failed(m *Message) {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.Answered = time.Now()
}

// Acknowledged notes where a message is stored. A queue must not have given that offset before,
// nor a lower one than the producer's last: a consumer that pulls at the wrong moment would skip it.
func (l *Ledger) Acknowledged(m *Message, at Place) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.acknowledgedLocked(m, at)
}

// AcknowledgedIn is Acknowledged for a message whose queue the server has chosen. It is Indirect no
// longer, and its Readers stay as they are.
func (l *Ledger) AcknowledgedIn(m *Message, queueID int, at Place) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	m.Queue, m.Indirect = queueID, false
	return l.acknowledgedLocked(m, at)
}

func (l *Ledger) acknowledgedLocked(m *Message, at Place) error {
	m.Place, m.Acknowledged, m.Answered = at, true, time.Now()
	l.confirmed = max(l.confirmed, at.At)
	producer := producerName{m.Topic, m.Producer}
	before := l.last[producer]
	l.last[producer] = m
	if before != nil && m.Offset <= before.Offset && !l.mayBeLostLocked(before) {
		return violationOfTwo(Offsets, m, before, "the queue went back after offset %d", before.Offset)
	}
	if m.Indirect {
		return nil
	}
	q := l.queueLocked(m.Topic, m.Queue)
	if other := q.acknowledged[m.Offset]; other != nil && !l.mayBeLostLocked(other) {
		return violationOfTwo(Offsets, m, other, "an offset is given twice, first to %s", other.ID)
	}
	q.acknowledged[m.Offset] = m
	return nil
}

// unordered stands for the number of a receipt that may come at any time.
const unordered = -1

// Received notes that a reader has got a message. Repeats are allowed.
func (l *Ledger) Received(r Reader, id string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.receipts[r] == nil {
		l.receipts[r] = map[string]int{}
	}
	l.noteUseLocked(r)
	m := l.byID[id]
	if _, again := l.receipts[r][id]; !again {
		l.lastReceipt++
		l.receipts[r][id] = l.lastReceipt
		if m != nil && l.mayLackLocked(r.Group, m) { // it may have expired at one member, and come from another
			l.receipts[r][id] = unordered
		}
	}
	switch {
	case strings.HasPrefix(id, Unwanted):
		return violation(Ending, m, "%v has got what it must not get", r)
	case m == nil:
		return violation(Contents, nil, "%v has got %.40q, which nobody has sent", r, id)
	case l.isRecalledLocked(m):
		return violation(Ending, m, "%v has got a timer whose recall was confirmed at %s", r, m.recall.confirmed.Format(Clock))
	}
	return l.checkConfirmedLocked(m, r.String())
}

func (l *Ledger) hasReceivedLocked(r Reader, m *Message) bool {
	_, ok := l.receipts[r][m.ID]
	return ok
}

// isUnreadLocked reports whether one of a message's readers has not got it.
func (l *Ledger) isUnreadLocked(m *Message) bool {
	return slices.ContainsFunc(m.Readers, func(r Reader) bool { return !l.hasReceivedLocked(r, m) })
}

// Acknowledgements returns the messages of a topic that were acknowledged and cannot be lost.
func (l *Ledger) Acknowledgements(topic string) []*Message {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(l.messages), func(m *Message) bool { return m.Topic != topic || !m.Acknowledged || l.mayBeLostLocked(m) })
}

// Counts returns the number of acknowledged messages of each topic.
func (l *Ledger) Counts() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	counts := map[string]int{}
	for _, m := range l.messages {
		if m.Acknowledged {
			counts[m.Topic]++
		}
	}
	return counts
}
