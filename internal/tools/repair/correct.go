package repair

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// reclaimStrays corrects records whose topic or queue id is corrupt: the new queue
// lacks an offset, and the old one has a valid record of another queue there. An
// old queue counts only where it agrees with the new one around that offset.
func (r *repairer) reclaimStrays(d *derivation) error {
	for _, q := range d.sorted() {
		var suspects []derive.Unit
		for _, g := range q.gaps {
			slot := q.old.slotOf(g.From)
			switch u := q.old.at(slot); {
			case !q.holds(q.old.at(slot - 1)):
			case q.kind == consumequeue.Batch && u.Base == g.From && u.Next() <= g.To:
				suspects = append(suspects, u)
			case q.kind == consumequeue.Simple && q.holds(q.old.at(g.To)):
				for ; slot < min(g.To, g.From+maxDetails); slot++ {
					if u := q.old.at(slot); u.Valid() && !r.isLost(u) {
						suspects = append(suspects, u)
					}
				}
			}
		}
		if q.kind == consumequeue.Simple && q.holds(q.old.at(q.end-1)) {
			suspects = append(suspects, q.old.at(q.end))
		}
		for _, u := range suspects {
			if err := r.reclaim(q.queueName, u); err != nil {
				return err
			}
		}
	}
	return nil
}

// reclaim corrects the record of an old unit of q if it states another queue,
// unless that queue has it too.
func (r *repairer) reclaim(q queueName, u derive.Unit) error {
	if !u.Valid() || r.isLost(u) {
		return nil
	}
	v, _, err := r.log.ReadRecord(u.Physical, nil, message.CheckOptions{})
	if err != nil || v.Size != u.Size || len(v.TopicBytes()) != len(q.Topic) || !v.SysFlag.Queued() || isPlaceholder(&v) || v.HasLightQueues() {
		return nil
	}
	stated, off := nameOf(q.kind, v.Topic(), v.QueueID), derive.UnitOf(&v, r.delays, r.isBatch).Base
	if stated == q || r.old[stated].has(off, u.Physical) {
		return nil
	}
	return r.correct(q, u, fmt.Sprintf("the record said %s/%d offset %d", stated.Topic, stated.ID, off))
}

// correct writes q and the offset of u into u's record in the new log. The topic
// keeps its length.
func (r *repairer) correct(q queueName, u derive.Unit, reason string) error {
	v, _, err := r.log.ReadRecord(u.Physical, nil, message.CheckOptions{})
	if err != nil {
		return err
	}
	rec := v.Record()
	_, unsealed := message.Check(rec, u.Physical, message.CheckOptions{RequirePropertyCRC: true})
	if v.SysFlag&message.InnerBatch == 0 {
		message.Patch(rec, u.Base, u.Physical, v.StoreTimestamp)
	}
	binary.BigEndian.PutUint32(rec[posQueueID:], uint32(q.ID))
	copy(v.TopicBytes(), q.Topic)
	if unsealed == nil { // a copied CRC has proved nothing, and must not begin to
		message.SealCRC(rec)
	}
	f := r.fileOf(int64(u.Physical))
	e := f.event("corrected", int64(u.Physical), int64(u.End()), reason)
	e.EventMessage, e.Quarantine = q.message(u.Base, 0), ""
	r.sum.Corrected++
	r.note(e)
	return r.out.write(f.rel, r.fileSize, func(out vfs.File) error {
		_, err := out.WriteAt(rec, e.Offset)
		return err
	})
}

// coverDropped moves records that have no place in their queue to the quarantine,
// and makes corrupt ranges of them.
func (r *repairer) coverDropped(ctx context.Context, dropped []derive.Unit) error {
	for _, u := range dropped {
		if r.isLost(u) {
			continue // several queues have rejected the record
		}
		d := damagedRange{Range: base.Range[int64]{From: int64(u.Physical), To: int64(u.End())}, time: u.StoreTime}
		r.ranges = slices.Insert(r.ranges, r.rangeFrom(u.Physical), d)
		f := r.fileOf(d.From)
		if src := r.open(f.path); src != nil {
			err := r.quarantine(ctx, f, src, d)
			if src.Close(); err != nil {
				return err
			}
		}
		err := r.out.write(f.rel, r.fileSize, func(out vfs.File) error {
			return cmp.Or(clearRange(ctx, out, d.From-f.start, d.To-f.start), r.cover(out, d.From, d.To, d.time))
		})
		if err != nil {
			return err
		}
		e := f.event("misplaced", d.From, d.To, "the record contradicts the other records of its queue: some field of its head is corrupt")
		e.EventMessage = r.remains(d.From)
		r.sum.Misplaced++
		r.note(e)
	}
	return nil
}
