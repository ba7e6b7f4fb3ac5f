package pop

import (
	"cmp"
	"maps"
	"net/netip"
	"runtime"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
)

// A Holder is the client that pops. An edge sets what it knows. The log has its ClientID and Push.
type Holder struct {
	ClientID string
	// Push says that it fetches messages before it can begin them; see custody.go. That needs a ClientID.
	Push bool
	// IsShared says that a push consumer gets messages from other brokers too, so that it may hold more than its account shows.
	IsShared bool
	Addr     netip.AddrPort
	PopID    uint64 // by which a gRPC server names the pop in FreeLost, or 0
}

// flightsTurn is how many messages Flights examines before it lets pops and acks have the lock.
const flightsTurn = 1024

// Flights lists the unacknowledged messages in the state that query asks for, except those that are only admitted. It reads no message, so they have no label, and their
// Attempt leaves out the deliveries that their record counts.
func (t *Tracker) Flights(query waitwire.Query) (waitwire.Flights, error) {
	if err := t.CheckStarted(); err != nil {
		return waitwire.Flights{}, err
	}
	l := flightList{state: query.State, queues: waitwire.Top[flightQueue]{N: query.Limit()}, messages: waitwire.Top[unfinished]{N: query.Limit()}}
	t.each(func(g *groupTopic) {
		if query.Covers(g.group, g.topic) {
			for _, q := range slices.Collect(maps.Values(g.queues)) {
				l.addQueue(g, q)
			}
		}
	})
	all := waitwire.Flights{Total: l.total, Retrying: l.retrying}
	for _, q := range l.queues.Sorted() {
		all.Queues = append(all.Queues, waitwire.FlightQueue{Count: q.count, Behind: q.behind, Oldest: q.oldest.describe()})
	}
	for _, f := range l.messages.Sorted() {
		all.Messages = append(all.Messages, f.describe())
	}
	return all, nil
}

func (f unfinished) Compare(o unfinished) int {
	return cmp.Or(cmp.Compare(f.since, o.since), cmp.Compare(f.offset, o.offset), cmp.Compare(f.q.id, o.q.id))
}

func (f unfinished) describe() waitwire.InFlight {
	m := waitwire.InFlight{
		BrokerName: f.g.tracker.env.Broker, Group: f.g.group, Topic: f.g.topic, QueueID: f.q.id, Offset: int64(f.offset),
		Since: f.since, VisibleAt: f.visibleAt, State: f.state, Attempt: NextAttempt(f.repeats), Ordered: f.ordered, ByKey: f.byKey, ClientID: f.holder.ClientID,
	}
	if f.q.retry != popwire.NotRetried {
		m.RetryTopic = f.q.topic
	}
	if f.holder.Addr.IsValid() {
		m.ClientAddr = f.holder.Addr.String()
	}
	return m
}

type flightQueue struct {
	count, behind int64
	oldest        unfinished
}

// add counts a message; see waitwire.FlightQueue.
func (q *flightQueue) add(u unfinished) {
	isHeld, wasHeld := u.state == waitwire.StateInFlight, q.oldest.state == waitwire.StateInFlight
	comesFirst := isHeld && !wasHeld || isHeld == wasHeld && q.count > 0 && u.Compare(q.oldest) < 0
	if q.count == 0 || !q.oldest.ordered && comesFirst {
		q.oldest = u
	}
	q.count++
}

func (q flightQueue) Compare(o flightQueue) int {
	return waitwire.FlightQueue{Oldest: q.oldest.describe()}.Compare(waitwire.FlightQueue{Oldest: o.oldest.describe()})
}

type flightList struct {
	state           waitwire.MessageState
	total, retrying int64
	queues          waitwire.Top[flightQueue]
	messages        waitwire.Top[unfinished]
}

// addQueue adds the messages of a queue. g is locked, but not all the time.
func (l *flightList) addQueue(g *groupTopic, q *queue) {
	var sum flightQueue
	var examined int
	next, _ := g.committed(q)
	if p := g.lastOrdered(q); p != nil {
		next = p.end()
	}
	for u := range g.unfinishedIn(q) {
		if u.state == waitwire.StateRetrying {
			l.retrying++
		}
		if u.isAdmitted {
			sum.behind++
		} else if l.state == "" || l.state == u.state {
			sum.add(u)
			l.total++
			l.messages.Add(u)
		}
		if examined++; examined%flightsTurn == 0 { // a map may change between two steps of its iteration
			g.Unlock()
			runtime.Gosched()
			g.Lock()
		}
	}
	if sum.count > 0 {
		_, end := g.tracker.queueRange(q.topic, q.id)
		sum.behind += int64(max(end-next, 0))
		l.queues.Add(sum)
	}
}

// notePopped tells Env.Popped that the call has taken a range of a queue.
func (r *popCall) notePopped(q *queue, from, to message.QueueOffset) {
	filter := r.req.Filter
	if q.retry != popwire.NotRetried {
		filter = nil
	}
	if popped := r.tracker.env.Popped; popped != nil && !r.hasJumped {
		popped(r.group, q.topic, q.id, from, to, filter, r.req.ByCommand)
	}
}

// noteRemoved tells Env.Removed of a range of a queue.
func (g *groupTopic) noteRemoved(q *queue, from, to message.QueueOffset) {
	if removed := g.tracker.env.Removed; removed != nil {
		removed(g.group, q.topic, q.id, from, to)
	}
}
