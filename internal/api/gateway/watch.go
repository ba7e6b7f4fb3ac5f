package gateway

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/remoting"
)

// A pop cannot be taken back. One that waited at each broker would take messages at several, and one
// whose client has left would take the next message. So a receive pops without waiting, at one broker
// at a time. In between it is parked, without a goroutine, and its brokers are asked for a notification,
// which takes nothing. All receives that would make the same pop share that in a watch, so idle
// consumers cost a broker one request in notifyTime, however many they are.

const (
	notifyTime = MaxPollingTime
	// watchInterval is how soon a parked receive follows a change of its route.
	watchInterval = 500 * time.Millisecond
	// A broker that fails is asked again after a share of the time for which it has been failing, between
	// minRetry and maxRest. One that rejects, or does not let a notification wait, is asked after refusalRest.
	restShare, maxRest, refusalRest = 20, time.Second, 500 * time.Millisecond

	// A broker may have messages and withhold them: for a rate, for memory, or while it reads the archive.
	// Notifications then come at once, and the pops find nothing. After maxVain such pops, each waits at the
	// broker for up to withheldWait. That keeps its place in the broker's line, and stops the spinning.
	maxVain, withheldWait = 2, 500 * time.Millisecond

	// A watch outlives its last receive, since the consumer's next one follows at once, and a notification
	// at another broker cannot be cancelled. Such watches take at most maxLingering bytes.
	maxLingering, watchCost = 16 << 20, 8 << 10
)

// A watchKey names a pop at one broker.
type watchKey struct {
	broker, group, topic       string
	queueID                    int32
	expressionType, expression string
	liteClient                 string // "" unless the group consumes lite topics
}

type watchState int

const (
	unknown   watchState = iota // the broker may be away, so it is probed with a notification that does not wait
	promising                   // a pop may find messages
	quiet                       // the broker has responded without messages, so one pop is enough
	empty                       // the last pop has left none, so a notification is to be asked for
	asked                       // a notification or a probe is under way
	resting                     // the broker has failed, and a timer makes the state unknown
)

// A watch is what a gateway knows about the messages for one watchKey. watches.mu guards it.
type watch struct {
	watchKey
	request pop.Request // as the last pop would ask
	state   watchState
	since   time.Time // when it was last asked
	round   uint64    // counts the changes of state, so that a late notification or timer has no effect
	stop    func()    // ends the notification or the timer of this round; nil if nothing need be ended
	isLocal bool      // the notification has no time limit of its own
	isProbe bool      // the last notification that was asked for does not wait
	// owesPop says that an onlooker has left the state quiet without its pop. A receive on the watch's own
	// topic makes up for that, because the first pop decides where a new group begins.
	owesPop bool

	certain bool // the notification has seen messages, and was no mere wake-up
	vain    int  // pops that have found nothing after such notifications

	failure      error // of the last request, or nil
	failingSince time.Time

	users     int        // receives, parked or not, with the onlookers
	onlookers []*Receive // receives on other topics of their clients; see othertopics.go
	parked    []*Receive // the oldest first
	left      time.Time  // when its last user did
}

// watches are the watches of a gateway. Brokers call it under their locks, so mu is held across no call
// of a broker or of an edge but Carrier.Go.
type watches struct {
	gateway *Gateway
	running sync.WaitGroup // the goroutines that wait for other brokers

	mu        sync.Mutex
	all       map[watchKey]*watch
	order     []*watch // all, in a fixed order; the sweep removes those that are not in all
	lingering int64    // bytes of the watches without users
	stops     []func() // run when mu is released
	// freeToWatch is what all watches have left of their room. Without any, no watch lingers, and none is created
	// for an onlooker. A receive's own watches are always created: they are part of its place.
	freeToWatch int64

	freeToWait, keptForFirst int64 // see waiting.go
}

func (ws *watches) unlock() {
	stops := ws.stops
	ws.stops = nil
	ws.mu.Unlock()
	for _, stop := range stops {
		stop()
	}
}

func (k *watchKey) cost() int64 { return watchCost + int64(len(k.expression)) }

// join makes r a user of the watches at these brokers, in place of its former ones.
func (ws *watches) join(r *Receive, key watchKey, brokers []remoting.QueueData) {
	ws.mu.Lock()
	defer ws.unlock()
	ws.leaveLocked(r)
	for _, q := range brokers {
		key.broker = q.BrokerName
		r.watches = append(r.watches, ws.useLocked(key, r.notifyRequest(&key)))
	}
}

