package ops

import (
	"context"
	"math"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// The errors of replication. After ErrNoSlave and ErrSlaveTimeout the message is in this broker's
// log, but too few slaves have acknowledged it.
var (
	ErrNotMaster    = replica.ErrNotMaster
	ErrTooFewInSync = replica.ErrTooFewInSync
	ErrTooFewSlaves = replica.ErrTooFewSlaves
	ErrNoSlave      = replica.ErrNoSlave
	ErrSlaveTimeout = replica.ErrSlaveTimeout
	ErrCatchingUp   = opserr.ErrCatchingUp
)

// Replicas is the part of replica.Node that operations use.
type Replicas interface {
	Role() replica.Role
	Status() replica.Status
	Admit() (*replica.Quorum, error)
	Readable() bool
	IsStandby(id int64) bool
	ReadableBefore() message.PhysicalOffset
}

// IsMaster reports whether the broker takes writes in its replica group.
func (b *Broker) IsMaster() bool { return b.env.Replicas == nil || b.env.Replicas.Role().Master }

func (b *Broker) isSlave() bool { return b.env.Replicas != nil && b.env.Replicas.Role().Slave }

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

// allConfirmed is the confirmedEnd of a queue that hides nothing.
const allConfirmed message.QueueOffset = math.MaxInt64

// confirmedEnd returns the offset from which a queue must be hidden from consumers; see
// replica.Node.Readable. It returns ErrCatchingUp if no message is known to be confirmed.
func (b *Broker) confirmedEnd(topic string, queueID int32) (message.QueueOffset, error) {
	if b.checkCaughtUp() == nil {
		return allConfirmed, nil
	}
	limit := b.env.Replicas.ReadableBefore()
	if limit == 0 {
		return allConfirmed, ErrCatchingUp
	}
	_, end, _ := b.env.Store.QueueRange(topic, queueID)
	if confirmed := b.lookup.EndAt(topic, queueID, limit); confirmed < end {
		return confirmed, nil
	}
	return allConfirmed, nil
}

// admitWrite asks the replica group whether a write that is promised to be safe may begin. The
// caller passes the quorum to awaitReplicas; it is nil on a broker that waits for no slave.
func (b *Broker) admitWrite() (*replica.Quorum, error) {
	if b.env.Replicas == nil {
		return nil, nil
	}
	return b.env.Replicas.Admit()
}

// awaitReplicas waits for the slaves' acks after a put that returned res and err. If too few
// arrive, it returns that error, even in place of a flush timeout. Otherwise it returns err.
func awaitReplicas(ctx context.Context, q *replica.Quorum, res *store.PutResult, err error) error {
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
	return res, awaitReplicas(ctx, q, &res, err)
}

// awaitLogEnd waits until all that the log has is as safe as an acknowledged send.
func (b *Broker) awaitLogEnd(ctx context.Context) error {
	_, err := b.replicate(ctx, func() (store.PutResult, error) { return b.flushLogEnd(ctx) })
	return err
}

// flushLogEnd stands for a put that stores nothing. It returns the end of the log, and waits for the disk as a put does.
func (b *Broker) flushLogEnd(ctx context.Context) (store.PutResult, error) {
	end := store.PutResult{PhysicalOffset: b.logEnd()}
	if b.env.Store.Tuning().Flush != store.FlushSync {
		return end, nil
	}
	return end, b.env.Store.Replication().Flush(ctx)
}

// replicateSend is replicate for a message that its sender repeats after an error. It stores
// nothing if too few replicas are there.
func (b *Broker) replicateSend(ctx context.Context, put func() (store.PutResult, error)) (store.PutResult, error) {
	q, err := b.admitWrite()
	if err == nil && q != nil {
		err = q.AdmitSend()
	}
	if err != nil {
		return store.PutResult{}, err
	}
	res, err := put()
	return res, awaitReplicas(ctx, q, &res, err)
}

// suggestBroker returns the id of the replica from which the group should pull next. If the records
// just read are too old to be in memory, that is the group's replica for slow consumers, normally a
// slave. A group with a limit stays at the master, because each replica would grant it the whole rate.
// No group is sent to a standby site.
func (b *Broker) suggestBroker(group string, records []store.Record) int64 {
	if !settings.SlaveReadEnable.Of(b.env.Settings()) || len(records) == 0 || b.limits.Group(group) != nil {
		return 0
	}
	g, ok := b.env.Groups.Get(group)
	var last message.Header
	var err error
	faulted := base.GuardFaults(func() { last, err = message.ParseHeader(records[len(records)-1].Bytes) }) // it may lie in the log
	if !ok || faulted || err != nil {
		return 0
	}
	id := g.BrokerID
	if !b.inMemory(last.PhysicalOffset) {
		id = g.WhichBrokerWhenConsumeSlowly
	}
	if b.env.Replicas != nil && b.env.Replicas.IsStandby(id) {
		return 0
	}
	return id
}
