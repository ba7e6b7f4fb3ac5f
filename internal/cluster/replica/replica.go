// Package replica keeps the commit logs of the brokers of one group identical, using
// RocketMQ's two replication protocols (upstream: DefaultHAService, AutoSwitchHAService).
//
// # Roles
//
// A [Node] is a master, a slave, or fenced: it has no role, and neither stores nor serves
// messages. In classic mode the configuration sets the role once. In controller mode
// package failover applies the controller's decisions, and each election starts a new
// [Epoch]. Every change of role stops the goroutines and connections of the old role
// before the new one begins.
//
// # The stream
//
// A slave connects to the master's replication port and sends its ack offset: the
// physical offset up to which it has the log. The master sends the raw bytes of the log
// from there on, and the slave sends a new ack offset after appending them. Under
// Gantry's controller the master does not wait for its own sync first; see unsynced.go.
// Under access control the slave first logs in; see login.go.
//
// # The tables
//
// Topics, groups, consumer offsets and users are not in the log. The master gives them a new
// version with each [Change] of an administrator. A slave waits for that version in a held
// request, copies the tables with ordinary requests (see [ExactMirror]), and acknowledges
// the version with its next request. A change is reported as done when the slaves that a
// send waits for have it, and a slave joins the in-sync set only with every such change.
// A Java broker has no versions: it polls, and is polled (see [Mirror]).
//
// # When a message is confirmed
//
// The master's [Quorum] tracks the ack offsets. In classic mode a message is confirmed
// when inSyncReplicas brokers have it, the master included. In controller mode, with
// allAckInSyncStateSet, every broker that the controller could elect must also have it
// (see syncSet). The quorum also limits how far consumers may read (the confirm offset),
// because a failover can give the queue offset of an unconfirmed message to another
// message, which a running consumer would then skip.
//
// # A planned switch
//
// Before a planned election the master pauses (see [Node.Pause]): it finishes the requests that
// have begun, stops writing, and waits until its successor has the log and the tables. Requests
// that arrive meanwhile wait for the outcome (see [Node.Duty]).
//
// # Logs that differ
//
// An old master may have records that its successor never received. Before it
// replicates, a slave therefore finds the last record that it shares with the master and
// moves the rest of its log to the directory diverged/. Conversely, a master may have
// lost the end of its log in a crash. Before it accepts messages, it fetches from its
// slaves what they have beyond its own log.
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
	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/message"
)

type offset = message.PhysicalOffset

const unlimited offset = math.MaxInt64

var (
	// ErrNotMaster and ErrTooFewInSync reject a message before it is stored.
	ErrNotMaster    = errors.New("this broker is not the master of its group")
	ErrTooFewInSync = errors.New("in-sync replicas not enough")
	// ErrNoSlave and ErrSlaveTimeout mean that the message is stored on the master, but
	// too few slaves have acknowledged it.
	ErrNoSlave      = errors.New("too few slaves are connected; start a slave, or set inSyncReplicas=1 at the master to work without one")
	ErrSlaveTimeout = errors.New("the slaves did not acknowledge the message in time")
)