// useLocked adds a user to the watch of a key. A new watch asks its broker with request.
func (ws *watches) useLocked(key watchKey, request pop.Request) *watch {
	w := ws.all[key]
	if w == nil {
		w = &watch{watchKey: key, request: request}
		ws.all[key], ws.order = w, append(ws.order, w)
		ws.freeToWatch -= w.cost()
	} else if w.users == 0 {
		ws.lingering -= w.cost()
	}
	w.users++
	return w
}

// releaseLocked undoes useLocked.
func (ws *watches) releaseLocked(w *watch) {
	w.users--
	if w.users > 0 {
		ws.attendLocked(w)
		return
	}
	w.left = time.Now()
	ws.lingering += w.cost()
	if ws.lingering > maxLingering || ws.freeToWatch < 0 {
		ws.dropLocked(w)
	}
}

// leave ends r's use of its place and its watches.
func (ws *watches) leave(r *Receive) {
	ws.mu.Lock()
	defer ws.unlock()
	ws.leavePlaceLocked(r)
	ws.leaveLocked(r)
}

func (ws *watches) leaveLocked(r *Receive) {
	ws.stopLookingOnLocked(r)
	for _, w := range r.watches {
		ws.releaseLocked(w)
	}
	r.watches = r.watches[:0]
}

// dropLocked ends a watch without users.
func (ws *watches) dropLocked(w *watch) {
	ws.setLocked(w, unknown)
	ws.lingering -= w.cost()
	ws.freeToWatch += w.cost()
	delete(ws.all, w.watchKey)
}

// setLocked changes the state, and ends what the former state has waited for.
func (ws *watches) setLocked(w *watch, state watchState) {
	if w.stop != nil {
		ws.stops = append(ws.stops, w.stop)
	}
	w.state, w.stop, w.isLocal = state, nil, false
	w.round++
}

// attendLocked wakes a receive if a watch needs a pop or a notification. One is enough: it attends to
// the watch again when it turns to another broker or ends.
func (ws *watches) attendLocked(w *watch) {
	switch {
	case w.hasOnlyOnlookers():
		ws.attendAsOnlookersLocked(w)
	case len(w.parked) > 0 && w.state != asked && w.state != resting:
		ws.wakeLocked(w.parked[0])
	}
}

func (ws *watches) wakeLocked(r *Receive) {
	if r.parked {
		ws.unparkLocked(r)
		r.carrier.Go(r.resume)
	}
}

// attendAtOnceLocked is attendLocked for a watch at which a message has just arrived. If a send of this
// process has brought it, the goroutine of that send continues with the receive.
func (ws *watches) attendAtOnceLocked(local *Local, w *watch) {
	if len(w.parked) == 0 || !w.parked[0].mayRunAtOnce {
		ws.attendLocked(w)
		return
	}
	r := w.parked[0]
	ws.unparkLocked(r)
	if !local.Ops.AfterSend(r.resumeAtOnce) {
		r.carrier.Go(r.resume)
	}
}

func (ws *watches) unparkLocked(r *Receive) {
	r.parked = false
	for _, w := range r.watches {
		i := slices.Index(w.parked, r)
		w.parked = slices.Delete(w.parked, i, i+1)
	}
}

// end makes a receive respond without messages, after the pop that it may be making.
func (ws *watches) end(r *Receive) {
	ws.mu.Lock()
	defer ws.unlock()
	r.over = true
	ws.wakeLocked(r)
}

// A step is what a receive does next.
type step struct {
	kind  stepKind
	watch *watch
	// For a pop:
	withheld bool // it has to wait at the broker
	// For a notification:
	isProbe bool
	round   uint64
}

type stepKind int

const (
	stepParked stepKind = iota // nothing; the receive is woken later
	stepPop
	stepAsk
	stepRelocate
	stepLookAround
	stepYield
	stepReject
	stepEnd
)

