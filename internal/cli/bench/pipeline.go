package bench

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/bench/wire"
)

// Sends say how the producers of package wire are driven.
type Sends struct {
	Messages int
	Batch    int     // messages of one request
	InFlight int     // requests that wait at a time, over all producers
	Rate     float64 // messages a second; 0: as fast as the broker responds
	// Punctual sleeps in the kernel until a request is due. Go's timers may be a millisecond late.
	Punctual bool
	For      time.Duration // ends the run before all messages are sent; 0: never
	PIDs     []int         // of the broker's servers, whose CPU time is added up
}

const (
	// A pipeline writes when it has gathered so many bytes.
	writeSize = 64 << 10
	// The responses to so many messages fit into the buffers of any connection.
	fewMessages = 512
	// A send that the broker rejects as busy is repeated so often, as RocketMQ's clients do.
	sendRetries = 2
)

// origin is the time from which the stamps of messages count.
var origin = time.Now()

// Run shares the sends among the producers, closes them, and stops at the first error.
// With a rate, latency counts from the time at which a request was due.
func (s Sends) Run(ctx context.Context, producers ...wire.Producer) (Result, error) {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	defer closeAtEnd(ctx, producers)()
	pipes := make([]*pipeline, min(len(producers), s.InFlight))
	var (
		mu    sync.Mutex
		waits = newLatencies()
	)
	for i := range pipes {
		pipes[i] = &pipeline{Sends: s, p: producers[i], next: i, stride: len(pipes), mu: &mu, waits: waits}
		pipes[i].slots = make([]slot, (s.InFlight+i)/len(pipes))
		for id := range pipes[i].slots {
			pipes[i].free = append(pipes[i].free, id)
		}
	}
	var running sync.WaitGroup
	before := usageOf(s.PIDs...)
	for _, p := range pipes {
		p.began = before.at
		running.Go(func() { p.run(ctx, fail) })
	}
	running.Wait()
	sent, pause := 0, time.Duration(0)
	for _, p := range pipes {
		sent, pause = sent+p.confirmed, max(pause, p.pause)
	}
	r := before.result(sent)
	r.Pause = float64(pause) / float64(time.Millisecond)
	r.setLatencies(waits)
	return r, context.Cause(ctx)
}

// closeAtEnd closes clients when ctx ends, which interrupts them, or when the returned func is called.
func closeAtEnd[C interface{ Close() error }](ctx context.Context, clients []C) func() {
	closeAll := func() {
		for _, c := range clients {
			_ = c.Close() // nothing waits to be written
		}
	}
	stop := context.AfterFunc(ctx, closeAll)
	return func() {
		stop()
		closeAll()
	}
}

// A slot is a request that waits for its response. Its index is the request's ID.
type slot struct {
	wire.Send
	waiting bool
	retries int
}

// A pipeline keeps the slots of one producer filled. It sends the requests with the
// numbers next, next+stride, and so on.
type pipeline struct {
	Sends
	p      wire.Producer
	began  time.Time
	stride int
	out    []byte
	pause  time.Duration // see Result.Pause

	mu        *sync.Mutex // shared by the pipelines of a run, and never held across I/O
	waits     latencies
	next      int
	ended     bool // no further request is begun
	slots     []slot
	free      []int // indexes of slots
	again     []int // of those that have to be sent again
	confirmed int   // messages
}

