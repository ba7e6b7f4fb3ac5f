package deadletter

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Env is what a Keeper needs from its broker. Every field must be set.
type Env struct {
	Store   *store.Store
	Queues  *archived.Store // Store with its archive
	Topics  *metadata.Topics
	Groups  *metadata.Groups
	Offsets *metadata.Offsets
	Log     *slog.Logger

	IsMaster func() bool
	// Disk measures the disk of the commit log.
	Disk func() (vfs.Usage, error)
	// IsArchived reports whether the archive takes the messages of a topic.
	IsArchived func(topic string) bool

	// GroupInUse, InUse, Unconsumed and MayDelete are those of lifetime.Keeper.
	GroupInUse func(group string) bool
	InUse      func(group, topic string) bool
	Unconsumed func(group, topic string, queueID int32) message.QueueOffset
	MayDelete  func(context.Context, lifetime.Grounds) error

	// Claim keeps administrators from purging, restoring or deleting a topic.
	Claim func(ctx context.Context, topic string) (release func(), err error)
	// Erase makes a purge that no restore takes back, and tells the slaves.
	Erase func(context.Context, store.Purge) error
}

// A Keeper keeps the dead letters of one broker. It moves them only while Run runs, which is on a master.
type Keeper struct {
	env      Env
	gates    gates
	failures base.RefusalLog

	wake  chan struct{}
	dueTo atomic.Int64 // the last argument of Due that Run has not taken yet, or 0

	mu sync.Mutex
	// spareTo has the offsets before which dead letters are beyond the budget. It is replaced, and never changed.
	spareTo map[queueKey]message.QueueOffset
	// erasing has, for the queues whose originals are being erased, the offset from which none of them is lost.
	erasing map[queueKey]message.QueueOffset
	// moved has, for each move whose copies are in the log, the range from its oldest original to the end of its copies.
	moved []base.Range[message.PhysicalOffset]
	// ledgers has what Tally has found, by topic.
	ledgers map[string]*ledger
}

type queueKey struct {
	topic string
	id    int32
}

func keyOf(q store.QueueInfo) queueKey { return queueKey{q.Topic, q.QueueID} }

// New returns a Keeper that does not run. It calls no func of env yet.
func New(env Env) *Keeper { return &Keeper{env: env, wake: make(chan struct{}, 1)} }

// A need says for how long the dead letters of a topic stay in the log.
type need int

const (
	ofArchive    need = iota // until the archive has them, which has a hold of its own
	untilExpiry              // for the retention, because a user has chosen that
	whileRoomy               // as an idle group's messages
	withinBudget             // until their owner is done with them, as far as the budget allows
	always                   // until their owner is done with them
)

func (k *Keeper) needOf(topic string) need {
	if k.env.IsArchived(topic) {
		return ofArchive
	}
	if config, exists := k.env.Topics.Get(topic); exists {
		if p := lifetime.PolicyOf(config, k.env.Store.Tuning().Reserved); p.Own > 0 && !p.Longer {
			return untilExpiry
		}
	}
	owner, _ := letterwire.GroupOf(topic)
	if config, exists := k.env.Groups.Get(owner); exists {
		if _, keeps := metadata.KeepsUnread(config); keeps {
			return always
		}
		if metadata.LetsUnreadExpire(config) {
			return untilExpiry
		}
	}
	if k.env.GroupInUse(owner) {
		return withinBudget
	}
	return whileRoomy
}

// readers returns the applications' groups that have an offset in a topic.
func (k *Keeper) readers(topic string) []string {
	return slices.DeleteFunc(k.env.Offsets.Groups(topic), func(group string) bool { return !metadata.IsApplicationGroup(group) })
}

// consumedTo returns the offset before which some reader has consumed a queue.
func (k *Keeper) consumedTo(topic string, queueID int32) (to message.QueueOffset) {
	for _, group := range k.readers(topic) {
		to = max(to, k.env.Unconsumed(group, topic, queueID))
	}
	return to
}

// unconsumedFrom returns the first dead letter of a queue that no reader has consumed, or the queue's end.
func (k *Keeper) unconsumedFrom(q store.QueueInfo) message.QueueOffset {
	return min(max(q.MinOffset, k.consumedTo(q.Topic, q.QueueID)), q.MaxOffset)
}

