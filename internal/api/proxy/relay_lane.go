package proxy

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// responseTimeout bounds the wait for a broker, and pollTimeout that for a long poll. Clients
	// give up earlier.
	responseTimeout = 30 * time.Second
	pollTimeout     = 2 * time.Minute
	// The requests in a lane, apart from long polls, may take maxPending bytes, each at least
	// minCost. At that limit the client's connection is not read, until the broker has been silent
	// for stallTime. Then the lane rejects requests, so that those for other brokers get through.
	maxPending = 8 << 20
	minCost    = 8 << 10
	stallTime  = 2 * time.Second
	// The long polls in a lane may take maxPending bytes too, each at least minPollCost. Further
	// ones are rejected, or they would pile up before a broker that hangs.
	minPollCost = 512
	// retireTime is how long an old master may still respond.
	retireTime = time.Second
	// redialInterval is how long requests fail at once after a master could not be reached.
	redialInterval = 100 * time.Millisecond
)

// A lane carries the requests of one session to the master of one broker, in their order. It
// outlasts its connections, so a broker that fails does not disturb the client's use of the others.
type lane struct {
	session *session
	broker  string

	mu     sync.Mutex
	queue  []*errand
	ended  bool
	queued chan struct{} // wakes run

	pending atomic.Int64 // the cost of the errands that have no response yet
	polling atomic.Int64 // the same for long polls
	stalled atomic.Bool
	freed   base.Broadcast

	// run owns the rest.
	up      *upstream // nil: none
	failure struct {
		addr string
		at   time.Time
		err  error
	}
}

// An errand is a request in a lane.
type errand struct {
	req      *remoting.Command
	cost     int64 // 0 for a long poll
	pollCost int64 // 0 for any other request
	repeated bool
	isForAll bool                    // the other brokers get it too
	done     func(*remoting.Command) // is called once, with nil if the request has no response
}

// add puts a request after the others. A oneway request asks for a response too, because nothing
// else would slow a client that sends faster than the broker reads.
func (l *lane) add(e *errand) {
	req, done := e.req, e.done
	if slices.Contains(longPolls, req.Code) {
		if l.polling.Load() >= maxPending {
			done(remoting.Response(unavailable("too many pulls and pops of this connection wait for broker %s", l.broker)))
			return
		}
		e.pollCost = int64(max(sizeOf(req), minPollCost))
		l.polling.Add(e.pollCost)
	} else {
		if !l.awaitRoom() {
			done(remoting.Response(unavailable("broker %s does not respond to the relay", l.broker)))
			return
		}
		e.cost = int64(max(sizeOf(req), minCost))
		l.pending.Add(e.cost)
	}
	l.enqueue(e)
}

// sizeOf returns the bytes in the body and the fields of a request.
func sizeOf(req *remoting.Command) int {
	size := len(req.Body)
	for name, value := range req.Ext.All() {
		size += len(name) + len(value)
	}
	return size
}

func (l *lane) awaitRoom() bool {
	for pending := l.pending.Load(); pending >= maxPending; pending = l.pending.Load() {
		if l.stalled.Load() || !l.await(stallTime, func() bool { return l.pending.Load() < pending }) {
			l.stalled.Store(true)
			return false
		}
	}
	return true
}

// await reports whether a condition that the end of an errand brings about holds within some time.
func (l *lane) await(limit time.Duration, holds func() bool) bool {
	over := time.NewTimer(limit)
	defer over.Stop()
	for {
		freed := l.freed.Wait()
		if holds() {
			return true
		}
		select {
		case <-freed:
		case <-over.C:
			return false
		}
	}
}

func (l *lane) enqueue(e *errand) {
	l.mu.Lock()
	ended := l.ended
	if !ended {
		l.queue = append(l.queue, e)
	}
	l.mu.Unlock()
	if ended {
		l.finish(e, remoting.Response(remoting.ErrClosed))
		return
	}
	base.Signal(l.queued)
}

func (l *lane) finish(e *errand, resp *remoting.Command) {
	e.done(resp)
	l.pending.Add(-e.cost)
	l.polling.Add(-e.pollCost)
	l.stalled.Store(false)
	l.freed.Wake()
}

// run sends the requests until the client has gone. Those that it has left behind are still sent:
// a client closes its connection right after its last oneway commits.
func (l *lane) run() {
	r := l.session.relay
	moved := r.mastersChanged.Wait()
	for gone := false; !gone; {
		select {
		case <-l.queued:
		case <-moved:
			moved = r.mastersChanged.Wait()
			l.follow()
		case <-l.session.conn.Context().Done():
			gone = true
		}
		l.mu.Lock()
		queue := l.queue
		l.queue, l.ended = nil, gone
		l.mu.Unlock()
		for _, e := range queue {
			l.send(e)
		}
	}
	l.retire(drainTime)
}

