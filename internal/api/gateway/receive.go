package gateway

import (
	"context"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// Limits of a receive.
const (
	// MaxReceived is the most messages of a response.
	MaxReceived = 32
	// MaxPushReceived is for a push consumer whose group has a backlog. It has one receive under way for each
	// broker, and Java's needs milliseconds for each round trip when it is busy.
	MaxPushReceived = 256

	// MaxPollingTime is the longest wait for messages.
	MaxPollingTime = 20 * time.Second
)

// ErrNothing ends a receive that has found no messages.
var ErrNothing = Reject(MessageNotFound, "no new message")

// A ReceiveRequest says what a consumer wants. The edge has checked its rights to the group and the topic.
type ReceiveRequest struct {
	Group, Topic               string
	ExpressionType, Expression string
	Max                        int32 // messages; without any, the receive only waits
	// Push has the messages kept invisible until the consumer settles them or is gone; see lease.go.
	// Otherwise they are hidden for Invisible.
	Push      bool
	Invisible time.Duration
	// Broker and QueueID are the queue that the consumer names; see locate.
	Broker  string
	QueueID int32
	// AttemptID is the same in the repetitions of a receive.
	AttemptID string
	Borrower  *base.Borrower // the share of the connection in the memory; nil if it needs none
	// Withholds is the consumer's screen for the topic, or nil. The gateway applies it, because brokers see only the server's own user.
	Withholds access.Screen

	TakesLite    bool // the consumer can subscribe to lite topics
	TopicsInTurn bool // it asks its topics one after the other; see othertopics.go
	MayBlock     bool // it reads nothing and makes no request while its application works
}

// A Carrier is the request of an edge that waits for a Receive.
type Carrier interface {
	// OnAbort has f called if the client leaves.
	OnAbort(f func())
	// Go runs f on a goroutine that may wait. It is called under locks, and must not wait itself.
	Go(f func())
	// Respond is called once, with messages or an error. If it is called outside of Go, the messages
	// are small and not compressed, and it must not wait.
	Respond(found *Found, err error)
}

// A Receive is a ReceiveRequest until its response. The edge calls Init, Prepare, and then Start or Await. One
// goroutine at a time works on it; see watch.go.
type Receive struct {
	gateway *Gateway
	client  *Client
	req     ReceiveRequest
	ctx     context.Context // of the request, which a parked receive has to keep
	carrier Carrier

	pop.Request // as it is made next
	filter      *membership.Subscription
	maxAttempts int32
	lite        bool      // the group consumes lite topics
	stalled     bool      // that of its pops' popwire.Result
	end         time.Time // of the polling time
	stopWaking  func()    // nil until something can wake it

	// These are for a receive that runs at once; see receive_atonce.go.
	mayRunAtOnce bool                   // its carrier can respond on any goroutine
	atOnce       bool                   // its goroutine must not wait
	known        knownReceive           // its group is nil unless the receive has begun at once
	deferred     func() (*Found, error) // what its worker does first

	// watches.mu guards the rest. The goroutine that works on the receive may read route and watches without it.
	route   Route    // with the brokers at which the topic can be read
	watches []*watch // of the brokers at which it pops
	turn    int      // the index of the next of those
	place   int64    // its bytes of the room for waiting; 0 until it is parked
	popped  bool
	parked  bool
	moved   bool // the route has changed
	over    bool // its time, its call or its client has ended

	// These are for a simple consumer with several topics; see othertopics.go.
	lookedAround bool
	others       []*watch  // of its client's other topics
	yieldsFrom   time.Time // it does not yield before
}

// Init makes r, which is zero, a receive of a client. ctx is that of the request.
func (r *Receive) Init(ctx context.Context, c *Client, req *ReceiveRequest) {
	r.gateway, r.client, r.ctx, r.req = c.gateway, c, ctx, *req
}

// Prepare checks the request, and makes its client a member of the group. After an error the receive is over.
func (r *Receive) Prepare() (err error) {
	gw, req := r.gateway, &r.req
	r.Request = pop.Request{Group: req.Group, Topic: req.Topic, FromEnd: true, AttemptID: req.AttemptID, Borrower: req.Borrower}
	r.Holder.ClientID, r.Holder.Push = popwire.HolderID(r.client.memberID()), req.Push
	if req.Push {
		r.Invisible, err = LeaseTime, gw.leases.checkRoom()
	} else {
		r.Invisible, err = req.Invisible, gw.checkInvisibleTime(req.Invisible, gw.opts.Limits.MinInvisible)
	}
	if err != nil {
		return err
	}
	if r.filter, err = membership.NewSubscription(req.Topic, req.Expression, req.ExpressionType); err != nil {
		return err
	}
	sub := r.filter.Data()
	r.ExpressionType, r.Expression = sub.ExpressionType, sub.SubString
	if r.atOnce {
		err = r.joinWatches(r.known.route, r.known.group)
	} else {
		err = r.locate()
	}
	if err != nil {
		return err
	}
	r.client.receiving.Store(true)
	if !r.atOnce { // or else its client's roles are known, and announcing a change would wait
		r.client.subscribe(r.Group, req.Push, sub)
	}
	return nil
}

// Start looks for messages until end, and passes the result to the carrier. It returns as soon as the receive has to wait.
func (r *Receive) Start(carrier Carrier, end time.Time) {
	r.mayRunAtOnce = true
	r.start(carrier, end)
}

func (r *Receive) start(carrier Carrier, end time.Time) {
	r.carrier, r.end = carrier, end
	r.gateway.leases.noteAttempt(r)
	r.client.presence.beginReceive()
	r.run()
}

// Await is Start for an edge that has a goroutine for each request. That goroutine takes all steps of the receive.
func (r *Receive) Await(end time.Time) (*Found, error) {
	w := &waiter{ctx: r.ctx, steps: make(chan func(), 1)}
	r.start(w, end)
	for !w.isOver {
		(<-w.steps)()
	}
	return w.found, w.err
}

// A waiter is the Carrier of Await.
type waiter struct {
	ctx   context.Context
	steps chan func() // a receive is woken once each time that it is parked

	isOver bool
	found  *Found
	err    error
}

func (w *waiter) OnAbort(f func())                { context.AfterFunc(w.ctx, f) }
func (w *waiter) Go(f func())                     { w.steps <- f }
func (w *waiter) Respond(found *Found, err error) { w.isOver, w.found, w.err = true, found, err }

// KeepsOrder reports whether the group of a receive that has ended is ordered, by queue or by key.
func (r *Receive) KeepsOrder() bool { return r.Ordered || r.GroupByKey }

// WasStalled reports whether a receive that has ended has met a queue that waits for a member with another filter.
func (r *Receive) WasStalled() bool { return r.stalled }

// locate chooses the brokers at which the receive pops.
//
// A push consumer has a receive for each broker of its assignment, so each stays at its own, unless
// that has left the route. A simple consumer names any queue of a route that may be old, and expects
// the messages of all brokers. Its receives begin at each in turn, so that none is starved.
func (r *Receive) locate() error {
	gw := r.gateway
	route, err := gw.readable(r.ctx, r.Topic)
	if err != nil {
		return err
	}
	group, err := gw.GroupOf(r.ctx, r.client, r.Group, r.Topic)
	if err != nil {
		return err
	}
	return r.joinWatches(route, group)
}

// joinWatches is the part of locate that needs no look-up.
func (r *Receive) joinWatches(route Route, group *remoting.GroupConfig) (err error) {
	gw := r.gateway
	if r.lite, err = gw.checkLiteReceive(r, group); err != nil {
		return err
	}
	r.route = route
	key := watchKey{group: r.Group, topic: r.Topic, queueID: -1, expressionType: r.ExpressionType, expression: r.Expression}
	if r.req.Push {
		key.queueID = r.req.QueueID
	}
	if r.lite {
		key.liteClient = r.client.memberID()
	}
	brokers := route.Brokers
	switch named := r.req.Broker; {
	case r.req.Max <= 0: // it only waits
		brokers = nil
	case r.req.Push && named != "":
		at := max(0, slices.IndexFunc(brokers, func(q remoting.QueueData) bool { return q.BrokerName == named }))
		brokers = brokers[at : at+1]
	case len(brokers) > 1:
		r.turn = r.client.nextTurn(r.Topic, len(brokers))
	}
	r.follow(group, route.Brokers[0].BrokerName)
	gw.watches.join(r, key, brokers)
	return nil
}

// follow fills in what the group's configuration decides about a pop at a broker of the route.
func (r *Receive) follow(group *remoting.GroupConfig, broker string) {
	r.Ordered, r.GroupByKey, r.maxAttempts = group.ConsumeMessageOrderly, metadata.IsOrderedByKey(group), MaxAttempts(group)
	r.GroupByTopic = metadata.FollowsTopics(group)
	r.GroupByKey = r.GroupByKey || r.GroupByTopic && r.route.IsOrdered()
	r.QueueID, r.MaxMessages = -1, int(min(r.req.Max, MaxReceived))
	if r.req.Push && !r.lite {
		r.MaxOfBacklog = int(min(r.req.Max, MaxPushReceived))
	}
	if !r.Ordered || !r.req.Push {
		return
	}
	// Only an assignment names a queue on purpose.
	id := r.req.QueueID
	if slices.ContainsFunc(r.route.Brokers, func(q remoting.QueueData) bool { return q.BrokerName == broker && id >= 0 && id < q.ReadQueueNums }) {
		r.QueueID = id
	}
	// In a batch, the C++ push consumer tries a failed message every second for ever, and
	// it ignores the batch size in its settings. A single message follows the retry policy.
	// The C# push consumer continues with the batch while a failed message waits for its retry.
	if l := r.client.Language(); l == remoting.LanguageCPP || l == remoting.LanguageDotNet {
		r.MaxMessages = min(r.MaxMessages, 1)
	}
}

// nextTurn returns the index of the broker, among n, at which a receive begins.
func (c *Client) nextTurn(topic string, n int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	turn := c.turns[topic] % n
	c.turns[topic] = turn + 1
	return turn
}

func (gw *Gateway) checkInvisibleTime(d, least time.Duration) error {
	switch most := gw.opts.Limits.MaxInvisible; { // applications look for the words of RocketMQ's proxy
	case d < least:
		return Reject(IllegalInvisibleTime, "the invisibleTime is too small. min is %d ms, not %d", least.Milliseconds(), d.Milliseconds())
	case d > most:
		return Reject(IllegalInvisibleTime, "the invisibleTime is too large. max is %d ms, not %d", most.Milliseconds(), d.Milliseconds())
	}
	return nil
}
