package ops

import (
	"context"
	"errors"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// The errors of replication. The last two leave the message in this broker's log.
var (
	ErrNotMaster    = replica.ErrNotMaster
	ErrTooFewInSync = replica.ErrTooFewInSync
	ErrNoSlave      = replica.ErrNoSlave
	ErrSlaveTimeout = replica.ErrSlaveTimeout

	// ErrCatchingUp refuses to read queues that may differ from the group's.
	ErrCatchingUp = errors.New("this broker has not compared its log with its group yet")

	errChangeAtMaster = errors.New("Can't modify topic or subscription group from slave broker, please execute it from master broker.") //lint:ignore ST1005 RocketMQ's text
)

// Replicas is the part of replica.Node that operations use.
type Replicas interface {
	Role() replica.Role
	Admit() (*replica.Quorum, error)
	Readable() bool
}

// IsMaster reports whether the broker takes writes in its replica group.
func (b *Broker) IsMaster() bool { return b.env.Replicas == nil || b.env.Replicas.Role().Master }

func (b *Broker) checkMaster() error {
	if b.env.Replicas == nil {
		return nil
	}
	return b.env.Replicas.Role().CheckMaster()
}

func (b *Broker) checkCaughtUp() error {
	if b.env.Replicas != nil && !b.env.Replicas.Readable() {
		return ErrCatchingUp
	}
	return nil
}

// admitWrite is called before a write whose sender is told that it is safe. The quorum is
// for awaitCopies; it is nil on a broker that waits for no slave.
func (b *Broker) admitWrite() (*replica.Quorum, error) {
	if b.env.Replicas == nil {
		return nil, nil
	}
	return b.env.Replicas.Admit()
}

// awaitCopies waits for the slaves after a put that returned res and err. Their error
// takes the place of a flush timeout.
func awaitCopies(ctx context.Context, q *replica.Quorum, res *store.PutResult, err error) error {
	if q == nil || !isStored(err) {
		return err
	}
	if missing := q.Await(ctx, endOf(res)); missing != nil {
		return missing
	}
	return err
}

func endOf(res *store.PutResult) message.PhysicalOffset {
	return res.PhysicalOffset + message.PhysicalOffset(res.Size)
}

// replicate runs put and waits for the slaves.
func (b *Broker) replicate(ctx context.Context, put func() (store.PutResult, error)) (store.PutResult, error) {
	q, err := b.admitWrite()
	if err != nil {
		return store.PutResult{}, err
	}
	res, err := put()
	return res, awaitCopies(ctx, q, &res, err)
}

// AwaitsCopies reports whether the result of BeginSend is not final yet.
func (r *SendResult) AwaitsCopies() bool { return r.quorum != nil }

// WhenCopied calls done once with the final value of Unreplicated. done must not block.
func (r *SendResult) WhenCopied(done func(error)) { r.quorum.Notify(endOf(&r.Stored), done) }

// unreplicated returns err if it says that a stored message has too few copies, else nil.
func unreplicated(err error) error {
	if errors.Is(err, ErrNoSlave) || errors.Is(err, ErrSlaveTimeout) {
		return err
	}
	return nil
}

// suggestBroker returns the id of the replica at which a group should read on behind
// records: a slave if they are too old to be in memory.
func (b *Broker) suggestBroker(group string, records []store.Record) int64 {
	cfg := b.env.Config()
	if !cfg.SlaveReadEnable || len(records) == 0 {
		return 0
	}
	g, ok := b.env.Groups.Get(group)
	last, err := message.ParseHeader(records[len(records)-1].Bytes)
	if !ok || err != nil {
		return 0
	}
	if _, end := b.env.Store.Range(); int64(end-last.PhysicalOffset) > b.memory/100*int64(cfg.InMemoryMaxRatio) {
		return g.WhichBrokerWhenConsumeSlowly
	}
	return g.BrokerID
}
