package sim

import (
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet"
)

// A World has the machines of one cluster. Its methods, and those of its machines, return no
// errors: a world that does not work ends the test.
type World interface {
	// NewMachine adds a machine with an empty disk, and returns its IP address.
	NewMachine(name string) (m Machine, ip string)
	// Network is that of the clients, which reach every machine.
	Network() vnet.Network
	// Share returns the directory that all machines have mounted at the same path.
	Share() (fsys vfs.FS, dir string)
}

// A Machine runs one server at a time.
type Machine interface {
	// Start starts a server. The channel has room for the error with which it ends.
	Start(Server) (ended <-chan error)
	Terminate()
	Freeze() (undo func())
	// Kill returns when the server has ended, also if it had before.
	Kill()
	// CutPower is Kill, and loses some of what was not synced.
	CutPower(*rand.Rand)

	// Disk returns the server's data directory.
	Disk() (fsys vfs.FS, dir string)
	EmptyDisk()
	FillDisk(percent int64) (undo func())

	// Sever separates the machine from those with some addresses.
	Sever(ips []string, how Severance) (undo func())
	// Slow makes the machine's link slow or lossy.
	Slow(*rand.Rand) (undo func())
}

// A Severance is a kind of partition.
type Severance string

// The kinds of partition, as a machine sees them.
const (
	BothWays   Severance = "both ways"
	Incoming   Severance = "incoming"
	Outgoing   Severance = "outgoing"
	WithResets Severance = "with resets"
)

// A VirtualWorld can also do what a kernel cannot do for a test. Its machines are VirtualMachines.
type VirtualWorld interface {
	World
	// PassTime sets all wall clocks forward, those of the clients too.
	PassTime(time.Duration)
	// SetListingLag makes each directory of the share a bucket for the servers that start later. Its listings show each
	// change after a random time up to most, and the changes so far within that time.
	SetListingLag(most time.Duration)
	// Bucket returns such a bucket for a tool, or nil before SetListingLag.
	Bucket(dir string) objects.Store
}

// A VirtualMachine is a machine of a VirtualWorld.
type VirtualMachine interface {
	Machine
	// Network is that of a client on this machine.
	Network() vnet.Network
	// TerminateWithLinger is the SIGTERM of a supervisor. After Terminate, a virtual server stops as on Ctrl-C.
	TerminateWithLinger()
	// SetClock puts the machine's wall clock ahead of the true one.
	SetClock(ahead time.Duration)
	// ResetConnections breaks those with the machine at an address, or with the clients for "".
	ResetConnections(ip string)
	// Delay adds to the time that its segments take to the machines with some addresses.
	Delay(ips []string, by time.Duration) (undo func())
	// BlockPort lets no new connection reach a port of the machine.
	BlockPort(port int) (undo func())
	SlowDisk(most time.Duration) (undo func())
	// RefuseOpens makes one in so many of the calls fail that need a descriptor or a mapping. The lack is
	// that of a server which has started. It ends with that process, or with its clients at a SIGTERM.
	RefuseOpens(oneIn int) (undo func())
	ImpairShare(Impairment) (undo func())
	// Snapshot copies the disk atomically. The func replaces the disk of a machine without a
	// server by that copy.
	Snapshot() (putInto func(VirtualMachine))
	// IsSynced reports whether n bytes of a file, and its name, would survive a power loss.
	IsSynced(name string, off, n int64) bool
	// DiskResetAt returns when the disk last lost power, was replaced, or was recovered by a server that started.
	DiskResetAt() time.Time
	// CrashAt makes the running server die just before a write: by CutPower, or by Kill if power is
	// nil. No other goroutine of the server runs in between. crashed is then called with that write.
	CrashAt(w Write, power *rand.Rand, crashed func(write string))
	// LoseResponses makes the server miss responses of the controllers. lost is called with each request.
	LoseResponses(how Deafness, lost func(request string)) (undo func())
}

// A Write is the Nth call of a kind, from 1, that a server makes from now on.
type Write struct {
	Kind WriteKind
	Nth  int
}

// A WriteKind is some of the calls that change a disk.
type WriteKind string

// The kinds of writes.
const (
	AnyWrite   WriteKind = "write"
	LogWrite   WriteKind = "write to the commit log"
	TableWrite WriteKind = "write in config/"
	RaftWrite  WriteKind = "write in controller/"
	ShareWrite WriteKind = "write to the share"
	Sync       WriteKind = "sync"
	Naming     WriteKind = "creation, renaming or removal"
	Removal    WriteKind = "removal or truncation"
)

// A Deafness says which responses of the controllers a broker misses. Its requests all arrive.
type Deafness struct {
	// Lasts says that all responses are lost after the first change. Otherwise only those to changes are.
	Lasts bool
	// Resets says that the connection breaks in place of the response. Otherwise it stays silent.
	Resets bool
}

// An Impairment is what is wrong with the share.
type Impairment string

// The impairments of the share, as a machine sees them.
const (
	ShareSlow Impairment = "slow"
	ShareFull Impairment = "full"
	ShareAway Impairment = "away"
)

// A Kind is the command that runs a server.
type Kind string

// The kinds of servers.
const (
	NameServer Kind = "namesrv"
	Controller Kind = "controller"
	Broker     Kind = "broker"
	Proxy      Kind = "proxy"
)

// A Server is what a machine runs.
type Server struct {
	Kind        Kind
	Addr        string
	NameServers string   // of a broker or a proxy
	Peers, ID   string   // of a controller; a machine that is not among the peers has no ID
	Site        string   // where it stands, or "". Only a VirtualWorld has sites.
	Settings    []string // as name=value; a later one overrules an earlier one, and the list only grows from start to start
	// Relay is the address of a proxy's relay, and TrustedProxy the IP address whose preambles a
	// broker believes. Only a VirtualWorld has them.
	Relay, TrustedProxy string
	// HTTP is the address at which it takes messages over HTTP, or "". Only a VirtualWorld has it.
	HTTP string
	// HasTightQuota is set by the trait TightQuota.
	HasTightQuota bool
	// Ready, unless nil, makes a broker one of the machines of --cluster, with a name server and a controller
	// in its process. It is called when the machine is ready. Only a VirtualWorld has it.
	Ready func()
	// Saved, unless nil, is called when such a machine has replaced a file of its controller.
	Saved func()
	// Logged sees the server's log, if the world can show it.
	Logged func(slog.Record)
}
