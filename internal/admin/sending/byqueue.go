package sending

import (
	"context"
	"iter"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// SendByQueue sends one flight of copies of stored messages, in which those for the same queue share a batch. The flight has the
// first message and keeps the order of each queue, but it may leave out messages between those that it has.
//
// all yields each message with a number of the caller's. tell gets the outcome of each that was sent, unless the
// broker has rejected its batch. Then that message has to be offered again, and goes alone.
func (s *Sender) SendByQueue(ctx context.Context, all iter.Seq2[int, Outgoing], tell func(number int, o Outcome)) {
	var parts []part
	outcomes := s.SendSome(client.AsCopy(ctx), func(yield func(Outgoing) bool) {
		g := gathering{Sender: s, open: make(map[remoting.MessageQueue]int), isOver: s.goesAlone}
		sent := 0
		flush := func() bool {
			for parts = g.parts; sent < len(parts); sent++ {
				if !yield(parts[sent].Outgoing) {
					return false
				}
			}
			return true
		}
		for number, m := range all {
			if g.add(ctx, number, m); g.isOver && !flush() {
				return
			}
		}
		flush()
	})
	var each []Outcome
	for i, o := range s.WithoutRejectedBatches(outcomes) {
		each = o.AppendEach(each[:0], len(parts[i].numbers))
		for j, number := range parts[i].numbers {
			tell(number, each[j])
		}
	}
}

// A part is one send of SendByQueue.
type part struct {
	Outgoing
	numbers []int
	size    int
}

// A gathering makes the parts of a flight, in the order of their first messages.
type gathering struct {
	*Sender
	parts []part
	// open has the index of each queue's last part, if that takes more messages. Messages that may go to any
	// queue are dealt out to queues without a broker's name, and the producer chooses the true one.
	open    map[remoting.MessageQueue]int
	dealt   int
	isFixed bool // the messages so far are, in their queues
	// isOver says that the queue of a message was unknown, or takes no batches. No later message may overtake
	// that one, so they all go alone.
	isOver bool
}

func (g *gathering) add(ctx context.Context, number int, o Outgoing) {
	var m *message.Message
	var q remoting.MessageQueue
	if !g.isOver {
		m, q = g.locate(ctx, &o)
		g.isOver = m == nil
	}
	i, isOpen := g.open[q]
	if g.isOver || !fitsBatch(m) {
		delete(g.open, q)
		g.parts = append(g.parts, part{Outgoing: o, numbers: []int{number}})
		return
	}
	if !isOpen || len(g.parts[i].numbers) == maxBatch || g.parts[i].size >= maxBatchBytes {
		i, g.parts = len(g.parts), append(g.parts, part{Outgoing: o})
		g.open[q] = i
	}
	p := &g.parts[i]
	p.placed, p.numbers, p.size = append(p.placed, m), append(p.numbers, number), p.size+len(m.Body)+len(m.Properties)
}

// locate returns a message as it is sent, and its key in open. It returns nil if the gathering must end. An error comes again at the send.
func (g *gathering) locate(ctx context.Context, o *Outgoing) (_ *message.Message, q remoting.MessageQueue) {
	if t := g.topics[o.Topic]; t == nil || !t.takesBatches || t.kind.Compacted || admin.IsOfGroup(o.Topic) {
		return nil, q
	}
	m, _, choose, err := g.place(ctx, o)
	if err != nil || len(g.parts) > 0 && g.isFixed != (choose != nil) {
		return nil, q
	}
	route, err := g.a.Client().PublishRoute(ctx, o.Topic)
	if err != nil || route.CountWriteQueues() == 0 {
		return nil, q
	}
	if g.isFixed = choose != nil; g.isFixed {
		q = route.Chosen(choose)
	} else {
		q = remoting.MessageQueue{Topic: o.Topic, QueueID: int32(g.dealt % route.CountWriteQueues())}
		g.dealt++
	}
	if _, isOpen := g.open[q]; !isOpen && !g.keepsBornTimes(route, q.BrokerName) {
		return nil, q
	}
	return &m, q
}

// keepsBornTimes reports whether a broker of a route, or each one for "", is known to store a batch of copies as
// it does single ones. RocketMQ would give all of them the born time of the first.
func (g *gathering) keepsBornTimes(route *client.Route, broker string) bool {
	brokers := []string{broker}
	if broker == "" {
		brokers = route.Brokers()
	}
	for _, name := range brokers {
		addr, _ := route.Master(name) // no lane is without an address
		if l := g.lanes[laneKey{route.Topic, name, addr}]; l == nil || !l.keepsOrder {
			return false
		}
	}
	return true
}

// fitsBatch reports whether a batch carries all of m, and whether no broker would reject it for m.
func fitsBatch(m *message.Message) bool {
	if m.SysFlag != 0 || m.ReconsumeTimes != 0 || len(m.Body) == 0 || len(m.Body) > maxBatchBody || len(m.Properties) > maxBatchBody {
		return false
	}
	r := m.Properties.Reserved()
	instructs := r.Delay != "" || r.Timed || r.Light || r.Priority != "" || r.TransactionPrepared != "" || r.InnerNum != "" || r.InnerBase != ""
	return !instructs && m.Properties.WaitStoreOK() && !client.IsReply(m)
}