// next returns the next step of a receive, or parks it.
//
// A receive with one broker begins with a pop. A receive with several pops only where a notification or
// a pop has just shown messages, because a pop at a broker that hangs would keep it from the others. It asks
// for all notifications before it pops, or a backlog at one broker would starve the others.
func (ws *watches) next(r *Receive) step {
	ws.mu.Lock()
	defer ws.unlock()
	switch {
	case r.over:
		return step{kind: stepEnd}
	case r.moved:
		r.moved = false
		return step{kind: stepRelocate}
	case len(r.watches) == 1 && r.watches[0].isKnownEmpty() && !ws.mayWaitLocked(r):
		return step{kind: stepReject}
	case len(r.watches) == 1 && (!r.popped || r.watches[0].state == unknown):
		return ws.beginPopLocked(r, r.watches[0])
	}
	for _, w := range r.watches {
		if w.state == unknown || w.state == empty {
			return ws.beginAskLocked(w)
		}
	}
	for range r.watches {
		w := r.watches[r.turn%len(r.watches)]
		r.turn++
		if w.state == promising || w.state == quiet || (w.state == asked && w.owesPop && !w.isProbe) {
			return ws.beginPopLocked(r, w)
		}
	}
	if st := ws.nextAsOnlookerLocked(r); st.kind != stepParked {
		return st
	}
	if !ws.mayWaitLocked(r) {
		return step{kind: stepReject}
	}
	ws.takePlaceLocked(r)
	r.parked = true
	for _, w := range r.watches {
		w.parked = append(w.parked, r)
	}
	return step{kind: stepParked}
}

// beginPopLocked leaves the other watches of r to other receives meanwhile.
func (ws *watches) beginPopLocked(r *Receive, w *watch) step {
	r.popped, w.owesPop = true, false
	if w.state == quiet {
		ws.setLocked(w, empty)
	}
	for _, other := range r.watches {
		if other != w {
			ws.attendLocked(other)
		}
	}
	return step{kind: stepPop, watch: w, withheld: w.vain >= maxVain}
}

func (ws *watches) beginAskLocked(w *watch) step {
	w.isProbe = w.state == unknown
	ws.setLocked(w, asked)
	w.since = time.Now()
	return step{kind: stepAsk, watch: w, isProbe: w.isProbe, round: w.round}
}

// requestOf returns the request for the notification of a step.
func (ws *watches) requestOf(st step) pop.Request {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	req := st.watch.request
	if !st.isProbe {
		req.Wait = notifyTime
	}
	return req
}

// popped takes the result of r's pop: how many messages it has taken, and how many it has left.
func (ws *watches) popped(w *watch, r *Receive, taken int, rest int64) {
	ws.mu.Lock()
	defer ws.unlock()
	w.request, w.failure = r.notifyRequest(&w.watchKey), nil
	switch {
	case taken == 0 && w.certain:
		w.vain++
	case taken > 0 && (rest == 0 || w.vain < maxVain):
		w.vain = 0
	}
	w.certain = false
	switch {
	case w.state == asked: // the notification comes if there is more
	case taken == 0 || rest == 0:
		ws.setLocked(w, empty)
	default:
		ws.setLocked(w, promising)
	}
}

// failed takes the error of a pop.
func (ws *watches) failed(w *watch, err error) {
	ws.mu.Lock()
	defer ws.unlock()
	ws.restLocked(w, err)
}

// restLocked leaves the broker alone for a while. err is nil if it has merely responded too early.
func (ws *watches) restLocked(w *watch, err error) {
	if w.failure == nil {
		w.failingSince = time.Now()
	}
	rest := refusalRest
	if isAway(err) {
		rest = min(max(time.Since(w.failingSince)/restShare, minRetry), maxRest)
	}
	ws.setLocked(w, resting)
	round := w.round
	timer := time.AfterFunc(rest, func() {
		ws.mu.Lock()
		defer ws.unlock()
		if w.round == round {
			ws.setLocked(w, unknown)
			ws.attendLocked(w)
		}
	})
	w.failure, w.stop = err, func() { timer.Stop() }
}

// isAway reports whether a broker has failed in a way that ends by itself: by an election, a restart, or
// a change of the route.
func isAway(err error) bool {
	return IsFailOver(err) || errors.Is(err, ErrNoBroker) || errors.Is(err, context.DeadlineExceeded)
}

// ask begins the notification of a step. It waits for no other process.
func (ws *watches) ask(st step) {
	gw, w := ws.gateway, st.watch
	if local := gw.opts.Cluster.LocalMaster(); local != nil && local.Name == w.broker {
		ws.askLocal(local, st)
		return
	}
	ws.askRemote(st)
}

func (ws *watches) askRemote(st step) {
	gw, w := ws.gateway, st.watch
	ctx, cancel := context.WithCancel(gw.stopping)
	ws.setStop(st, cancel, false)
	ws.running.Go(func() {
		defer cancel()
		found := false
		broker, err := gw.opts.Cluster.Broker(ctx, w.broker)
		if err == nil {
			found, err = broker.AwaitMessages(ctx, ws.requestOf(st))
		}
		ws.notified(st, found, err)
	})
}

