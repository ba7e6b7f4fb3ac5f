package replica

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/settings"
)

// announceWithin is how long after its announcement a classic slave's connection may be accepted.
const announceWithin = requestTimeout

// tableAcks is a master's record of which slave has which version of the tables: the state
// that administrators change and that is not in the log. Quorum.mu guards it.
//
// A slave announces itself with a request before its first ack offset, and from then on
// acknowledges each version that it has saved. A connection without an announcement is that
// of a slave that polls, such as a Java broker. Nothing is awaited from it.
type tableAcks struct {
	period  string // names this period as master; "" on a slave
	version int64
	done    int64 // the newest version that an administrator was told is safe
	stopped bool  // the broker is shutting down

	saved     map[int64]int64      // by broker id, the version that a slave has acknowledged
	announced map[int64]time.Time  // the last announcement of each slave, until a classic connection claims it
	hosts     map[string]time.Time // the newest announcement that each host has made or claimed
	polling   map[int64]bool       // in controller mode, slaves whose last connection had no announcement
	late      map[int64]int64      // the version that a slave has held up; see dropLateLocked

	published base.Broadcast // woken by a new version
	reviewed  base.Broadcast // woken by anything that may end the wait for acks, and at intervals
}

// beginTables starts a period as master, whose tables have a version. It returns q.
func (q *Quorum) beginTables(version int64) *Quorum {
	t := &q.tables
	t.period, t.version, t.done = rand.Text(), version, version
	t.saved, t.announced, t.polling = map[int64]int64{}, map[int64]time.Time{}, map[int64]bool{}
	t.late, t.hosts = map[int64]int64{}, map[string]time.Time{}
	return q
}

// noteConnectionLocked finds out whether the slave of a new connection acknowledges versions.
//
// In controller mode a slave that copies tables announces itself between its handshake and its first
// ack. So it does not matter how late, and in what order, its connections are added. A member that was
// taken for one that polls could be elected without a confirmed change. That also holds for one that
// copies only the log, as a learner, and is still in the in-sync set.
func (q *Quorum) noteConnectionLocked(s *slave) {
	t := &q.tables
	if q.set == nil {
		s.acksTables = t.claimAnnouncement(s)
	} else if t.polling != nil {
		at, isAnnounced := t.announced[s.id]
		s.acksTables = isAnnounced && !at.Before(s.accepted)
		t.polling[s.id] = !s.acksTables && !s.learner
	}
}

// claimAnnouncement reports whether a classic connection has an announcement. It names no id, and may
// come from another address than the slave's requests, so it takes any; the classic rule only counts
// connections of either kind. The connection that takes it may be one that was given up, or another
// slave's. So an announcement also holds for all connections from its own host, and from the taker's.
func (t *tableAcks) claimAnnouncement(s *slave) bool {
	host := memberaddr.Host(s.addr)
	isRecent := func(at time.Time) bool { return s.accepted.Sub(at) <= announceWithin }
	for id, at := range t.announced {
		if isRecent(at) {
			delete(t.announced, id)
			t.noteHost(host, at)
			return true
		}
	}
	at, isKnown := t.hosts[host]
	base.ReachedIf(isKnown && isRecent(at), "announcement-is-taken-already")
	return isKnown && isRecent(at)
}

// noteHost records that a host has made or taken an announcement. It is remembered for longer than
// any connection waits to be added.
func (t *tableAcks) noteHost(host string, announced time.Time) {
	maps.DeleteFunc(t.hosts, func(_ string, at time.Time) bool { return time.Since(at) > time.Hour })
	if host != "" && announced.After(t.hosts[host]) {
		t.hosts[host] = announced
	}
}

// mayJoinLocked reports whether a slave's tables let it be in the in-sync set. A member has
// every change that was reported as done, because the report waited for it. It may stay,
// so that sends after an election do not wait for a copy of the tables.
func (q *Quorum) mayJoinLocked(s *slave) bool {
	t := &q.tables
	hasDoneChanges := t.saved[s.id] >= t.done || slices.Contains(q.set.agreed, s.id)
	isUpToDate := !t.isLate(s.id) && hasDoneChanges
	return !s.acksTables || isUpToDate
}

