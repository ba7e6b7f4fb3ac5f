package pop

import (
	"context"
	"strings"

	"github.com/gantrymq/gantry/internal/timer"
	"github.com/gantrymq/gantry/message"
)

// Sources are the places that the account is read from.
type Sources struct {
	// Records counts the notes that are damaged.
	Records *timer.Records
	Queues  []timer.Queue // all of the store
	Timers  []timer.Timer // pending ones
	// Offsets are the consumer offsets, by topic@group and queue id.
	Offsets map[string]map[int32]int64
	Orders  Orders
}

// Run is a run of messages that a group popped and has not acknowledged.
type Run struct {
	Group string // empty if the store does not tell
	Topic string // that the group consumes
	// Queue holds the messages: one of Topic, or of the group's retry topic.
	Queue      timer.Queue
	First, End message.QueueOffset
}

// place is one message as one group sees it.
type place struct {
	reader
	offset message.QueueOffset
}

// reader is a group on a queue.
type reader struct {
	group string
	queue timer.Queue
}

// handout is one message of one pop.
type handout struct {
	pop    popID
	offset message.QueueOffset
}

type account struct {
	Sources
	popped, acked map[handout]bool
	// poppedTo is the end of what check points cover. After a crash it is ahead
	// of the consumer offset.
	poppedTo map[reader]message.QueueOffset
}

// Unacked returns, in no order, the messages that a Java broker would hand out
// again: those that are invisible or due, those that were copied to a retry
// topic, and those that block the queue of an ordered group. Messages that the
// store no longer has are left out.
func Unacked(ctx context.Context, s Sources) ([]Run, error) {
	a := account{Sources: s, popped: make(map[handout]bool), acked: make(map[handout]bool), poppedTo: make(map[reader]message.QueueOffset)}
	a.readNotes(ctx)
	runs := a.retries(ctx)
	for p := range a.open() {
		if first, end := a.Records.Range(p.queue); first <= p.offset && p.offset < end {
			runs = append(runs, p.run(p.offset, p.offset+1))
		}
	}
	return runs, a.Records.Err()
}

func (r reader) run(first, end message.QueueOffset) Run {
	topic, _ := originOf(r.queue.Topic, r.group)
	return Run{Group: r.group, Topic: topic, Queue: r.queue, First: first, End: end}
}

func (p popID) reader() reader { return reader{p.Group, timer.Queue{Topic: p.Topic, ID: p.QueueID}} }

// committed returns a consumer offset, or -1.
func (a *account) committed(r reader) message.QueueOffset {
	if off, ok := a.Offsets[r.queue.Topic+"@"+r.group][r.queue.ID]; ok {
		return message.QueueOffset(off)
	}
	return -1
}

// readNotes reads the notes that wait as timers, and those in a revive topic
// that the broker has not judged.
func (a *account) readNotes(ctx context.Context) {
	for _, t := range a.Timers {
		if !IsReviveTopic(t.To.Topic) {
			continue
		}
		if m, ok := a.Records.At(ctx, t.Physical); ok {
			a.add(&m)
		}
	}
	for _, q := range a.Queues {
		if !IsReviveTopic(q.Topic) {
			continue
		}
		first, end := a.Records.Range(q)
		for off := max(first, a.committed(reader{reviveGroup, q})+1); off < end && a.Records.Err() == nil; off++ {
			if m, ok := a.Records.Get(ctx, q, off); ok {
				a.add(&m)
			}
		}
	}
}

func (a *account) add(m *message.Ext) {
	n, err := decodeNote(m.Tags(), m.Body)
	if err != nil {
		a.Records.Damaged++
	}
	r := n.pop.reader()
	for _, off := range n.popped {
		a.popped[handout{n.pop, off}] = true
		a.poppedTo[r] = max(a.poppedTo[r], off+1)
	}
	for _, off := range n.acked {
		a.acked[handout{n.pop, off}] = true
	}
}

// open returns the messages that are handed out and have no ack.
func (a *account) open() map[place]bool {
	open := make(map[place]bool)
	for h := range a.popped {
		if !a.acked[h] {
			open[place{h.pop.reader(), h.offset}] = true
		}
	}
	for key, queues := range a.Orders.Table {
		topic, group, _ := strings.Cut(key, "@")
		for id, last := range queues {
			r := reader{group, timer.Queue{Topic: topic, ID: id}}
			for _, off := range last.unacked() {
				if off >= a.committed(r) { // the offsets may be newer than the file
					open[place{r, off}] = true
				}
			}
		}
	}
	return open
}

// retries returns the copies in retry topics that were not popped yet.
func (a *account) retries(ctx context.Context) []Run {
	var runs []Run
	for _, q := range a.Queues {
		first, end := a.Records.Range(q)
		if first == end || !strings.HasPrefix(q.Topic, message.RetryPrefix) {
			continue
		}
		r, ok := a.retryReader(ctx, q, end-1)
		if first = max(first, a.committed(r), a.poppedTo[r]); ok && first < end {
			runs = append(runs, r.run(first, end))
		}
	}
	return runs
}

// retryReader finds the group that pops the queue of a retry topic. The name
// does not tell: %RETRY%a_b serves group a popping topic b, or group a_b pulling.
// The consumer offsets decide and, without them, the queue's last message.
func (a *account) retryReader(ctx context.Context, q timer.Queue, last message.QueueOffset) (r reader, pops bool) {
	name := strings.TrimPrefix(q.Topic, message.RetryPrefix)
	for i, c := range name {
		if r := (reader{name[:i], q}); (c == '_' || c == '+') && a.committed(r) >= 0 {
			return r, true
		}
	}
	if a.committed(reader{name, q}) >= 0 || !strings.ContainsAny(name, "_+") {
		return reader{}, false
	}
	m, _ := a.Records.Get(ctx, q, last)
	_, revived := m.Properties.Get(propFirstPop)
	_, sentBack := m.Properties.Get(propSentBack)
	group, _ := m.Properties.Get(propOriginGroup)
	return reader{group, q}, revived && !sentBack
}