func (ws *watches) askLocal(local *Local, st step) {
	if st.isProbe { // this process is not away
		ws.notified(st, false, nil)
		return
	}
	w, round := st.watch, st.round
	stop, err := local.Ops.WatchMessages(ws.requestOf(st), func() {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		if w.round == round {
			w.stop = nil // it has ended, and would take the broker's lock
			ws.setLocked(w, promising)
			w.vain = 0
			ws.attendAtOnceLocked(local, w)
		}
	})
	if stop == nil {
		ws.notified(st, true, err)
	} else {
		ws.setStop(st, stop, true)
	}
}

// setStop keeps what ends the notification of a step, or calls it if the watch has gone on meanwhile.
func (ws *watches) setStop(st step, stop func(), isLocal bool) {
	ws.mu.Lock()
	defer ws.unlock()
	if w := st.watch; w.round == st.round {
		w.stop, w.isLocal = stop, isLocal
	} else {
		ws.stops = append(ws.stops, stop)
	}
}

// notified takes the response to a notification. One without messages is followed by a pop too. That
// moves the group past what its filter skips, and tells of a rejection that has begun meanwhile.
func (ws *watches) notified(st step, found bool, err error) {
	ws.mu.Lock()
	defer ws.unlock()
	w, isProbe := st.watch, st.isProbe
	if w.round != st.round {
		return
	}
	isPrompt := time.Since(w.since) < withheldWait
	switch {
	case isAway(err), !isProbe && err != nil:
		ws.restLocked(w, err)
	case !isProbe && !found && isPrompt: // as a broker does that is stopping
		ws.restLocked(w, nil)
	default:
		if !isPrompt {
			w.vain = 0
		}
		state := quiet
		if found {
			state = promising
		}
		w.certain = found
		ws.setLocked(w, state)
		ws.attendLocked(w)
	}
}

// failureOf returns an error if all brokers of r have failed at their last request.
func (ws *watches) failureOf(r *Receive) (err error) {
	ws.mu.Lock()
	defer ws.unlock()
	for _, w := range r.watches {
		if err = w.failure; err == nil {
			break
		}
	}
	return err
}

// run sweeps until the gateway stops.
func (ws *watches) run() {
	base.Every(ws.gateway.stopping.Done(), watchInterval, func() {
		for topic, parked := range ws.sweep() {
			ws.followRoute(topic, parked)
		}
	})
}

// sweep ends the watches and the local notifications that are old, and returns the parked receives by topic.
func (ws *watches) sweep() (parked map[string][]*Receive) {
	ws.mu.Lock()
	defer ws.unlock()
	now := time.Now()
	ws.order = slices.DeleteFunc(ws.order, func(w *watch) bool { return ws.all[w.watchKey] != w })
	for _, w := range ws.order {
		switch {
		case w.users == 0 && now.Sub(w.left) > notifyTime:
			ws.dropLocked(w)
		case w.isLocal && now.Sub(w.since) > notifyTime:
			ws.setLocked(w, quiet)
			ws.attendLocked(w)
		case w.state == promising && w.hasOnlyOnlookers(): // some may have had to wait before they yield
			ws.attendAsOnlookersLocked(w)
		}
		for _, r := range w.parked {
			if r.watches[0] == w {
				if parked == nil {
					parked = make(map[string][]*Receive)
				}
				parked[w.topic] = append(parked[w.topic], r)
			}
		}
	}
	return parked
}

// followRoute wakes the receives whose topic has gained or lost a broker, as in a spread or after a drain.
func (ws *watches) followRoute(topic string, parked []*Receive) {
	ctx, cancel := context.WithTimeout(ws.gateway.stopping, watchInterval)
	defer cancel()
	route, err := ws.gateway.readable(ctx, topic)
	if err != nil && ctx.Err() != nil {
		return
	}
	ws.mu.Lock()
	defer ws.unlock()
	for _, r := range parked {
		if r.parked && !route.hasBrokersOf(r.route) {
			r.moved = true
			ws.wakeLocked(r)
		}
	}
}

// close ends all watches. No receive may be left.
func (ws *watches) close() {
	ws.mu.Lock()
	for _, w := range ws.order {
		ws.setLocked(w, unknown)
	}
	ws.unlock()
	ws.running.Wait()
}
