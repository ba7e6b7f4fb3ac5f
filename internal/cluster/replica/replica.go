// Package replica keeps the commit logs of the brokers of one group equal, over
// RocketMQ's two replication streams (upstream: DefaultHAService, AutoSwitchHAService).
//
// A [Node] is a master, a slave, or fenced while it has no role. The role comes from
// the configuration (classic mode) or from a controller. A master sends its log and
// tells by a [Quorum] when a message has enough copies. A slave compares its log with
// the master's, sets aside what differs, and appends what it is sent. A master that
// starts first fetches from its slaves what it has lost.
//
// All methods may be called concurrently.
package replica

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"net"
	"net/netip"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

type offset = message.PhysicalOffset

const unlimited offset = math.MaxInt64

var (
	// ErrNotMaster and ErrTooFewInSync refuse a message before it is stored.
	ErrNotMaster    = errors.New("this broker is not the master of its group")
	ErrTooFewInSync = errors.New("in-sync replicas not enough")
	// ErrNoSlave and ErrSlaveTimeout say that a stored message has too few copies.
	ErrNoSlave      = errors.New("too few slaves are connected")
	ErrSlaveTimeout = errors.New("the slaves did not confirm the message in time")
)

// Log is the commit log. store.Replication and store.Store document the methods.
type Log interface {
	Range() (first, end offset)
	FileSize() int64
	RecordAt(from offset) (offset, []byte, error)

	Wait(ctx context.Context, beyond offset) error
	Read(at offset, buf []byte) ([]byte, error)

	Append(at offset, p []byte) error
	Flush(ctx context.Context) error
	Cut(ctx context.Context, to offset) (dir string, err error)
	Confirm(to offset)

	// SyncFlush reports whether only flushed bytes count as stored.
	SyncFlush() bool
	// Failure returns why the log takes no more bytes, or nil.
	Failure() error
	// Busy reports whether an append has been running for long.
	Busy() bool
}

func endOf(l interface{ Range() (first, end offset) }) offset {
	_, end := l.Range()
	return end
}

func isEmpty(l Log) bool {
	first, end := l.Range()
	return first == end
}

// Broker is the rest of the broker, which follows the role of the node.
type Broker interface {
	// Promote lets the store take messages and starts a master's background work.
	// Demote undoes that; it may be called in any state.
	Promote(ctx context.Context) error
	Demote()
	// RoleChanged tells the name servers of the new Role.
	RoleChanged(ctx context.Context)
	// Rewind lowers the consumer offsets durably before a cut: to those of a master, and
	// to the messages that only a record behind the cut would bring again.
	Rewind(ctx context.Context, master Peer, cut offset) error
	// LogCut corrects what refers to the part of the log that was set aside.
	LogCut(ctx context.Context) error
	// Mirror begins to copy the tables of a master.
	Mirror(master Peer) Mirror
	// ReclaimConfig takes the topics and groups that only a slave has.
	ReclaimConfig(ctx context.Context, slave Peer) error
	// ReclaimProgress takes the offsets that consumers have committed at a slave, and
	// after a part of the log was lost also the progress of delayed messages.
	ReclaimProgress(ctx context.Context, slave Peer, lost bool) error
}

// A Mirror copies what a master keeps outside its log, during one connection.
type Mirror interface {
	// CopyConfig copies topics and groups.
	CopyConfig(ctx context.Context) error
	// FetchProgress reads how far consumers and deliveries are. The node calls apply
	// once its log has all that the master had written by then.
	FetchProgress(ctx context.Context) (apply func(), err error)
}

// Config holds the settings of replication. broker.Config documents them.
type Config struct {
	Cluster, Name string
	NameServers   []string
	Controlled    bool
	MasterHAAddr  string
	Allowed       []netip.Prefix

	Copies    int // that a message needs, the master's included
	MinInSync int
	AllAck    bool

	Learner, FromLastFile bool

	BatchSize                                 int
	AckTimeout, MaxLag, Heartbeat, MaxSilence time.Duration
}

// Env is what a node works with. Every field must be set.
type Env struct {
	Log     Log
	Crashed bool // the store's last stop was not clean
	Shrunk  bool // the log has lost bytes that were on the disk
	InGroup bool // there may be other replicas
	FS      vfs.FS
	Dir     string // of the store
	Broker  Broker
	// Addr and HAAddr are where this broker answers requests and serves the stream.
	Addr, HAAddr string
	// TrustOwnHost serves the stream to every process of the broker's machine.
	TrustOwnHost bool
	// CheckAddress, unless nil, may refuse the machine of a registered broker.
	CheckAddress func(netip.Addr) error

	Config func() *Config // the settings in force
	Invoke call.Invoker
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	Logger *slog.Logger
}
