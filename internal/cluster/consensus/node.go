// Package consensus keeps a small map equal on a fixed group of members, with
// go.etcd.io/raft/v3. The leader reads the map with Read, decides, and changes one
// key with Put, which fails if the map has changed in between.
//
// The caller brings the network: Options.Call carries bytes to the Receive of
// another member. All methods may be called concurrently.
package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/gantrymq/gantry/internal/vfs"
)

var (
	// ErrNotLeader says that this member does not lead. Nothing was changed.
	ErrNotLeader = errors.New("this member is not the leader")
	// ErrConflict says that the map changed after it was read. Nothing was changed.
	ErrConflict = errors.New("the state has changed meanwhile")

	errDeposed = errors.New("this member stopped leading before the outcome was known")
)

// Options describe one member.
type Options struct {
	FS      vfs.FS
	Dir     string
	Group   string   // members of other groups are rejected
	Members []string // the names of all members
	Self    string   // one of Members, or "" for a node that only locks the directory
	Tenures Tenures  // nil until members may move
	// Bootstrap lets a majority without a history found the group, although the absent
	// members may have one. It is enough that one member of that majority has it.
	Bootstrap bool
	// Machines says where the members run. Members that disagree on it reject each other, so two
	// machines cannot vote under one name. It is not stored, so that a member can move.
	Machines string
	// Call passes request to Receive of a member and returns the result.
	Call func(ctx context.Context, member string, request []byte) ([]byte, error)
	Log  *slog.Logger
	// Name, unless it is nil, returns what logs call a member.
	Name func(member string) string
}

func (o *Options) nameOf(member string) string {
	if o.Name == nil || member == "" {
		return member
	}
	return o.Name(member)
}

// A Node is one member. V is the type of the map's values; it is stored as JSON.
type Node[V any] struct {
	opts Options // Members is sorted; a member's raft id is its index plus 1
	lock vfs.Lock

	state  atomic.Pointer[State[V]]
	stored atomic.Pointer[image]     // what the file holds; nil until the member has joined
	leader atomic.Uint64             // raft id; 0: none
	saving atomic.Pointer[time.Time] // when the running save began, or nil

	tenures atomic.Pointer[Tenures] // nil until SetTenures; the loop saves them

	lastCall map[string]*atomic.Pointer[error] // the result of the last call to each other member

	tasks    chan func() // run by the loop
	outboxes map[uint64]chan *pb.Message
	stop     context.CancelFunc
	stopped  <-chan struct{}
	failed   chan error
	wg       sync.WaitGroup

	// The loop owns the rest.
	raft       *raft.RawNode
	storage    *raft.MemoryStorage
	applied    uint64
	metForeign bool               // a member of another founding has been logged
	fatal      error              // set by a task to stop the member
	waiting    map[string]*waiter // by the random id of a read or a change
}

// Open locks and reads the directory, creating it if need be, and starts the member.
func Open[V any](opts Options) (*Node[V], error) {
	opts.Members = slices.Sorted(slices.Values(opts.Members))
	if err := opts.FS.MkdirAll(opts.Dir); err != nil {
		return nil, err
	}
	lock, err := opts.FS.Lock(filepath.Join(opts.Dir, "lock"))
	if err != nil {
		return nil, err
	}
	n := &Node[V]{
		opts: opts, lock: lock, tasks: make(chan func()), failed: make(chan error, 1),
		outboxes: make(map[uint64]chan *pb.Message), waiting: make(map[string]*waiter), lastCall: make(map[string]*atomic.Pointer[error]),
	}
	for _, member := range n.others() {
		n.lastCall[member] = new(atomic.Pointer[error])
	}
	n.state.Store(new(State[V]))
	if opts.Self == "" {
		stopped := make(chan struct{})
		close(stopped)
		n.stop, n.stopped = func() {}, stopped
		return n, nil
	}
	if err := n.load(); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	ctx, stop := context.WithCancel(context.Background())
	n.stop, n.stopped = stop, ctx.Done()
	for _, member := range n.others() {
		outbox := make(chan *pb.Message, outboxSize)
		n.outboxes[n.id(member)] = outbox
		n.wg.Go(func() { n.deliver(ctx, member, outbox) })
	}
	n.wg.Go(func() {
		defer stop()
		defer n.leader.Store(raft.None)
		if err := n.runAndRejoin(ctx); ctx.Err() == nil {
			n.failed <- fmt.Errorf("%s: %w", n.path(), err)
		}
	})
	return n, nil
}

// id returns the raft id of a member, 0 for an unknown name.
func (n *Node[V]) id(member string) uint64 { return uint64(slices.Index(n.opts.Members, member) + 1) }

func (n *Node[V]) others() []string {
	return slices.DeleteFunc(slices.Clone(n.opts.Members), func(m string) bool { return m == n.opts.Self })
}

// Leader returns the name of the leader as far as this member knows, or "". A member that
// has waited for its disk for as long as an election takes knows of none.
func (n *Node[V]) Leader() string {
	if began := n.saving.Load(); began != nil && time.Since(*began) > 2*electionTicks*tick {
		return ""
	}
	if id := n.leader.Load(); id != raft.None {
		return n.opts.Members[id-1]
	}
	return ""
}

// Joined reports whether this member has founded the group with the others, or has copied their state.
func (n *Node[V]) Joined() bool { return n.stored.Load() != nil }

// Founding returns the id of the group's founding, or "" if this member has not stored one.
func (n *Node[V]) Founding() string {
	if im := n.stored.Load(); im != nil {
		return im.Owner.Founding
	}
	return ""
}

// Unreachable returns the error of the last call to a member, or nil. It is current only while this
// member leads or knows no leader, because followers do not call each other.
func (n *Node[V]) Unreachable(member string) error {
	if last := n.lastCall[member]; last != nil && last.Load() != nil {
		return *last.Load()
	}
	return nil
}

// Failed receives an error when the member has stopped by itself.
func (n *Node[V]) Failed() <-chan error { return n.failed }

// Close stops the member and releases its directory.
func (n *Node[V]) Close() error {
	n.stop()
	n.wg.Wait()
	return n.lock.Close()
}

// inLoop hands a task to the loop. It does not wait for the task to end.
func (n *Node[V]) inLoop(ctx context.Context, task func()) error {
	select {
	case n.tasks <- task:
		return nil
	case <-n.stopped:
		return ErrNotLeader
	case <-ctx.Done():
		return ctx.Err()
	}
}
