package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/retention"
	"github.com/gantrymq/gantry/message"
)

// PutResult says where a message was stored.
type PutResult struct {
	Topic          string // as stored: the schedule or timer topic for a delayed message
	QueueID        int32
	QueueOffset    message.QueueOffset // of the first message of a batch
	PhysicalOffset message.PhysicalOffset
	StoreTimestamp int64 // ms
	Size           int   // bytes of all records
	Count          int   // messages: 1, or the length of a batch
	Due            int64 // ms: when a timer is delivered; 0 for other messages

	storeHost netip.AddrPort
	sizes     []int32 // of each record of a batch; nil for one
}

// MsgID returns the offset message id (RocketMQ: offsetMsgId), for a batch the
// ids joined by commas.
func (r PutResult) MsgID() string {
	first := message.OffsetID(r.storeHost, r.PhysicalOffset)
	if len(r.sizes) == 0 {
		return first
	}
	var position [8]byte // the end of an id; the rest is the same for all
	host, at := first[:len(first)-2*len(position)], r.PhysicalOffset
	ids := make([]byte, 0, 2<<10) // on the stack
	for _, size := range r.sizes {
		binary.BigEndian.PutUint64(position[:], uint64(at))
		ids = append(base.AppendUpperHex(append(ids, host...), position[:]), ',')
		at += message.PhysicalOffset(size)
	}
	return string(ids[:len(ids)-1])
}

// Put stores one message and returns where. Under FlushSync it returns when the
// message is on stable storage, whatever the message's WAIT property says;
// ctx bounds that wait only. After an error for which errors.Is(err,
// ErrFlushTimeout) or ctx's error holds, the message is stored all the same and
// the result is valid; after a failed sync (ErrReadOnly) it may or may not be
// stored; after every other error nothing was stored. Put does not keep m.
//
// A message whose DELAY property is a level above 0 is stored under the schedule
// topic and delivered to its own when its time has come; see
// Options.DropDelayLevel. A message that asks for a time in the future by TIMER_DELAY_SEC,
// TIMER_DELAY_MS or TIMER_DELIVER_MS waits in the timer topic likewise if
// Options.Timers is set, and is rejected otherwise. Options.NoDelay stores both as
// they are. A topic must be a valid directory name without control characters;
// see also ClaimTopic.
func (s *Store) Put(ctx context.Context, m *message.Message) (PutResult, error) {
	run := [1]PutItem{{Message: m}}
	s.putOne(ctx, &run, sent)
	return run[0].Result, run[0].Err
}

// PutAgain is Put without the limit of Options.MaxMessageSize. It is for a copy
// of a message that was accepted earlier, such as a retry or the commit of a
// transaction, which must not be lost because the limit has been lowered since.
// TimerMaxDelay and TimerSlotLimit do not bind it either, and it may use four fifths
// of the disk's room above DiskWarningPercent.
func (s *Store) PutAgain(ctx context.Context, m *message.Message) (PutResult, error) {
	run := [1]PutItem{{Message: m}}
	s.putOne(ctx, &run, sentAgain)
	return run[0].Result, run[0].Err
}

// PutAside is PutAgain for a message that no reader waits for, such as the record of an ack. It neither
// starts a sync nor waits for one, and wakes no dispatcher. The message becomes durable and readable with
// the next other put, within FlushInterval under FlushSync, or through WaitDispatched or Replication.Wait.
func (s *Store) PutAside(m *message.Message) (PutResult, error) {
	run := [1]PutItem{{Message: m}}
	s.putRun(run[:], sentAgain, quietly)
	s.log.FlushIfAwaited()
	return run[0].Result, run[0].Err
}

// PutBatch stores messages of one topic and queue with consecutive offsets in
// one piece: all of them or none. They share the store time. Delays, light queues and
// transactions are rejected. See Put for errors and waiting.
func (s *Store) PutBatch(ctx context.Context, msgs []*message.Message) (PutResult, error) {
	run := [1]PutItem{{Batch: msgs}}
	s.putOne(ctx, &run, sent)
	return run[0].Result, run[0].Err
}

// putOne stores a run of one item, and waits for its flush.
func (s *Store) putOne(ctx context.Context, run *[1]PutItem, from origin) {
	if end := s.putRun(run[:], from, loudly); end > 0 {
		run[0].Err = flushError(s.log.WaitFlushed(ctx, end)) // step: await-flush
	}
}

// mayPut returns the reason for rejecting puts at the moment, or nil. Only what is no new message
// may use the reserve of a full disk.
func (s *Store) mayPut(usesReserve bool) error {
	if err := s.mayChange(); err != nil {
		return err
	}
	if s.cleaner.DiskFull() && (!usesReserve || s.cleaner.ReserveUsed()) {
		limit := s.tuning.Load().DiskWarningPercent
		if usesReserve {
			limit = retention.ReserveEnd(limit)
		}
		return fmt.Errorf("disk use is above %g %%: %w", limit, ErrDiskFull)
	}
	if since := s.log.LockedSince(); since > 0 && s.opts.Now()-since > s.tuning.Load().BusyTimeout.Milliseconds() {
		return ErrBusy
	}
	return nil
}

func illegal(field, format string, args ...any) error {
	return &message.RejectError{Status: ErrMessageIllegal, Field: field, Reason: fmt.Sprintf(format, args...)}
}

// flushError translates the result of a wait for the flusher.
func flushError(err error) error {
	if errors.Is(err, commitlog.ErrFlushTimeout) {
		err = fmt.Errorf("%w: %w", ErrFlushTimeout, err)
	}
	return err
}