// Log is the commit log. store.Replication and store.Store document the methods.
type Log interface {
	Range() (first, end offset)
	FileSize() int64
	SetFileSize(size int64) error
	RecordAt(from offset) (offset, []byte, error)

	Readable() offset
	Wait(ctx context.Context, beyond offset) error
	Read(at offset, buf []byte) ([]byte, error)
	WaitWritten(ctx context.Context, beyond offset) error
	ReadWritten(at offset, buf []byte) ([]byte, error)

	Append(at offset, p []byte) error
	Flush(ctx context.Context) error
	Cut(ctx context.Context, to offset) (dir string, err error)
	Discard(ctx context.Context) error
	Resume(ctx context.Context) error
	Restore(ctx context.Context, at offset)
	Confirm(to offset)

	// SyncFlush reports whether only flushed bytes count as stored.
	SyncFlush() bool
	// Failure returns why the log can no longer be written, or nil.
	Failure() error
	// CopyFailure is Failure for the bytes of a master's log. A disk that is too full for
	// new messages still takes those for a while.
	CopyFailure() error
	// Busy reports whether an append has been running for unusually long.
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

// Broker is what a Node needs from the rest of the broker when its role or its log
// changes.
type Broker interface {
	// Promote makes the store accept messages and starts a master's background work.
	// Demote undoes that; it may be called in any state.
	Promote(ctx context.Context) error
	Demote()
	// RoleChanged registers the new Role with the name servers.
	RoleChanged(ctx context.Context)
	// Rewind lowers the consumer offsets and saves them, before the log is truncated at
	// cut. No offset stays ahead of the master's. A group also goes back to a message
	// whose redelivery depends on a pop or retry record after cut, since that record is
	// about to be removed.
	Rewind(ctx context.Context, master Peer, cut offset) error
	// LogCut is called after a truncation. It corrects the state that refers to the
	// removed part of the log.
	LogCut(ctx context.Context) error
	// CopyQueueEnds copies and saves the ends of the queues that have no record in the
	// local log. That log begins at first, or will once it is not empty.
	CopyQueueEnds(ctx context.Context, from QueueSource, first offset) error
	// WaitingFrom returns lifetime.Keeper.WaitingFrom of a master, or math.MaxInt64 if that does not tell.
	WaitingFrom(ctx context.Context, master Peer) (offset, error)
	// Mirror and ExactMirror return the mirror for one connection to a master whose
	// tables have no versions, or have them.
	Mirror(master Peer) Mirror
	ExactMirror(master Peer) ExactMirror
	// CatchUpRestoredMark makes an empty store count as restored from a backup if a slave's does.
	CatchUpRestoredMark(ctx context.Context, slave Peer) error
	// TakeTables replaces all tables by those of a slave, whose log begins at first, and
	// saves them.
	TakeTables(ctx context.Context, slave Peer, first offset) error
	// CompleteTables copies a slave's users if this broker has lost them, and with
	// removals also the deletions of topics.
	CompleteTables(ctx context.Context, slave Peer, removals bool) error
	// CatchUpConfig copies from a slave the topics and groups that this broker lacks.
	CatchUpConfig(ctx context.Context, slave Peer) error
	// CatchUpProgress copies the offsets that consumers committed at a slave while the
	// master was down. If lost is set, the end of the log was fetched from that slave,
	// and the offsets of the delay levels are copied too.
	CatchUpProgress(ctx context.Context, slave Peer, lost bool) error
}

// A Mirror copies the metadata that a master keeps outside its commit log. It lasts for
// one connection of a slave to its master.
type Mirror interface {
	// CopyConfig copies topics and groups.
	CopyConfig(ctx context.Context) error
	// FetchProgress reads the master's consumer offsets and delay offsets. The node calls
	// apply once its own log has all that the master had written by then.
	FetchProgress(ctx context.Context) (apply func(), err error)
}

// An ExactMirror is a Mirror that makes all tables equal to the master's. Its CopyConfig
// copies what clients have created since the last call.
type ExactMirror interface {
	Mirror
	// CopyChanges is CopyConfig with all that administrators change, but for the offsets.
	CopyChanges(ctx context.Context) error
	// RestoreTopics undoes the local deletions of topics that the master does not have.
	// The master's log begins at first.
	RestoreTopics(ctx context.Context, first offset) error
	// Save makes the copy durable. It is complete if the progress has been applied since
	// CopyChanges.
	Save(ctx context.Context) (complete bool, err error)
}

// Config holds the broker's settings, and what is derived from them once.
type Config struct {
	Settings *settings.Values
	Replicas int            // brokers that must have a message, the master included; at least minInSyncReplicas
	Allowed  []netip.Prefix // haAllowedAddresses, parsed
	// Moves has the addresses that the broker has got since it started, the current one last.
	Moves []Address
}

// Env is what a node works with. Every field must be set.
type Env struct {
	Log     Log
	Crashed bool // the store's last stop was not clean
	Shrunk  bool // the log has lost bytes that were on the disk
	// OpenedAt is where the log ended when the store was opened.
	OpenedAt  offset
	FromJava  bool           // a Java broker was the last to write the store
	StoreHost netip.AddrPort // the address in the records that this broker stores
	InGroup   bool           // there may be other replicas
	FS        vfs.FS
	Network   vnet.Network // resolves the hosts of members; nil: the operating system's
	Dir       string       // of the store
	Broker    Broker
	// Addr and HAAddr are this broker's remoting address and replication address at the
	// start. Use own and isOwn, since they may change.
	Addr, HAAddr string
	// StartsAlone lets a former standalone broker acknowledge alone until a replica is first in sync.
	// It needs Gantry's controllers.
	StartsAlone bool
	// NoDirectPuts says that every message comes through Admit.
	NoDirectPuts bool
	// Retention returns fileReservedTime, which is negative if messages stay for ever.
	Retention func() time.Duration
	// TrustOwnHost serves the stream to every process of the broker's machine.
	TrustOwnHost bool
	// CheckLogin is access.Control.CheckReplica, or nil without access control. It is not asked about
	// the addresses in haAllowedAddresses.
	CheckLogin func(from netip.Addr, user string, proves func(password string) bool) error
	// User and Password are what this broker logs in with at another's replication port; "": nothing.
	User, Password string

	Config func() *Config // the current settings
	Invoke call.Invoker
	Dial   func(ctx context.Context, network, addr string) (net.Conn, error)
	// Addresses is the book by which Invoke reaches members. The node fills it.
	Addresses *memberaddr.Book
	Resolver  *nameservers.Resolver // expands the names in namesrvAddr
	Logger    *slog.Logger
}

// RouteID returns the broker id that routes show for the role: 0 for a master, and
// -1 for a fenced broker, which is in no route.
func (r Role) RouteID() int64 {
	switch {
	case r.Master, r.Returning:
		return 0
	case r.Slave:
		return r.ID
	}
	return -1
}
