package archived

import (
	"context"
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

const (
	// memoryOfBuilder is what a copy needs while it builds a segment, whose size is not known before.
	memoryOfBuilder = 48 << 20
	maxBuilders     = 4
	// The segments that wait for the archive take one part in so many of Env.Memory.
	uploadShare = 4
	// memoryOfStep is allowed for the other work on a queue, which reads heads of segments and single blocks.
	memoryOfStep = 512 << 10
)

// queuesInPass returns how many queues a pass advances at once. Most of that time is spent waiting for the archive, so
// the rate of segments grows with it. The other half of a bucket's connections is left to readers and short requests.
// An archive within the store's directory responds at once, and shares its disk with the log.
func (s *Store) queuesInPass() int {
	if !s.env.IsShared {
		return viewsAtOnce
	}
	return int(min(max(s.env.Memory/memoryOfStep, viewsAtOnce), objects.MaxConnections/2))
}

// A copyBudget bounds the memory of the segments that are being copied.
//
// A segment is built by one of a few builders, each with room for the largest. But with many queues most segments are
// small, and waiting for a bucket takes far longer than building them. So a finished segment frees its builder, and
// counts with its own size until it is written.
type copyBudget struct {
	builders   base.Semaphore
	uploadRoom atomic.Int64 // bytes
}

func newCopyBudget(memory int64) *copyBudget {
	b := &copyBudget{builders: make(base.Semaphore, min(max(memory/memoryOfBuilder, 1), maxBuilders))}
	b.uploadRoom.Store(memory / uploadShare)
	return b
}

// A copyPermit is a builder, or else some bytes of the room for uploads.
type copyPermit struct {
	budget    *copyBudget
	isBuilder bool
	bytes     int64
}

// acquire waits for a builder.
func (b *copyBudget) acquire(ctx context.Context) (*copyPermit, error) {
	if !b.builders.Acquire(ctx.Done()) {
		return nil, ctx.Err()
	}
	return &copyPermit{budget: b, isBuilder: true}, nil
}

// shrinkTo exchanges the builder for the size of a finished segment. Without room for that, the segment keeps its builder.
func (p *copyPermit) shrinkTo(bytes int64) {
	if p.budget.uploadRoom.Add(-bytes) < 0 {
		p.budget.uploadRoom.Add(bytes)
		return
	}
	p.isBuilder, p.bytes = false, bytes
	p.budget.builders.Release()
}

func (p *copyPermit) release() {
	p.budget.uploadRoom.Add(p.bytes)
	if p.isBuilder {
		p.budget.builders.Release()
	}
}
