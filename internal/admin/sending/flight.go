package sending

import (
	"context"
	"fmt"
	"iter"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

// A flight is sends that leave before the first is acknowledged, so that they share a round trip and a sync.
//
// A flight must not change the order of a queue, and should store nothing after a message that is rejected.
// So a send is the last of its flight unless its broker keeps a connection's sends in order, which RocketMQ does
// not, and has already accepted as large a message for the topic. After that, only a change at the broker fails a send.

// The bounds of a flight. They also bound what is sent twice after a connection has broken.
const (
	MaxFlight      = 1024
	MaxFlightBytes = 1 << 20
)

// An Outcome says what has become of an Outgoing.
type Outcome struct {
	client.SendResult
	Err        error
	IsDoubtful bool // the message may be stored in spite of Err
	IsOfBatch  bool // Err may be that of another message
}

// A flying is a send of a flight. Sending is nil if it has failed before its first try.
type flying struct {
	*client.Sending
	message Outgoing
	topic   *sendTopic
	isFixed bool // in its queue
}

// A lane is what a Sender has learnt about the sends to a topic at one broker.
type lane struct {
	largest              int // the body of an accepted message
	wasAsked, keepsOrder bool
}

type laneKey struct{ topic, broker, addr string }

// SendSome sends the first of some messages, and as many of the following ones as need not wait for it. It returns
// their outcomes in order. It changes no message.
func (s *Sender) SendSome(ctx context.Context, all iter.Seq[Outgoing]) []Outcome {
	flight, outcomes := s.takeOff(ctx, all)
	waiting := ctx
	// An interrupt must not leave many messages in doubt, nor a copy, which no topic drops if it is repeated.
	if len(flight) > 1 || len(flight) == 1 && flight[0].message.isBatch() || client.IsCopy(ctx) {
		waiting = context.WithoutCancel(ctx)
	}
	lastStored := make(map[remoting.MessageQueue]int)
	for i, f := range flight {
		if f.Sending == nil {
			continue
		}
		f.Wait(waiting)
		if outcomes[i] = s.outcomeOf(ctx, f); outcomes[i].Err == nil {
			lastStored[outcomes[i].Queue] = i
		}
	}
	renewed := make(map[string]bool)
	for i, f := range flight {
		if f.Sending != nil && outcomes[i].Err != nil {
			if q, _, _ := f.Target(); !f.isFixed || lastStored[q] <= i { // otherwise a retry would hide that it was overtaken
				outcomes[i] = s.retry(ctx, f, renewed)
			}
		}
		if outcomes[i].Err != nil {
			break // later retries would overtake this message
		}
	}
	for i, f := range flight {
		outcomes[i].IsOfBatch = f.message.isBatch()
	}
	return outcomes
}

// SendAll sends copies of stored messages up to the first that fails or is not acknowledged. It returns how many are before that one.
func (s *Sender) SendAll(ctx context.Context, all []Outgoing) (n int, _ error) {
	for n < len(all) {
		outcomes := s.SendSome(client.AsCopy(ctx), slices.Values(all[n:]))
		for i, o := range outcomes {
			if err := admin.Confirmed(o.SendResult, o.Err); err != nil {
				later := slices.DeleteFunc(outcomes[i+1:], func(o Outcome) bool { return o.Err != nil && !o.IsDoubtful })
				if len(later) > 0 {
					err = fmt.Errorf("%w; %s had left already, and may be stored twice if you repeat this", err, base.Plural(len(later), "later message"))
				}
				return n + i, err
			}
		}
		n += len(outcomes)
	}
	return n, nil
}

// takeOff begins the sends of a flight. An outcome has the error of a send that could not begin.
func (s *Sender) takeOff(ctx context.Context, all iter.Seq[Outgoing]) (flight []flying, outcomes []Outcome) {
	size := 0
	for m := range all {
		if len(flight) > 0 && !s.mayBeFollowed(ctx, flight[len(flight)-1]) {
			break
		}
		f, err := s.begin(ctx, &m)
		flight, outcomes = append(flight, f), append(outcomes, Outcome{Err: err})
		if err != nil {
			break
		}
		size += f.Size() + len(m.Properties)
		if len(flight) == MaxFlight || size >= MaxFlightBytes {
			break
		}
	}
	return flight, outcomes
}

func (s *Sender) mayBeFollowed(ctx context.Context, f flying) bool {
	q, addr, hasLeft := f.Target()
	l := s.lanes[laneKey{q.Topic, q.BrokerName, addr}]
	if !hasLeft || l == nil || f.Size() > l.largest {
		return false
	}
	if !l.wasAsked {
		l.wasAsked, l.keepsOrder = true, s.a.KeepsSendOrder(ctx, addr, q.Topic, q.BrokerName)
	}
	return l.keepsOrder
}

// outcomeOf returns the outcome of the tries so far, and learns from it.
func (s *Sender) outcomeOf(ctx context.Context, f flying) Outcome {
	q, addr, _ := f.Target()
	key := laneKey{q.Topic, q.BrokerName, addr}
	result, err := f.Result()
	if err != nil {
		delete(s.lanes, key)
		return Outcome{SendResult: result, Err: err, IsDoubtful: f.IsDoubtful()}
	}
	if s.lanes[key] == nil {
		s.lanes[key] = new(lane)
	}
	s.lanes[key].largest = max(s.lanes[key].largest, f.Size())
	s.noteCreation(ctx, f.message.Topic, f.topic)
	return Outcome{SendResult: result}
}

// retry makes the further tries of a send. renewed has the topics whose routes have changed since the flight began.
func (s *Sender) retry(ctx context.Context, f flying, renewed map[string]bool) Outcome {
	f.Retry(ctx)
	first := s.outcomeOf(ctx, f)
	// A topic that has fewer queues by now rejects the others. RocketMQ 4 calls that a system error.
	if !admin.HasCode(first.Err, remoting.CodeInvalidParameter) && !admin.HasCode(first.Err, remoting.CodeSystemError) {
		return first
	}
	if renewed[f.message.Topic] = renewed[f.message.Topic] || s.a.Client().RenewRoute(ctx, f.message.Topic); !renewed[f.message.Topic] {
		return first
	}
	f, err := s.begin(ctx, &f.message)
	second := Outcome{Err: err}
	if err == nil {
		f.Wait(ctx)
		f.Retry(ctx)
		second = s.outcomeOf(ctx, f)
	}
	second.IsDoubtful = second.Err != nil && (second.IsDoubtful || first.IsDoubtful)
	return second
}
