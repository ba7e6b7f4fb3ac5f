package archived

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/gantrymq/gantry/message"
)

// slaveLogAge is how long a master believes what a slave has said about its log.
const slaveLogAge = 30 * time.Second

// slaveLogs remembers where the logs of the slaves begin. A message that a full disk has taken from
// the master is lost only if no slave has it either.
type slaveLogs struct {
	mu     sync.Mutex
	starts map[string]slaveLog // by the slave's address
	// asked has, on a slave, the queues in which its master wants offsets, by wantedKey.
	asked map[string]*queue
}

type slaveLog struct {
	site   string
	start  message.PhysicalOffset
	firsts FirstOffsets
	at     time.Time
}

// FirstOffsets says where a slave's log begins in the queues in which its master wants offsets.
// A slave need not tell any.
type FirstOffsets map[string]message.QueueOffset

// wantedKey names a queue in FirstOffsets. The generation tells its topic from a later one of that name.
func (q *queue) wantedKey() string { return q.generation.ID + "/" + strconv.Itoa(int(q.id)) }

// noteAsked records on a slave whether its master wants offsets of a queue.
func (q *queue) noteAsked(isAsked bool) {
	l := &q.s.slaveLogs
	l.mu.Lock()
	defer l.mu.Unlock()
	if isAsked {
		l.asked[q.wantedKey()] = q
	} else if len(l.asked) > 0 {
		delete(l.asked, q.wantedKey())
	}
}

// FirstOffsets returns what a slave tells its master.
func (s *Store) FirstOffsets() FirstOffsets {
	s.slaveLogs.mu.Lock()
	asked := maps.Clone(s.slaveLogs.asked)
	s.slaveLogs.mu.Unlock()
	firsts := make(FirstOffsets)
	for _, key := range slices.Sorted(maps.Keys(asked)) {
		q := asked[key]
		if first, _, err := s.Store.QueueRange(q.name, q.id); err == nil && q.isCurrent() {
			firsts[key] = first
		} else {
			q.noteAsked(false)
		}
	}
	return firsts
}

// NoteSlaveLog is told where the log of a slave begins, each time that the slave asks for changes.
func (s *Store) NoteSlaveLog(address, site string, start message.PhysicalOffset, firsts FirstOffsets) {
	l := &s.slaveLogs
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.starts, func(_ string, old slaveLog) bool { return time.Since(old.at) > slaveLogAge })
	l.starts[address] = slaveLog{site, start, firsts, time.Now()}
}

// aSlaveLacks reports whether the log of a slave begins after a position. Such messages are copied at
// once, so that the slave can serve them, and lacks none as the master.
func (s *Store) aSlaveLacks(at message.PhysicalOffset) bool {
	l := &s.slaveLogs
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, log := range l.starts {
		if log.start > at && time.Since(log.at) <= slaveLogAge {
			return true
		}
	}
	return false
}

// lostTo returns the offset before which the messages of an eviction are gone for the whole group. Every slave must
// have said that it lacks them. One that is away, or is a Java broker, may have them. So may the old master of a
// promoted slave. Skipping them earlier would lose messages that a member has. A member of a standby site counts only
// while it is heard, because readers at home must not wait for it.
func (q *queue) lostTo(ctx context.Context, d eviction) message.QueueOffset {
	s := q.s
	if d.Settled {
		return d.To
	}
	if isOnlyMember := !s.env.HasReplicas() && !d.AsSlave; isOnlyMember {
		return d.To
	}
	unanswered, to := s.env.Slaves(ctx), d.To
	if d.AsSlave && s.env.Sites().Home == "" { // with sites, the controller has named all members
		unanswered = max(unanswered, 1)
	}
	l := &s.slaveLogs
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, log := range l.starts {
		if time.Since(log.at) > slaveLogAge {
			continue
		}
		if log.start < d.LogStart {
			to = min(to, log.firsts[q.wantedKey()])
		}
		if !s.isStandbySite(log.site) {
			unanswered--
		}
	}
	if unanswered > 0 || ctx.Err() != nil {
		return d.From
	}
	return to
}
