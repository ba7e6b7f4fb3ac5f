package gateway

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
)

// Options are what a Gateway is made of.
type Options struct {
	Cluster Cluster
	// MaxBodySize returns the limit of message bodies in bytes. nil: 4 MiB.
	MaxBodySize func() int
	Lite        settings.LiteLimits // zero: the defaults
	Limits      settings.CallLimits // zero: the defaults
	// CreateTopic, if set, is called when a client that may send to a missing topic
	// does so, or asks for its route. It returns ops.ErrNoTopic to decline.
	CreateTopic func(context.Context, ops.NewTopic) error
	// CheckFirstUse, if set, returns ops.ErrNoTopic if the settings keep CreateTopic from creating a topic.
	CheckFirstUse func(topic string) error

	Memory *base.Budget // of the process; nil: large requests are not bounded
	Logger *slog.Logger // nil: discard
	// Observe, if set, is told the method, the Kind of the outcome and the duration of each request.
	Observe func(method, status string, took time.Duration)
	// Malformed gets the requests that are rejected for their form. nil: they are only logged.
	Malformed *malformed.Record
	// Refused gets the clients that are turned away for other reasons. nil: nobody does.
	Refused *refused.Record
}

// A Gateway serves the requests of the edges of one process. Its methods may be called concurrently.
type Gateway struct {
	opts     Options
	log      *slog.Logger
	clients  clients
	leases   *leases
	watches  watches
	turns    turns
	halves   halves
	liteAdds perSecond
	ids      messageIDs
	refusals base.RefusalLog

	work struct {
		sync.Mutex
		closed  bool           // nothing is added to running any more
		running sync.WaitGroup // the calls of Do
	}

	// stopping ends when Shutdown begins, and life when that closes the edges. life is for the work
	// that a client's leaving must not interrupt, because its result would be lost.
	stopping, life context.Context
	stop, endLife  context.CancelFunc
	loops          sync.WaitGroup
}

// New returns a gateway. The caller has to call Shutdown.
func New(opts Options) *Gateway {
	opts.Lite = cmp.Or(opts.Lite, new(settings.Values).LiteLimits())
	opts.Limits = cmp.Or(opts.Limits, defaultLimits)
	opts.Logger = base.LoggerOrDiscard(opts.Logger)
	opts.Malformed = cmp.Or(opts.Malformed, new(malformed.Record))
	opts.Refused = cmp.Or(opts.Refused, new(refused.Record))
	gw := &Gateway{opts: opts, log: opts.Logger}
	gw.stopping, gw.stop = context.WithCancel(context.Background())
	gw.life, gw.endLife = context.WithCancel(context.Background())
	gw.leases = newLeases(opts.Cluster, gw.log)
	gw.leases.meter = opts.Memory.Quota().Meter(base.ForMessages, "leases")
	gw.clients.meter = opts.Memory.Quota().Meter(base.ForClients, "client ids")
	gw.watches.gateway, gw.watches.all = gw, make(map[watchKey]*watch)
	gw.watches.freeToWait = opts.Memory.Quota().RoomFor(base.WaitingReceives)
	gw.watches.keptForFirst = gw.watches.freeToWait / 4
	gw.watches.freeToWatch = opts.Memory.Quota().RoomFor(base.Watches)
	gw.loops.Go(func() { gw.leases.run(gw.stopping) })
	gw.loops.Go(gw.watches.run)
	gw.loops.Go(func() { base.Every(gw.stopping.Done(), sweepInterval, gw.expireClients) })
	return gw
}

// Options returns the options of New, with the defaults filled in.
func (gw *Gateway) Options() Options { return gw.opts }

// MaxBody bounds Options.MaxBodySize, so that a message fits into one request of any edge.
const MaxBody = 15 << 20

// MaxBodySize returns the current limit of a message's body.
func (gw *Gateway) MaxBodySize() int {
	if gw.opts.MaxBodySize == nil {
		return message.DefaultMaxMessageSize
	}
	return min(gw.opts.MaxBodySize(), MaxBody)
}

// An Edge counts its requests itself, and takes part in Shutdown. An edge that does not, makes its requests through Do.
type Edge interface {
	// Drain tells clients to make no further requests.
	Drain()
	// AwaitRequests returns when all requests have their responses, or ctx ends.
	AwaitRequests(ctx context.Context)
	// Close closes the connections, and returns when the edge calls the gateway no more.
	Close()
}

// Shutdown ends the clients and their waiting receives, waits for the other requests and closes
// the edges; when ctx ends it closes them at once. The brokers keep the messages that
// consumers hold, so they can be acknowledged after a restart or at another server.
func (gw *Gateway) Shutdown(ctx context.Context, edges ...Edge) {
	gw.stop()
	for _, edge := range edges {
		edge.Drain()
	}
	for _, c := range gw.Clients() {
		c.end()
	}
	for _, edge := range edges {
		edge.AwaitRequests(ctx)
	}
	gw.awaitWork(ctx)
	gw.endLife()
	for _, edge := range edges {
		edge.Close()
	}
	gw.loops.Wait()
	gw.watches.close()
	gw.leases.handOver(ctx)
}

// Stopping returns a context that ends when Shutdown begins.
func (gw *Gateway) Stopping() context.Context { return gw.stopping }

// IsStopping reports whether Shutdown has begun.
func (gw *Gateway) IsStopping() bool { return gw.stopping.Err() != nil }

// Ready returns why the gateway can serve no request at present, or nil.
func (gw *Gateway) Ready(ctx context.Context) error {
	if !gw.beginWork() { // the cluster must not be closed meanwhile
		return errStopping
	}
	defer gw.work.running.Done()
	return gw.opts.Cluster.ReachesMaster(ctx)
}

// Do runs f, which may call the gateway, unless that is stopping. Shutdown waits for f. The context of f ends after limit.
func (gw *Gateway) Do(ctx context.Context, limit time.Duration, f func(context.Context) error) (err error) {
	if !gw.beginWork() {
		return errStopping
	}
	defer gw.work.running.Done()
	defer gw.RecoverInto(&err)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	defer context.AfterFunc(gw.life, cancel)()
	return f(ctx)
}

func (gw *Gateway) beginWork() bool {
	gw.work.Lock()
	defer gw.work.Unlock()
	if gw.work.closed || gw.IsStopping() {
		return false
	}
	gw.work.running.Add(1)
	return true
}

// awaitWork waits, in a stopping gateway, for the calls of Do. It cancels them when ctx ends.
func (gw *Gateway) awaitWork(ctx context.Context) {
	defer context.AfterFunc(ctx, gw.endLife)()
	gw.work.Lock()
	gw.work.closed = true
	gw.work.Unlock()
	gw.work.running.Wait()
}