func (p *pipeline) run(ctx context.Context, fail func(error)) {
	check := func(err error) bool {
		if err != nil {
			fail(err)
		}
		return ctx.Err() == nil
	}
	if p.Rate == 0 && len(p.slots)*p.Batch <= fewMessages {
		for check(p.send()) && p.waiting() > 0 && check(p.receive()) {
		}
		return
	}
	// A broker stops reading when its responses are not read, and a paced request must
	// not wait for a response. So another goroutine reads.
	sent, received := make(chan struct{}, 1), make(chan struct{}, 1)
	var reader sync.WaitGroup
	defer reader.Wait()
	defer close(sent)
	reader.Go(func() {
		for range sent {
			for p.waiting() > 0 && check(p.receive()) {
				base.Signal(received)
			}
		}
	})
	timer := time.NewTimer(0)
	defer timer.Stop()
	for check(p.sendAnd(func() { base.Signal(sent) })) {
		p.mu.Lock()
		ended, idle, room, due := p.ended, len(p.free) == len(p.slots), len(p.free) > 0, p.due()
		p.mu.Unlock()
		var wake <-chan time.Time
		switch {
		case ended && idle:
			return
		case room && !ended && p.Punctual:
			if d := time.Until(due); d > 0 {
				sleepExactly(d)
				p.pause = max(p.pause, time.Since(due))
			}
			continue
		case room && !ended:
			timer.Reset(time.Until(due))
			wake = timer.C
		}
		select {
		case <-wake:
		case <-received:
		case <-ctx.Done():
		}
	}
}

// waiting returns the number of requests that are sent and have no response yet.
func (p *pipeline) waiting() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.slots) - len(p.free) - len(p.again)
}

// due returns when the next request is due.
func (p *pipeline) due() time.Time {
	if p.Rate == 0 {
		return p.began
	}
	return p.began.Add(time.Duration(float64(p.next) * float64(p.Batch) * float64(time.Second) / p.Rate))
}

func (p *pipeline) send() error { return p.sendAnd(func() {}) }

// sendAnd writes the requests that are due and have a slot. It calls writing before each write.
func (p *pipeline) sendAnd(writing func()) error {
	for {
		p.out = p.out[:0]
		now := time.Now()
		for len(p.out) < writeSize {
			s, ok := p.take(now)
			if !ok {
				break
			}
			p.out = p.p.Append(p.out, s)
		}
		if len(p.out) == 0 {
			return nil
		}
		writing()
		if err := p.p.Write(p.out); err != nil || len(p.out) < writeSize {
			return err
		}
	}
}

// take returns the next request that may be sent now.
func (p *pipeline) take(now time.Time) (s wire.Send, ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if n := len(p.again); n > 0 {
		id := p.again[n-1]
		p.again, p.slots[id].waiting = p.again[:n-1], true
		return p.slots[id].Send, true
	}
	first, due := int64(p.next)*int64(p.Batch), p.due()
	p.ended = first >= int64(p.Messages) || p.For > 0 && now.Sub(p.began) >= p.For
	if p.ended || len(p.free) == 0 || due.After(now) {
		return s, false
	}
	if p.Rate == 0 {
		due = now
	}
	id := p.free[len(p.free)-1]
	s = wire.Send{ID: id, Queue: p.next/p.stride + p.next%p.stride, First: int(first), Count: min(p.Batch, p.Messages-int(first)), Stamp: int64(due.Sub(origin))}
	p.free, p.slots[id], p.next = p.free[:len(p.free)-1], slot{Send: s, waiting: true}, p.next+p.stride
	return s, true
}

// receive waits for a response, and takes those that have come with it.
func (p *pipeline) receive() error {
	for more := true; more; more = p.p.Buffered() > 0 && p.waiting() > 0 {
		id, err := p.p.Await()
		if err != nil && !errors.Is(err, wire.ErrBusy) {
			return err
		}
		if err := p.settle(id, err); err != nil {
			return err
		}
	}
	return nil
}

func (p *pipeline) settle(id int, refusal error) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if id < 0 || id >= len(p.slots) || !p.slots[id].waiting {
		return fmt.Errorf("the broker responds to request %d, which does not wait", id)
	}
	s := &p.slots[id]
	s.waiting = false
	switch {
	case refusal == nil:
		p.waits.add(p.p.LastRead().Sub(origin) - time.Duration(s.Stamp))
		p.free, p.confirmed = append(p.free, id), p.confirmed+s.Count
	case s.retries < sendRetries:
		s.retries++
		p.again = append(p.again, id)
	default:
		return refusal
	}
	return nil
}
