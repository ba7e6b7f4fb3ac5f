package proxy

import (
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// largeSends carries the sends of large messages. They have connections of their own, because a
// broker that is short of memory stops reading, and the small requests behind them would wait.
type largeSends struct {
	client *remoting.Client
	most   int64 // bytes of bodies under way; 0: no limit
	bytes  atomic.Int64
}

func newLargeSends(opts Options) *largeSends {
	budget := opts.Client.Memory.Size()
	// The loan of its call covers a body, so the client takes none. Its limits are for the bodies
	// that stay queued when their calls have ended.
	opts.Client.Memory, opts.Client.Limits.MaxQueued, opts.Client.Limits.MaxQueuedTotal = nil, budget, budget
	l := &largeSends{client: remoting.NewClient(opts.Client)}
	if opts.Local != nil {
		// Two brokers might each fill their budget with sends for the other, and neither could
		// take one. So those get half of it.
		l.most = budget / 2 / base.Copies
	}
	return l
}

// begin counts a body of n bytes until end, or rejects it.
func (l *largeSends) begin(n int) (end func(), err error) {
	end = func() { l.bytes.Add(-int64(n)) }
	if all := l.bytes.Add(int64(n)); l.most > 0 && all > max(l.most, int64(n)) {
		end()
		return nil, base.ErrNoMemory
	}
	return end, nil
}