// savedBy counts the slaves that have acknowledged a version.
func (t *tableAcks) savedBy(version int64) (slaves int) {
	for _, saved := range t.saved {
		if saved >= version {
			slaves++
		}
	}
	return slaves
}

func (t *tableAcks) isLate(id int64) bool { return t.saved[id] < t.late[id] }

// dropLateLocked takes the slaves that lack a version out of the wanted set until they have
// it, if enough members remain for sends. While nothing is sent, a slave that has stopped
// does not lag, and would otherwise fail every change until its connection times out.
func (q *Quorum) dropLateLocked(cfg *Config, version int64) {
	t, remaining := &q.tables, 0
	for _, id := range q.set.wanted {
		if q.hasVersionLocked(id, version) && slices.Contains(q.set.agreed, id) {
			remaining++
		}
	}
	if remaining < cfg.Replicas {
		return
	}
	for _, s := range q.slaves {
		if !q.hasVersionLocked(s.id, version) {
			t.late[s.id] = max(t.late[s.id], version)
		}
	}
}

// hasVersionLocked reports whether nothing is awaited from a broker of the in-sync set.
func (q *Quorum) hasVersionLocked(id, version int64) bool {
	return id == q.set.self || q.tables.polling[id] || q.tables.saved[id] >= version
}

// lackingLocked returns nil if a version is safe, and otherwise says which slaves lack it.
// hadSlaves is false for a classic master that has never had a slave of this kind.
func (q *Quorum) lackingLocked(cfg *Config, version int64, hadSlaves bool) error {
	if q.set != nil {
		return q.lackingInSetLocked(cfg, version)
	}
	end, acks := endOf(q.log), q.tables.savedBy(version)
	if hadSlaves && 1+q.countLocked(func(s *slave) bool { return s.near(end) }) < cfg.Replicas {
		return ErrNoSlave
	}
	if needed := min(cfg.Replicas-1, len(q.tables.saved), q.countLocked(func(s *slave) bool { return s.acksTables && s.near(end) })); acks < needed {
		return fmt.Errorf("%d of %d slaves have saved it", acks, needed)
	}
	return nil
}

// lackingInSetLocked waits for the same slaves as a send: every broker that could be elected,
// and those that are about to join, which a run of changes would otherwise keep out.
func (q *Quorum) lackingInSetLocked(cfg *Config, version int64) error {
	set, t := q.set, &q.tables
	has := func(id int64) bool { return q.hasVersionLocked(id, version) }
	lacking := slices.DeleteFunc(slices.Clone(set.agreed), has)
	if !settings.AllAckInSyncStateSet.Of(cfg.Settings) && len(set.agreed)-len(lacking) >= cfg.Replicas {
		return nil
	}
	for id := range set.proposed {
		lacking = append(lacking, id)
	}
	for _, s := range q.slaves {
		isAboutToJoin := s.keepsUp && t.saved[s.id] > 0 && !t.isLate(s.id)
		if isAboutToJoin {
			lacking = append(lacking, s.id)
		}
	}
	if lacking = slices.DeleteFunc(lacking, has); len(lacking) > 0 {
		slices.Sort(lacking)
		return fmt.Errorf("the brokers with the ids %v have not saved it", slices.Compact(lacking))
	}
	return nil
}

// awaitTables waits until a version is safe, for at most slaveTimeout. As for a send, the
// second half of that time is for the controller to store a set without the late slaves.
func (q *Quorum) awaitTables(ctx context.Context, version int64, hadSlaves bool) error {
	began, timeout := time.Now(), settings.SlaveTimeout.Of(q.config().Settings)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	patience := max(timeout/2, joinWithin)
	overdue := time.AfterFunc(patience+confirmInterval, q.review) // the senders of an idle master review rarely
	defer overdue.Stop()
	for {
		reviewed := q.tables.reviewed.Wait()
		final, err := q.reportDone(version, hadSlaves, time.Since(began) > patience)
		if err == nil {
			return nil
		}
		if final || ctx.Err() != nil {
			return unreplicatedChange{err}
		}
		select {
		case <-reviewed:
		case <-ctx.Done():
		}
	}
}