// keptFrom returns the first dead letter of a queue that is neither consumed nor beyond the budget.
func (k *Keeper) keptFrom(q store.QueueInfo) message.QueueOffset {
	return min(max(k.unconsumedFrom(q), k.spare()[keyOf(q)]), q.MaxOffset)
}

func (k *Keeper) spare() map[queueKey]message.QueueOffset {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.spareTo
}

func (k *Keeper) setSpare(to map[queueKey]message.QueueOffset) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.spareTo = to
}

// filledQueues returns the queues of a topic that have dead letters.
func (k *Keeper) filledQueues(topic string) []store.QueueInfo {
	return slices.DeleteFunc(k.env.Store.TopicQueues(topic), func(q store.QueueInfo) bool { return q.MinOffset >= q.MaxOffset })
}

// Holds is a lifetime.Source. A slave has none, because it keeps what its master keeps.
func (k *Keeper) Holds() (holds []lifetime.Hold) {
	if !k.env.IsMaster() {
		return nil
	}
	for _, topic := range k.env.Topics.DLQTopics() {
		for _, q := range k.filledQueues(topic) {
			holds = append(holds, k.holdsOf(q)...)
		}
	}
	return holds
}

// IdleOwners returns the idle groups that have dead letters which give way when the disk is short. Only a master knows them.
func (k *Keeper) IdleOwners() (groups []string) {
	if !k.env.IsMaster() {
		return nil
	}
	isUnconsumed := func(q store.QueueInfo) bool { return k.unconsumedFrom(q) < q.MaxOffset }
	for _, topic := range k.env.Topics.DLQTopics() {
		if slices.ContainsFunc(k.filledQueues(topic), isUnconsumed) && k.needOf(topic) == whileRoomy {
			owner, _ := letterwire.GroupOf(topic)
			groups = append(groups, owner)
		}
	}
	slices.Sort(groups)
	return groups
}

func (k *Keeper) holdsOf(q store.QueueInfo) (holds []lifetime.Hold) {
	owner, _ := letterwire.GroupOf(q.Topic)
	add := func(kind lifetime.Kind, from message.QueueOffset) {
		for _, h := range lifetime.QueueHolds(kind, k.env.Store, q, from) {
			h.Who, h.Topic, h.Group = fmt.Sprintf("%s/%d", q.Topic, q.QueueID), q.Topic, owner
			holds = append(holds, h)
		}
	}
	first := k.unconsumedFrom(q)
	switch k.needOf(q.Topic) {
	case untilExpiry:
		add(lifetime.Unexpired, first)
	case whileRoomy:
		add(lifetime.SpareDeadLetters, first)
	case withinBudget:
		kept := k.keptFrom(q)
		if first < kept {
			add(lifetime.SpareDeadLetters, first)
		}
		add(lifetime.DeadLetters, kept)
	case always:
		add(lifetime.DeadLetters, first)
	}
	return holds
}

// Due tells the master that retention would delete the log before a position, but for the dead letters there.
// It does not wait.
func (k *Keeper) Due(to message.PhysicalOffset) {
	k.dueTo.Store(int64(to))
	base.Signal(k.wake)
}

// OriginalsFor returns the oldest original whose copy a slave lacks, given the end of the slave's log, or
// lifetime.Nothing. The master no longer has a hold on it, and a slave that lags must still keep it.
func (k *Keeper) OriginalsFor(logEnd message.PhysicalOffset) message.PhysicalOffset {
	k.mu.Lock()
	defer k.mu.Unlock()
	from := lifetime.Nothing
	for _, r := range k.moved {
		if logEnd < r.To {
			from = min(from, r.From)
		}
	}
	return from
}

// noteMoved is called before the originals of a move are erased.
func (k *Keeper) noteMoved(oldest, copiedTo message.PhysicalOffset) {
	start, _ := k.env.Store.Range()
	k.mu.Lock()
	defer k.mu.Unlock()
	k.moved = slices.DeleteFunc(k.moved, func(r base.Range[message.PhysicalOffset]) bool { return r.To <= start })
	k.moved = append(k.moved, base.Range[message.PhysicalOffset]{From: oldest, To: copiedTo})
}

