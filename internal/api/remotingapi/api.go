// Package remotingapi is the broker's edge for RocketMQ's remoting protocol.
//
// A handler decodes a request, calls one operation of package ops and encodes the
// result; [API.Mux] lists the handlers, and errorCodes maps the typed errors to
// response codes. A handler changes no message, topic, group or offset itself. The
// edge keeps only what needs a connection (heartbeats, queue locks, requests to
// clients) and the read-only reports for tools.
//
// All methods may be called concurrently.
//
// Upstream: the processors of RocketMQ's broker module.
package remotingapi

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/cluster/failover"
	"github.com/gantrymq/gantry/internal/cluster/forward"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/roles"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Env is what the handlers use. The caller opens and closes the parts.
type Env struct {
	Ops     *ops.Broker
	Store   *store.Store
	Topics  *metadata.Topics
	Groups  *metadata.Groups
	Offsets *metadata.Offsets
	Filters *metadata.Filters
	Modes   *metadata.Modes
	Static  *statictopic.Table
	Clients *membership.Registry
	Access  *access.Control // nil: off
	// MessageAt lets access control read the message that a request refers to.
	MessageAt access.MessageAt

	Addr      func() string  // of the broker, as routes have it
	StoreHost netip.AddrPort // Addr at the start with the host resolved, as message ids have it
	HAAddr    func() string  // of the replication port
	NoHAPort  bool           // nothing listens at HAAddr

	Replica   *replica.Node
	Roles     *roles.Roles
	Agent     *failover.Agent // nil without controllers
	Forwarder *forward.Forwarder
	// WaitsForSlaves reports whether a write can block on replication.
	WaitsForSlaves func() bool

	// Invoke reaches other brokers and the name servers. It must not use the
	// registrar's connections: it closes one that is silent, and a name server
	// forgets the broker whose connection closes.
	Invoke      call.Invoker
	NameServers func() []string // those that have the routes

	Counters    *stats.Counters
	Requests    *stats.Requests
	Lag         *stats.LagEnv
	Malformed   *malformed.Record
	RuntimeInfo func() map[string]string
	AddOwnInfo  func(map[string]string)
	AddStanding func(map[string]string)
	GRPCClients func() int // counts those that have this broker as their endpoint; it may be nil

	// Settings returns the current settings.
	Settings func() *settings.Values
	// ShowSettings and UpdateSettings are broker.Broker's Settings and UpdateSettings.
	ShowSettings   func() remoting.Fields
	UpdateSettings func(context.Context, remoting.Fields) error

	Memory *base.Budget // that of the server; nil: none

	Now func() int64 // ms since 1970
	Log *slog.Logger
}

// API holds the handlers of one broker.
type API struct {
	Env

	nameServers *nameservers.List
	masters     atomic.Pointer[knownBrokers] // for static topics

	relays       base.Semaphore // clients that are asked on behalf of others
	large        base.Semaphore // large bodies
	largeAdmin   base.Semaphore // large bodies of administrators
	clientLimits sync.Map       // popper to *clientLimit
	relayed      sync.Map       // *remoting.Conn to the address of its relay
	polls        sync.WaitGroup // pops that wait

	lingers    atomic.Bool  // see BeginLinger
	usingStore atomic.Int64 // counts the handlers that BeginLinger waits for

	heartbeats base.RefusalLog // of the parts of heartbeats that are left out
}

// New returns the handlers for env.
func New(env Env) *API {
	return &API{
		Env: env, nameServers: nameservers.Following(env.NameServers, env.Invoke.Within(nameservers.Timeout)),
		relays: make(base.Semaphore, MaxRelays), large: make(base.Semaphore, maxLarge), largeAdmin: make(base.Semaphore, 1),
	}
}

// Wait returns when no pop waits any more. Call it after the server has closed.
func (a *API) Wait() { a.polls.Wait() }

// An askable is a client that takes requests: a *remoting.Conn or a *gateway.Client.
type askable interface {
	Invoke(context.Context, *remoting.Command) (*remoting.Command, error)
	InvokeOneway(*remoting.Command) error
}
