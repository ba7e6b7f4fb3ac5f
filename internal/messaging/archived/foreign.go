package archived

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A copy of a directory owns the archive while its original is away, and may leave notes and marks there. The original
// ignores and removes the notes. It cannot ignore a mark, because the segments are gone. So it reports those messages
// as lost, once, and copies again what its log still has. The ledger has the marks that are accounted for.

// maxMasters bounds the old masters that a member remembers.
const maxMasters = 16

// writer stands for this broker's address and directory in its marks.
func (s *Store) writer() string {
	sum := sha256.Sum256([]byte(s.env.Address + "\n" + s.Dir()))
	return hex.EncodeToString(sum[:8])
}

// signed returns a mark that names this master. An archive without claims has no other writer.
func (s *Store) signed(m archive.Mark) archive.Mark {
	if m.Claim = s.ownership().claim; m.Claim != "" {
		m.Writer = s.writer()
	}
	return m
}

func (m *memberLedger) noteMaster(writer string) {
	if writer != "" {
		others := slices.DeleteFunc(m.Masters, func(w string) bool { return w == writer })
		m.Masters = append(others[max(len(others)+1-maxMasters, 0):], writer)
	}
}

// isOfMissedRun reports whether a foreign mark is this group's own all the same.
//
// A snapshot does not know the later runs of its broker, and a slave that was away does not know those of its master.
// Those runs have erased by this group's rules, so their marks are no loss.
func (s *Store) isOfMissedRun(m archive.Mark) (is bool) {
	s.ledger.use(func(c *ledgerContent) { is = slices.Contains(c.Member.Masters, m.Writer) })
	return is || m.Writer == s.writer()
}

// hasForeignMark reports whether the mark of a generation is of a writer that this group does not know.
func (q *queue) hasForeignMark(g archive.Generation, state archive.State) bool {
	if state.Claim != "" {
		return !q.s.ledger.Has(state.Claim)
	}
	return q.isUnclaimedMarkForeign(g, state)
}

// accountedMark returns the highest mark in a generation that needs no report.
func (q *queue) accountedMark(g archive.Generation) (first message.QueueOffset, ok bool) {
	q.s.ledger.use(func(c *ledgerContent) { first, ok = c.Marks[g.ID][q.id] })
	return first, ok
}

// accountForMark raises the accounted mark, and returns its former value.
func (q *queue) accountForMark(g archive.Generation, first message.QueueOffset) (before message.QueueOffset) {
	q.s.ledger.use(func(c *ledgerContent) {
		var ok bool
		if before, ok = c.Marks[g.ID][q.id]; !ok || first > before {
			c.Marks.put(g.ID, q.id, first, true)
			q.s.ledgerChanged.Store(true)
		}
	})
	return before
}

// accountForOwnMark is accountForMark for a mark of this group. An archive within the store's directory
// has no other writer, and needs an entry only if it was shared before, because it may be shared again.
func (q *queue) accountForOwnMark(g archive.Generation, first message.QueueOffset) {
	if _, ok := q.accountedMark(g); ok || q.s.env.IsShared {
		q.accountForMark(g, first)
	}
}

// reportForeignMarks has a master report what other writers have erased. states are by generation id,
// and first is the first offset that readers get. What the log still has is reported only if it leaves
// the log before a new generation has begun.
func (q *queue) reportForeignMarks(ctx context.Context, states map[string]archive.State, first message.QueueOffset) error {
	if !q.s.env.IsMaster() {
		return nil
	}
	var ended message.QueueOffset // by the mark of a newer generation
	for _, g := range slices.Backward(q.lineage()) {
		state := states[g.ID]
		to := min(state.Kept, first)
		accounted, _ := q.accountedMark(g)
		isUnreported := to > max(ended, accounted)
		switch {
		case !state.Begun:
		case !q.hasForeignMark(g, state):
			q.accountForOwnMark(g, state.Kept)
		case isUnreported && !q.s.mayBeSuccessor(ctx, state.Claim):
			d, err := g.Describe(ctx)
			if err != nil {
				return err
			}
			isOfOriginal := d.Created < g.RestoredAt // reportEndedAtOriginal reports those marks
			if from := max(ended, q.accountForMark(g, to)); from < to && !isOfOriginal {
				q.reportErased(state.Mark, from, to)
			}
		}
		if state.Begun {
			ended, first = max(ended, state.Kept), min(first, state.Began)
		}
	}
	return nil
}