// follow moves the lane to the broker's present master. It does not wait for the client's next
// request, because the master may have to ask the client about a transaction.
func (l *lane) follow() {
	addr := l.session.relay.masters()[l.broker]
	if addr == "" { // a name server that has restarted does not know the master, which still serves
		return
	}
	if l.up != nil && l.up.addr != addr {
		l.retire(retireTime)
	}
	if len(l.session.greeting()) > 0 {
		_ = l.connect() // the next request tries again
	}
}

// retire closes the connection once it has only long polls, or after some time. An old master
// passes requests on to its successor, and later ones must not overtake them.
func (l *lane) retire(limit time.Duration) {
	if up := l.up; up != nil {
		l.await(limit, func() bool { return up.unanswered.Load() == 0 })
		up.close()
		l.up = nil
	}
}

// connect gives the lane a connection at which the client is in its groups, unless it has one.
func (l *lane) connect() error {
	if l.up != nil && l.up.conn.Context().Err() == nil {
		return nil
	}
	l.retire(0)
	r, f := l.session.relay, &l.failure
	addr := r.masters()[l.broker]
	switch {
	case addr == "":
		return unavailable("broker %s has no master", l.broker)
	case addr == f.addr && time.Since(f.at) < redialInterval:
		return f.err
	}
	up, err := l.session.open(l.broker, addr)
	if err != nil {
		r.failures.Note(r.log, slog.LevelWarn, addr, "the relay cannot pass requests to a broker", "broker", l.broker, "addr", addr, "err", err)
		f.addr, f.at, f.err = addr, time.Now(), unavailable("the relay cannot pass requests to broker %s: %v", l.broker, err)
		return f.err
	}
	l.up = up
	ctx, cancel := context.WithTimeout(context.Background(), lookUpTimeout)
	defer cancel()
	for _, req := range l.session.greeting() {
		_, _ = up.conn.Invoke(ctx, req) // the client's next heartbeat makes up for a failure
	}
	return nil
}

// send writes a request, and leaves the wait for its response to another goroutine.
func (l *lane) send(e *errand) {
	if e.cost == 0 && l.session.conn.Context().Err() != nil { // a pop would hide messages from the other consumers
		l.finish(e, nil)
		return
	}
	if err := l.connect(); err != nil {
		l.finish(e, remoting.Response(err))
		return
	}
	up := l.up
	// Java's broker does not compare the id, and would end another transaction at the same position of its log.
	if e.isForAll && e.req.Code == remoting.ReqEndTransaction && !up.knowsRelays {
		const why = "the outcome of a check names no broker and is not passed on; keep each client at one relay"
		l.session.relay.failures.Note(l.session.relay.log, slog.LevelWarn, l.broker, why, "broker", l.broker)
		l.finish(e, remoting.NewResponse(remoting.CodeSystemError, why))
		return
	}
	if isUnknownOutcome(e.req) {
		_ = up.conn.InvokeOneway(e.req) // it has no effect
		l.finish(e, nil)
		return
	}
	call, err := up.conn.Begin(e.req)
	if err != nil {
		l.finish(e, remoting.Response(unavailable("the relay cannot pass requests to broker %s: %v", l.broker, err)))
		return
	}
	up.unanswered.Add(e.cost)
	l.session.relay.running.Go(func() { l.receive(up, call, e) })
}

// isUnknownOutcome reports whether req is the one request to which a broker never responds.
func isUnknownOutcome(req *remoting.Command) bool {
	return req.Code == remoting.ReqEndTransaction && req.Ext.Value("commitOrRollback") == strconv.Itoa(int(remoting.TransactionUnknown))
}

// receive waits for a response. Only a long poll is repeated after its connection has closed,
// which spares the client its pause after an error. A send may have been stored.
func (l *lane) receive(up *upstream, call remoting.Call, e *errand) {
	ctx, timeout := context.Background(), responseTimeout
	if e.cost == 0 {
		ctx, timeout = l.session.relay.polls, pollTimeout
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	resp, err := call.Wait(waiting)
	up.unanswered.Add(-e.cost)
	switch {
	case err == nil:
		l.finish(e, copyOf(resp))
	case ctx.Err() != nil:
		l.finish(e, remoting.Response(unavailable("the relay is shutting down")))
	case e.cost == 0 && !e.repeated && errors.Is(err, remoting.ErrClosed):
		e.repeated = true
		l.enqueue(e)
	default:
		if e.cost > 0 { // the broker's machine may be gone without a word
			_ = up.conn.Close() // it never fails
		}
		l.finish(e, remoting.Response(remoting.Errorf(remoting.CodeSystemError, "broker %s has not responded to the relay, and may have served the request: %v", l.broker, err)))
	}
}