// reportDone records a version as done if it is safe. It does so under the lock of
// proposals, so no slave can join between the two. final says that waiting will not help.
func (q *Quorum) reportDone(version int64, hadSlaves, overdue bool) (final bool, err error) {
	cfg := q.config()
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return true, ErrNotMaster
	}
	if overdue && q.set != nil {
		q.dropLateLocked(cfg, version)
	}
	if err := q.lackingLocked(cfg, version, hadSlaves); err != nil {
		return err == ErrNoSlave || q.tables.stopped, err
	}
	q.tables.done = max(q.tables.done, version)
	return true, nil
}

// unreplicatedChange is the error for a change that too few slaves have. Its kind is that
// of a send in the same situation.
type unreplicatedChange struct{ why error }

func (e unreplicatedChange) Error() string {
	return fmt.Sprintf("the change is stored at the master only, and a failover may undo it; repeat it later: %v", e.why)
}

func (e unreplicatedChange) Unwrap() error {
	if e.why == ErrNoSlave {
		return ErrNoSlave
	}
	return ErrSlaveTimeout
}

// A Change is an administrator's change of the tables. It belongs to one period as master.
type Change struct {
	node    *Node
	quorum  *Quorum
	version int64
}

// BeginChange is called before the tables are changed. It returns an ErrNotMaster unless
// the node is the master and has not paused.
func (n *Node) BeginChange() (*Change, error) {
	rs := n.state.Load()
	if err := rs.CheckMaster(); err != nil {
		return nil, err
	}
	if rs.pause.Load() != nil {
		return nil, ErrNotMaster
	}
	return &Change{node: n, quorum: rs.quorum}, nil
}

// Publish gives the tables a new version, which makes the slaves copy them. Call it when
// the change is saved.
func (c *Change) Publish() error { return c.publish(true) }

// PublishOffsets is Publish for the first offsets of consumers. They are no step of the Lineage: a
// master that was cut off while a group began must not seem to have a change that its successor lacks.
func (c *Change) PublishOffsets() error { return c.publish(false) }

func (c *Change) publish(isStep bool) (err error) {
	c.version, err = c.node.version.advance(c.node.epochs.get().last().Number, isStep)
	c.quorum.publish(c.version)
	return err
}

func (q *Quorum) publish(version int64) {
	q.update(func() { q.tables.version = max(q.tables.version, version) })
	q.tables.published.Wake()
}

// Await waits until every slave that a send would wait for has saved the published change.
// Its errors are an ErrNoSlave or an ErrSlaveTimeout.
func (c *Change) Await(ctx context.Context) error {
	return c.quorum.awaitTables(ctx, c.version, c.node.version.isShared())
}

// AwaitAsSend is Await, but it also fails whenever a send would for lack of replicas. An administrator's
// change is exempt from that, so that a replica group can be set up before its slaves have joined.
func (c *Change) AwaitAsSend(ctx context.Context) error {
	if err := c.quorum.awaitTables(ctx, c.version, true); err != nil {
		return err
	}
	// This check comes last, because the wait also ends when the late slaves have left the in-sync set.
	if c.quorum.hasTooFewInSync() {
		return ErrTooFewInSync
	}
	return nil
}

// hasTooFewInSync reports whether the in-sync set is too small for a send to be admitted or acknowledged.
func (q *Quorum) hasTooFewInSync() bool {
	if q.set == nil {
		return false
	}
	cfg := q.config()
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.set.isTooSmall(cfg) || len(q.set.agreed) < q.set.replicas(cfg)
}

// IsOfPresentRole reports whether the node is still in the period as master in which the change began.
func (c *Change) IsOfPresentRole() bool { return c.node.state.Load().quorum == c.quorum }

// StopHolding ends the requests that wait for a version or for its acks, at shutdown.
//
// The broker closes its port for requests next, so the replication port takes no further connection either.
// A slave that reached only the replication port would report a mistake in the network's set-up.
func (n *Node) StopHolding() {
	n.closesPorts.Store(true)
	if q := n.state.Load().quorum; q != nil {
		q.update(func() { q.tables.stopped = true })
		q.tables.published.Wake()
	}
}
