package dispatch

import (
	"context"
	"hash/maphash"
	"math/bits"
	"runtime"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// A Tally compares log and queues without reading the log a second time. While the log
// is checked, it sums up a hash of each record's unit for each piece. A piece needs no
// Replay if the units that point into it have the same sum.
//
// It knows only plain units of simple queues. Any other unit makes its piece differ.
type Tally struct {
	seed   maphash.Seed
	delay  func(level int) int64
	pieces []commitlog.Piece
}

// NewTally returns a tally that FindTail fills when it is called with opts.
func NewTally(delays message.DelayLevels, opts *commitlog.ScanOptions) *Tally {
	t := &Tally{seed: maphash.MakeSeed(), delay: delays.Delay}
	opts.Hash = t.hashRecord
	opts.Checked = func(p commitlog.Piece) { t.pieces = append(t.pieces, p) }
	return t
}

func (t *Tally) hashRecord(v *message.View) uint64 {
	switch {
	case !v.SysFlag.Queued():
		return 0
	case v.SysFlag&message.InnerBatch != 0:
		return 1
	}
	u := consumequeue.Unit{Physical: v.PhysicalOffset, Size: v.Size, Tags: v.TagsCode(t.delay)}
	return hashUnit(maphash.Bytes(t.seed, v.TopicBytes()), v.QueueID, v.QueueOffset, u)
}

// hashUnit mixes a unit and its place into the hash of its topic.
func hashUnit(h uint64, id int32, off message.QueueOffset, u consumequeue.Unit) uint64 {
	add := func(n int64) {
		hi, lo := bits.Mul64(h^uint64(n), 0x9e3779b97f4a7c15)
		h = hi ^ lo
	}
	add(int64(u.Tags))
	add(int64(id)<<32 | int64(u.Size))
	add(int64(off))
	add(int64(u.Physical))
	add(0) // spreads the last value too
	return h
}

// Agreed returns a position, at most limit, before which the queues have exactly the units
// of the log, and the number of records before it. The last piece is always left to Replay,
// and so is everything if a queue cannot be read. Without records the position is 0.
func (t *Tally) Agreed(ctx context.Context, queues *consumequeue.Table, limit message.PhysicalOffset) (to message.PhysicalOffset, records int64) {
	if len(t.pieces) < 2 || t.pieces[1].From > limit {
		return 0, 0
	}
	all, sums := slices.Collect(queues.All()), make([]atomic.Uint64, len(t.pieces))
	buffers := make([][2048]consumequeue.Unit, runtime.GOMAXPROCS(0))
	err := base.Parallel(ctx, len(buffers), len(all), func(worker, i int) error {
		return t.addQueue(ctx, sums, all[i], buffers[worker][:])
	})
	for i, next := range t.pieces[1:] {
		if err != nil || next.From > limit || sums[i].Load() != t.pieces[i].Sum {
			break
		}
		to, records = next.From, records+t.pieces[i].Records
	}
	return to, records
}

// addQueue adds the units of q to the sums of the pieces that they point into.
func (t *Tally) addQueue(ctx context.Context, sums []atomic.Uint64, q *consumequeue.Queue, buf []consumequeue.Unit) error {
	topic, first, last := maphash.String(t.seed, q.Topic()), t.pieces[0].From, t.pieces[len(t.pieces)-1].From
	piece, sum := 0, uint64(0)
	for off := q.Min(); ctx.Err() == nil; {
		n, err := q.Read(off, buf)
		if err != nil || n == 0 {
			sums[piece].Add(sum)
			return err
		}
		for i, u := range buf[:n] {
			if !u.Valid() || u.Physical < first || u.Physical >= last {
				continue
			}
			if u.Physical < t.pieces[piece].From || u.Physical >= t.pieces[piece+1].From {
				sums[piece].Add(sum)
				piece, sum = sort.Search(len(t.pieces), func(i int) bool { return t.pieces[i].From > u.Physical })-1, 0
			}
			sum += hashUnit(topic, q.ID(), off+message.QueueOffset(i), u)
		}
		off += message.QueueOffset(n)
	}
	return ctx.Err()
}
