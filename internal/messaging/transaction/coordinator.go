// Package transaction keeps transactional messages from consumers until their producers commit them,
// and checks back with the producers that give no outcome.
//
// A half message waits in queue 0 of the half topic until its producer commits or rolls back; a
// message in the op topic then marks it as ended. Recovery reads both topics from the consumer
// offsets of CID_RMQ_SYS_TRANS, which therefore cannot pass an open half message. When a half
// message has waited too long, it is copied to the end of its queue, and its producer gets a Check
// that names the copy. A half message that holds the offsets or the log far back is copied too.
//
// The checks continue until there is an outcome, unless the user has set TransactionCheckMax. An
// administrator can give the outcome in place of the producer; see [Coordinator.EndByHand].
//
// All copies of a half message are one transaction, identified by the queue offset of the original;
// a commit or rollback may name any copy. The producer can commit as long as one copy is in the
// log, even after the broker has stopped checking. Such a late commit first searches the log for an
// earlier commit, so the message is delivered only once.
//
// A rollback in response to a Check may be sent while the local transaction is still running, so a
// later commit overrules it. A rollback that the producer sends on its own is final.
//
// All methods may be called concurrently, except that Restore and Forget exclude each other and RunChecks.
package transaction

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Env holds what a Coordinator gets from the broker. Every field but Meter, FindProducerOfUser and FindSender must be set.
type Env struct {
	Store     *store.Store
	StoreHost netip.AddrPort // part of message ids
	Topics    *metadata.Topics
	Offsets   *metadata.Offsets
	Settings  func() *settings.Values
	Now       func() int64 // ms since 1970
	Log       *slog.Logger
	Meter     *base.Meter // counts the open transactions

	// FindProducer looks for a connected producer of a group that may send to topic. It returns a
	// func that sends that producer a Check without waiting, or nil.
	FindProducer func(group, topic string) func(Check) error
	// FindProducerOfUser is FindProducer among the gRPC producers of one user. nil: users do not count.
	FindProducerOfUser func(group, topic, user string) func(Check) error
	// FindSender is FindProducer for the sender of a half message. Without a result, isExpected says
	// that the sender is likely to be back soon. nil: any producer of the group is asked.
	FindSender func(group, topic string, s Sender) (ask func(Check) error, isExpected bool)
	// CheckMaster returns an error unless the broker is the master.
	CheckMaster func() error
	// NamedMessage returns the message at a position that a client has supplied.
	NamedMessage func(message.PhysicalOffset) (message.Ext, error)
	// MakeReadable flushes the log if the record at a position cannot be read before that.
	MakeReadable func(message.PhysicalOffset) error
	// Put stores a copy of a half message, or an op message. It does not wait for the disk.
	Put func(*message.Message) (store.PutResult, error)
	// Deliver stores a committed message as durably as a send. It returns an error beside stored if
	// too few slaves have acknowledged the message.
	Deliver func(context.Context, *message.Message) (stored bool, err error)
	// TopicsChanged saves and registers a topic that the coordinator has created.
	TopicsChanged func(context.Context)
	// Ended reports a commit or rollback, age ms after the message's birth. It must not block.
	Ended func(topic string, committed bool, age int64)
}

// A Coordinator tracks the open transactions of a broker (RocketMQ: TransactionalMessageServiceImpl).
type Coordinator struct {
	env Env

	// mu is held for reading while table is used, and for writing to replace it.
	mu    sync.RWMutex
	table *table
	// abandons is set by AbandonCommits. A master whose switchover has failed may get a new table after that.
	abandons atomic.Bool
}

// New returns a coordinator that knows no transaction. A master calls Restore and then RunChecks.
func New(env Env) *Coordinator {
	c := &Coordinator{env: env}
	c.table = newTable(&c.env)
	return c
}

// current returns the table for a caller that writes nothing, and so need not hold up a change of role.
func (c *Coordinator) current() *table {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.table
}

// Begin calls put, which stores a half message from Wrap, and opens its transaction. put returns
// nil if the message is in the log. While too many transactions are open, put is not called, and
// the error is store.ErrBusy.
func (c *Coordinator) Begin(half *message.Message, put func() (store.PutResult, error)) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.table.track(half, false, put)
}

// Forget drops the open transactions of a broker that is no longer master.
// RunChecks must have returned.
func (c *Coordinator) Forget() { c.replace(newTable(&c.env)) }

// AbandonCommits fails the commits that wait for the dispatcher, from now on. While the slaves are
// away it does not advance, and a commit outlasts its connection, so a stop would wait for ever.
// Their transactions stay open, and are checked after the next start.
func (c *Coordinator) AbandonCommits() {
	c.mu.RLock()
	defer c.mu.RUnlock()
	c.abandons.Store(true)
	c.table.endMastership()
}

func (c *Coordinator) replace(t *table) {
	c.table.endMastership()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.table.saveOffsets()
	c.env.Meter.Set(int64(len(t.open)) * halfCost)
	c.table = t
	if c.abandons.Load() {
		t.endMastership()
	}
}
