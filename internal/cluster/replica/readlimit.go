package replica

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs"
)

// saveLimitInterval is how often a read limit that has moved is saved.
const saveLimitInterval = time.Second

// limitReadsLocked hides a message from the consumers of a classic master until
// inSyncReplicas brokers have had it, however long the slaves stay away. If a slave took
// over without the message, another message would get its queue offset, and a consumer
// that had read on would skip that one.
func (q *Quorum) limitReadsLocked(cfg *Config) {
	limit := q.readLimit
	switch {
	case cfg.Replicas <= 1:
		limit = unlimited
	case limit == unlimited:
		limit = q.stopDispatchingLocked()
	default:
		limit = max(limit, q.ackedByLocked(cfg.Replicas-1, func(*slave) bool { return true }))
	}
	if limit != q.readLimit {
		q.readLimit = limit
		q.log.Confirm(limit)
	}
	q.unconfirmed.Store(limit < q.dispatched)
}

// stopDispatchingLocked limits the dispatcher to the end of the log. It reads the end again
// afterwards, so that the result covers everything that was dispatched.
func (q *Quorum) stopDispatchingLocked() offset {
	q.log.Confirm(endOf(q.log))
	return endOf(q.log)
}

// resume gives a new classic master the read limit of its last run.
func (q *Quorum) resume(limit offset) {
	q.update(func() {
		if limit != unlimited {
			q.dispatched, q.readLimit = q.stopDispatchingLocked(), limit
			q.log.Confirm(limit)
		}
	})
}

func (q *Quorum) currentReadLimit() offset {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.readLimit
}

// A limitFile keeps the read limit of a classic master across a restart, as a decimal
// number. After a crash it is a little behind, which only hides more. There is no file
// while the limit is unlimited, so a promoted slave and a directory of another program
// show their whole log.
//
// Under a controller every member keeps its confirm offset there. It is for a backup that
// is taken from the files, because after a start the queues cover unconfirmed messages too.
type limitFile struct {
	env      *Env
	mu       sync.Mutex // held while the file is written
	saved    atomic.Int64
	failed   bool // the file does not have saved; guarded by mu
	failures base.RefusalLog
}

func (f *limitFile) path() string { return filepath.Join(f.env.Dir, checkpoint.ReadLimitName) }

func (f *limitFile) get() offset { return offset(f.saved.Load()) }

func (f *limitFile) load() {
	limit, err := checkpoint.LoadReadLimit(f.env.FS, f.env.Dir)
	if err != nil {
		f.env.Logger.Warn("cannot read how far the log was acknowledged; consumers may have to wait for a slave", "file", f.path(), "err", err)
	}
	f.saved.Store(int64(limit))
}

// set saves the result of limit. It calls limit under the lock, so that an older value
// never replaces a newer one. An error is only logged, so that a broker with a full disk
// still serves.
func (f *limitFile) set(limit func() offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var err error
	switch to := limit(); {
	case offset(f.saved.Swap(int64(to))) == to && !f.failed:
	case to == unlimited:
		err = errors.Join(f.env.FS.Remove(f.path()), f.env.FS.SyncDir(f.env.Dir))
	default:
		err = vfs.WriteFileAtomic(f.env.FS, f.path(), fmt.Appendln(nil, int64(to)))
	}
	f.failed = err != nil && !errors.Is(err, fs.ErrNotExist)
	if f.failed {
		f.failures.Note(f.env.Logger, slog.LevelWarn, causeOf(err), "cannot save how far the log is acknowledged", "file", f.path(), "err", err)
	}
}

// hideReplacedLog is for a classic slave that was the master. If it waited for no slave, it does not
// know how much of its log the new master has. A consumer that read the rest here would skip the
// messages which have got those queue offsets since. So it shows nothing until dropReadLimit.
func (n *Node) hideReplacedLog() {
	if n.version.isOwn() {
		n.limitFile.saved.CompareAndSwap(int64(unlimited), 0)
	}
}

// dropReadLimit is for a slave whose master has all of its log.
func (n *Node) dropReadLimit() {
	if n.protocol == classic {
		n.limitFile.set(func() offset { return unlimited })
	}
}

// firstReadLimit returns the read limit with which a classic master begins. The log may
// have lost its end, and what is written there from now on is not confirmed.
func (n *Node) firstReadLimit() offset {
	if n.env.Config().Replicas <= 1 {
		return unlimited
	}
	return min(n.limitFile.get(), endOf(n.env.Log))
}

// Reconfigured makes a master apply changed settings at once, also while no slave is
// connected.
func (n *Node) Reconfigured() {
	if rs := n.state.Load(); rs.Master {
		rs.quorum.review()
		if n.protocol == classic {
			n.saveReadLimit()
		}
	}
}

func (n *Node) saveReadLimit() {
	if n.protocol == controlled {
		n.limitFile.set(n.lastConfirmed)
	} else if rs := n.state.Load(); rs.Master {
		n.limitFile.set(rs.quorum.currentReadLimit)
	}
}

// lastConfirmed returns the confirm offset of a member under a controller. Between two
// roles, and until a new one has confirmed the queues, that of the role before still holds.
func (n *Node) lastConfirmed() offset {
	if rs := n.state.Load(); n.Readable() {
		if _, _, confirm := n.Position(); rs == n.state.Load() {
			n.confirmed.Store(confirm)
		}
	}
	return min(offset(n.confirmed.Load()), endOf(n.env.Log))
}

func (n *Node) keepSavingReadLimit(ctx context.Context) {
	save := n.Reconfigured
	if n.protocol == controlled {
		save = n.saveReadLimit
		save()
	}
	base.Every(ctx.Done(), saveLimitInterval, save)
}

// ReadableBefore returns the position before which consumers may read although Readable is
// false, or 0. Only a classic master knows it, from its last run.
func (n *Node) ReadableBefore() offset {
	switch rs := n.state.Load(); {
	case n.protocol == controlled || rs.Role == Role{}:
		return 0
	case rs.Master:
		return rs.quorum.currentReadLimit()
	}
	base.ReachedIf(n.limitFile.get() == 0, "read-of-hidden-log")
	return n.limitFile.get()
}