// forget drops the offsets and positions that Run has found, because the log may be cut before the next Run.
func (k *Keeper) forget() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.spareTo, k.moved, k.ledgers = nil, nil, nil
}

// Ending is told of a range of a queue that has just left the log. It returns the range without the originals
// of copies, which no reader has lost, and how many of the others their owner still needed. That number
// includes those that were resent, since their records can no longer be examined.
func (k *Keeper) Ending(e store.Expiry) (_ store.Expiry, ofOwner int64) {
	if _, isDLQ := letterwire.GroupOf(e.Topic); !isDLQ {
		return e, 0
	}
	k.mu.Lock()
	keptFrom, isMoved := k.erasing[queueKey{e.Topic, e.QueueID}]
	k.mu.Unlock()
	if isMoved {
		e.To, e.Purged = max(e.From, min(e.To, keptFrom)), false // what precedes them goes with its file
	}
	if e.Purged || !k.env.IsMaster() {
		return e, 0
	}
	if need := k.needOf(e.Topic); need == ofArchive || need == untilExpiry {
		return e, 0
	}
	return e, int64(max(e.To-max(e.From, k.consumedTo(e.Topic, e.QueueID)), 0))
}

const (
	// reviewInterval is how often, at most, Run looks at unfinished moves by itself, and checks whether spare
	// dead letters fit into the budget again.
	reviewInterval = time.Minute
	// A survey reads all dead letters, so Run rests for restFactor times as long as a survey took, and for minRest.
	restFactor = 10
	minRest    = time.Second
	// restAfterFailure is long, because each attempt at a move may leave more copies behind.
	restAfterFailure = 30 * time.Second
)

// Run moves dead letters until ctx ends. It writes nothing after it has returned.
func (k *Keeper) Run(ctx context.Context) {
	k.forget() // a request may have made a ledger while the last Run ended
	defer k.forget()
	r := runner{Keeper: k, unfinished: k.unfinishedMoves()}
	base.Signal(k.wake)
	for rest := minRest; base.Sleep(ctx, rest); {
		var review <-chan time.Time
		if len(r.unfinished) > 0 || len(k.spare()) > 0 {
			review = time.After(max(reviewInterval, restFactor*rest) - rest)
		}
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
		case <-review:
		}
		rest = max(r.round(ctx, message.PhysicalOffset(k.dueTo.Swap(0))), minRest)
	}
}

// A runner is the state of one Run.
type runner struct {
	*Keeper
	unfinished map[string]bool // the topics that have both originals and their copies
}

// round moves the dead letters that are due, and returns for how long Run should rest.
func (r *runner) round(ctx context.Context, dueTo message.PhysicalOffset) (rest time.Duration) {
	began := time.Now()
	isDue := func(h lifetime.Hold) bool { return h.Kind == lifetime.DeadLetters && h.From < dueTo }
	if len(r.unfinished) == 0 && len(r.spare()) == 0 && !slices.ContainsFunc(r.Holds(), isDue) {
		return 0
	}
	s, err := r.survey(ctx)
	if err != nil {
		r.warn(ctx, "", err)
		return 0
	}
	rest = base.Rest(began, restFactor)
	wasSpare := r.spare()
	r.setSpare(s.spareTo)
	for topic := range r.unfinished {
		if s.stocks[topic] == nil { // it is empty or deleted, or its dead letters are no longer copied
			delete(r.unfinished, topic)
		}
	}
	for _, topic := range slices.Sorted(maps.Keys(s.stocks)) {
		// Retention has named dueTo without the hold of dead letters that have just become spare. A move would
		// erase them, although the disk may have room.
		if s.hasNewSpares(topic, wasSpare) {
			continue
		}
		if err := r.tend(ctx, topic, s, dueTo); err != nil {
			r.warn(ctx, topic, err)
			if r.unfinished[topic] {
				rest = max(rest, restAfterFailure)
			}
		}
	}
	r.dueTo.Store(0) // it may be from before the holds have changed
	return rest
}

func (k *Keeper) warn(ctx context.Context, topic string, err error) {
	if ctx.Err() == nil {
		k.failures.Note(k.env.Log, slog.LevelWarn, topic, "cannot copy dead letters forward, so they keep expired commit log files", "topic", topic, "err", err)
	}
}