// mayBeSuccessor reports whether a claim may be of a master that the controller has elected in the place
// of this one. Its marks are no loss. If this master stays after all, it reports them after the dispute.
func (s *Store) mayBeSuccessor(ctx context.Context, claim string) bool {
	if claim == "" || s.dispute() == nil {
		return false
	}
	var name string
	s.ledger.use(func(c *ledgerContent) { name = c.registerName() })
	c, err := s.registerOf(name).Read(ctx, claim)
	return err == nil && !c.Uncontrolled
}

// reportErased reports the messages before a foreign mark, and counts those that groups have not read.
func (q *queue) reportErased(m archive.Mark, from, to message.QueueOffset) {
	s := q.s
	log := s.env.Log.With("topic", q.name, "queueID", q.id, "queueOffset", from, "messages", to-from)
	if s.isOfMissedRun(m) {
		log.Info("archived messages have expired or were purged, and this directory has no record of that")
	} else {
		log.Error("a broker that this one does not know has erased archived messages; only a backup may have them. If that is a copy of this directory, stop it")
		s.losses.addErased(q.name, int64(to-from))
	}
	s.env.Expired([]store.Expiry{{Topic: q.name, QueueID: q.id, From: from, To: to, Purged: true}})
	s.mustNotifySlaves.Store(true) // this takes the ledger to the slaves, which would report them again after a failover
}

// states returns the states of all generations that a view has read, by id.
func (q *queue) states(v *view) map[string]archive.State {
	states := map[string]archive.State{q.generation.ID: v.state}
	maps.Copy(states, v.old.States)
	return states
}

// removeForeignNotes removes the foreign notes of all queues. They do not count for this group, but the tools that
// read an archive without its store know no claims, and a copy's purge would hide messages from them. It leaves a
// corrupt queue to the passes, which report it.
func (s *Store) removeForeignNotes(ctx context.Context) error {
	topics := s.archivedTopics()
	err := base.Parallel(ctx, viewsAtOnce, len(topics), func(_, i int) error {
		return ignoreDamage(s.eachQueue(ctx, topics[i].name, func(q *queue) error {
			q.checked = false
			if err := q.check(ctx); err != nil || len(q.view.Load().state.ForeignNotes) == 0 {
				return ignoreDamage(err)
			}
			base.Reached("owner-removes-notes-of-copy")
			q.repairedAt = time.Time{}
			return ignoreDamage(q.repair(ctx))
		}))
	})
	if err != nil {
		return fmt.Errorf("this broker owns its archive, and is undoing what the other has noted there; repeat the command to wait for that: %w", err)
	}
	return nil
}

func ignoreDamage(err error) error {
	if archive.IsDamage(err) {
		return nil
	}
	return err
}

// removeOldForeignNotes removes foreign notes from the old generations that this group has created; repair does that
// in the newest. Wanted notes stay: a slave that has not learnt of the new generation keeps its log only for them.
func (q *queue) removeOldForeignNotes(ctx context.Context, v *view) error {
	for _, g := range q.oldGenerations {
		notes := v.old.States[g.ID].ForeignNotes.Of(archive.Purged, archive.Expired, archive.Restored, archive.Lost)
		if len(notes) == 0 {
			continue
		}
		isOwn, err := q.s.hasCreated(ctx, g)
		if isOwn {
			err = g.Queue(q.id).DeleteNotes(ctx, notes)
		}
		if ignoreDamage(err) != nil {
			return err
		}
	}
	return nil
}

// isUnclaimedMarkForeign is hasForeignMark for a mark that names no claim. Such a mark is foreign
// if it has risen since this group has seen it.
func (q *queue) isUnclaimedMarkForeign(g archive.Generation, state archive.State) bool {
	accounted, wasSeen := q.accountedMark(g)
	return q.s.env.IsShared && wasSeen && state.Kept > accounted
}
