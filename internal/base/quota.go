package base

import (
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
)

// ErrQuota rejects something new for which the Quota has no room.
var ErrQuota = errors.New("the server's memory limit has no room")

// A Use is a kind of thing that a server keeps in memory for longer than a request.
type Use int

// The uses of a Quota.
const (
	ForConnections  Use = iota
	ForClients          // their memberships, subscriptions and locks
	ForTopics           // with their queues, lite topics and the consumer groups
	ForOffsets          // what a group has in each queue that it reads
	ForMessages         // those that are popped and not acknowledged, or wait for their key
	ForTransactions     // those that are open
	numUses
)

var uses = [numUses]struct {
	label string
	err   error
}{
	ForConnections:  {"connections", noRoomFor("connections")},
	ForClients:      {"clients", noRoomFor("clients, subscriptions and queue locks")},
	ForTopics:       {"topics", noRoomFor("topics, queues and groups")},
	ForOffsets:      {"offsets", noRoomFor("consumer offsets")},
	ForMessages:     {"messages", noRoomFor("unacknowledged messages")},
	ForTransactions: {"transactions", noRoomFor("open transactions")},
}

func noRoomFor(things string) error {
	return fmt.Errorf("%w for more %s; give the server more memory", ErrQuota, things)
}

// A Quota bounds the memory that grows with clients, groups, queues and messages, for the whole process.
//
// Half of it is divided evenly among the uses, so that none can starve another. The other half is
// common, and goes to the use that needs it first.
//
// Each part of the server counts what it keeps on a Meter, and asks that before it accepts something new.
// What a server has accepted is counted whether or not it fits, as at startup or on a slave. Asking reserves
// nothing, so concurrent requests may exceed the quota a little.
//
// A nil Quota has no limit, and its meters are nil. All methods may be called concurrently.
type Quota struct {
	own, common    int64
	used, refusals [numUses]atomic.Int64
	log            atomic.Pointer[slog.Logger]
	warnings       RefusalLog

	// meters is no sync.Map, because each of the many packages that name a Quota would compile that type's generic code again.
	meters struct {
		sync.Mutex
		byName map[string]*Meter
	}
}

// NewQuota returns a quota of size bytes.
func NewQuota(size int64) *Quota {
	q := &Quota{own: size / 2 / int64(numUses), common: size / 2}
	q.meters.byName = map[string]*Meter{}
	return q
}

// LogTo has q warn when a use has reached its bound.
func (q *Quota) LogTo(log *slog.Logger) {
	if q != nil {
		q.log.Store(log)
	}
}

// Meter returns a new meter for the part of the server with a name. An earlier meter of that name
// is set to 0, because its part has been replaced.
func (q *Quota) Meter(use Use, name string) *Meter {
	if q == nil {
		return nil
	}
	m := &Meter{quota: q, use: use}
	q.meters.Lock()
	defer q.meters.Unlock()
	if earlier := q.meters.byName[name]; earlier != nil {
		earlier.Set(0)
	}
	q.meters.byName[name] = m
	return m
}

func (q *Quota) room(use Use) int64 {
	common := q.common
	for i := range q.used {
		common -= max(q.used[i].Load()-q.own, 0)
	}
	return max(q.own-q.used[use].Load(), 0) + max(common, 0)
}

// refuse counts and logs a rejection, and returns its error.
func (q *Quota) refuse(use Use) error {
	q.refusals[use].Add(1)
	q.warnings.Note(q.log.Load(), slog.LevelWarn, uses[use].label, "memory quota reached", "err", uses[use].err)
	return uses[use].err
}

// Waiters are a kind of request that waits for messages.
type Waiters int

// The kinds of Waiters.
const (
	WaitingPulls    Waiters = iota
	WaitingPops             // and notifications
	WaitingReceives         // over gRPC and HTTP
	Watches                 // the requests with which a gateway asks brokers on behalf of its receives
)

// waitingTwelfths has the room of each kind of Waiters, in twelfths of the size of the quota.
var waitingTwelfths = [...]int64{WaitingPulls: 2, WaitingPops: 4, WaitingReceives: 2, Watches: 2}

// RoomFor returns how many bytes the waiters of a kind may take in the whole process. They do not count against
// the quota: a consumer begins each poll anew, and would lose its place to whatever has grown in between.
func (q *Quota) RoomFor(kind Waiters) int64 {
	if q == nil {
		return math.MaxInt64 / 2
	}
	return q.own * waitingTwelfths[kind]
}

// UseStats are the counts of one use of a Quota.
type UseStats struct {
	Use                  string
	Used, Room, Refusals int64
}

// Stats returns the current counts.
func (q *Quota) Stats() (all []UseStats) {
	if q == nil {
		return nil
	}
	for use := range numUses {
		all = append(all, UseStats{uses[use].label, q.used[use].Load(), q.room(use), q.refusals[use].Load()})
	}
	return all
}

// A Meter counts the bytes that one part of a server keeps for one Use. All methods accept nil.
type Meter struct {
	quota *Quota
	use   Use
	bytes atomic.Int64
}

// Add counts n more bytes, whether or not they fit. n may be negative.
func (m *Meter) Add(n int64) {
	if m != nil {
		m.bytes.Add(n)
		m.quota.used[m.use].Add(n)
	}
}

// Set replaces the count.
func (m *Meter) Set(n int64) {
	if m != nil {
		m.quota.used[m.use].Add(n - m.bytes.Swap(n))
	}
}

// Bytes returns the count.
func (m *Meter) Bytes() int64 {
	if m == nil {
		return 0
	}
	return m.bytes.Load()
}

// Room returns how many more bytes the use of m may take.
func (m *Meter) Room() int64 {
	if m == nil {
		return math.MaxInt64
	}
	return m.quota.room(m.use)
}

// Own returns the part of the quota that no other use can take from that of m.
func (m *Meter) Own() int64 {
	if m == nil {
		return math.MaxInt64 / 2
	}
	return m.quota.own
}

// NoteRefusal is for a part that has decided by Room. It counts and logs a rejection, as Check does.
func (m *Meter) NoteRefusal() {
	if m != nil {
		_ = m.quota.refuse(m.use) // the part slows down, and fails no request
	}
}

// Check returns an ErrQuota unless the use of m may take n more bytes. It never rejects an n of 0 or less.
func (m *Meter) Check(n int64) error {
	if n <= 0 || n <= m.Room() {
		return nil
	}
	return m.quota.refuse(m.use)
}
