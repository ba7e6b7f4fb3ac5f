package archived

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

func (s *Store) generationOf(topic, id string) archive.Generation {
	restore, _ := s.restore() // prepare reports the error, and nothing is written then
	return archive.Generation{Objects: s.env.Objects, Broker: settings.BrokerName.Of(s.env.Settings()), Topic: topic, ID: id, Claims: s.ledger, Restore: restore}
}

// hasCreated reports whether this group has created a generation, and so may change it. A restored broker also reads
// generations of its original, which still needs them.
//
// A description may name no group, as that of a restore. In a shared archive, the generation is then of the
// group that has adopted it (see chooseGroup). Nobody else can use one within the store's directory.
func (s *Store) hasCreated(ctx context.Context, g archive.Generation) (bool, error) {
	d, err := g.Describe(ctx)
	if err != nil || d.Created < g.RestoredAt {
		return false, err
	}
	if d.Group == "" {
		if !s.env.IsShared {
			return true, nil
		}
		d.Group, err = g.Adopt(ctx, "")
	}
	return err == nil && d.Group != "" && d.Group == s.group(), err
}

// findGeneration returns the description of the newest generation. It fails if that is not there, so that a share
// which is not mounted is not taken for an empty archive.
func (t *topic) findGeneration(ctx context.Context) (*archive.Description, error) {
	if d := t.description.Load(); d != nil {
		return d, nil
	}
	if !archive.IsID(t.generation.ID) {
		return nil, fmt.Errorf("%s=%s is no id of an archive; remove the attribute to begin a new archive", metadata.AttrArchiveID, t.ids)
	}
	d, err := t.generation.Describe(ctx)
	if errors.Is(err, archive.ErrMissing) {
		return nil, fmt.Errorf("%w; set archiveLocation to the place that has it, on all replicas, or abandon it with %w %s", err, errGiveUpAdvice, t.name)
	}
	if err != nil {
		return nil, err
	}
	t.description.Store(&d)
	return &d, nil
}

// errGiveUpAdvice is wrapped by the errors that advise this command.
var errGiveUpAdvice = errors.New("gantry admin giveUpArchive -t")

// errNeedsGeneration says that a topic has no generation which this broker may continue.
var errNeedsGeneration = errors.New("the topic needs a new generation of its archive")

// prepare returns nil if the topic's newest generation is this master's to continue, and sets t.writable.
func (t *topic) prepare(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	defer func() { t.writable.Store(err == nil) }()
	s := t.s
	restoredAt, err := s.RestoredAt()
	if err != nil {
		return err
	}
	// A generation from before a restore is the original's, which may continue writing it.
	continues := t.generation.ID != "" && !t.needsGeneration.Load()
	if t.generation.ID != "" { // before the claim, so that nothing is written into the mount point of an absent share
		d, err := t.findGeneration(ctx)
		if err != nil {
			return cmp.Or(s.env.CheckShared(), err)
		}
		continues = continues && d.Created >= restoredAt
	}
	switch err := s.checkOwner(ctx); {
	case err != nil:
		return err
	case !continues:
		return errNeedsGeneration
	case !t.writable.Load():
		return s.env.Topics.Commit() // if a crash lost the id, it would lose all that was copied under it
	}
	return nil
}

// prepared returns a topic that this master may write, for an operator's request. It returns nil
// for a topic without an archive.
func (s *Store) prepared(ctx context.Context, name string) (*topic, error) {
	for ctx.Err() == nil {
		t := s.topicOf(name)
		usesArchive := t != nil && (t.hasArchive() || t.compacts)
		if !usesArchive {
			return nil, nil
		}
		switch err := t.prepare(ctx); {
		case isDelay(err):
			if !base.Sleep(ctx, archive.RetryAfter) {
				return nil, err
			}
		case errors.Is(err, errNeedsGeneration):
			if err := s.beginGenerations(ctx, []*topic{t}, func(_ *topic, begin func() error) error { return begin() }); err != nil {
				return nil, err
			}
		default:
			return t, err
		}
	}
	return nil, ctx.Err()
}

// beginGenerations gives topics new generations to write to, and keeps their earlier ones for reading. It saves all
// ids at once, because that rewrites topics.json. try runs the work for one topic. The first error that it returns is
// the result, and stops no other topic.
func (s *Store) beginGenerations(ctx context.Context, topics []*topic, try func(*topic, func() error) error) error {
	if !s.creating.Acquire(ctx.Done()) {
		return ctx.Err()
	}
	defer s.creating.Release()
	begun, errs := make([]archive.Generation, len(topics)), make([]error, len(topics))
	_ = base.Parallel(ctx, viewsAtOnce, len(topics), func(_, i int) error {
		if t := topics[i]; t.isCurrent() {
			errs[i] = try(t, func() (err error) {
				begun[i], err = t.createGeneration(ctx)
				return err
			})
		}
		return nil
	})
	if !slices.ContainsFunc(begun, func(g archive.Generation) bool { return g.ID != "" }) {
		return cmp.Or(errs...)
	}
	defer s.TopicsChanged()
	return cmp.Or(append(errs, s.env.Administer(ctx, func() error {
		for i, t := range topics {
			g, old := begun[i], strings.TrimPrefix(t.ids, metadata.ArchiveIDSeparator)
			ids := strings.TrimSuffix(g.ID+metadata.ArchiveIDSeparator+old, metadata.ArchiveIDSeparator)
			if g.ID != "" && s.env.Topics.ReplaceArchiveID(t.name, t.ids, ids) {
				s.env.Log.Info("archive begun", "topic", t.name, "location", g.Objects.String()+"/"+g.Folder())
			}
		}
		return errors.Join(s.ledger.save(), s.env.Topics.Commit())
	}))...)
}

// createGeneration creates a generation that the topic does not name yet. It begins every queue
// whose log does not begin at 0. So a queue without a mark has to begin at 0, whatever the log has later.
func (t *topic) createGeneration(ctx context.Context) (archive.Generation, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, g := t.s, t.s.generationOf(t.name, archive.NewID())
	restoredAt, err := s.RestoredAt()
	if err == nil {
		d := archive.Description{Created: max(s.env.Now(), restoredAt), Group: s.group()}
		if older := t.lineage(); len(older) > 0 {
			d.Follows = older[len(older)-1].ID
		}
		err = g.CreateAs(ctx, d)
	}
	if queues := t.storedQueues(); err == nil {
		err = base.Parallel(ctx, viewsAtOnce, len(queues), func(_, i int) error { return queues[i].beginIn(ctx, g) })
	}
	if err != nil {
		_ = g.Delete(ctx) // nothing names it, so what stays does no harm
		return archive.Generation{}, err
	}
	return g, nil
}

// lineage returns all generations that the topic names.
func (t *topic) lineage() archive.Lineage {
	if t.generation.ID == "" {
		return t.oldGenerations
	}
	return append(slices.Clone(t.oldGenerations), t.generation)
}

// beginIn writes the queue's first mark and notes into a new generation g. The mark says from which offset on g has
// the messages (Began), and from which offset on the old generations are read (First).
func (q *queue) beginIn(ctx context.Context, g archive.Generation) error {
	firstInLog, _, err := q.s.Store.QueueRange(q.name, q.id)
	if err != nil {
		return err
	}
	lineage, next := q.lineage(), g.Queue(q.id)
	old, err := lineage.Inherit(ctx, q.id)
	if err != nil {
		return err
	}
	q.reportEndedAtOriginal(old, old.EndedAtOriginal.Within(0, firstInLog)) // after the new mark, they would look ended by this broker
	if err := q.reportForeignMarks(ctx, old.States, min(old.First, firstInLog)); err != nil {
		return err
	}
	common, err := q.findCommon(ctx, old, firstInLog)
	if common.To > 0 {
		err = next.AddNote(ctx, common)
	}
	needsNoMark := firstInLog == 0 && common.To == 0
	if err != nil || needsNoMark {
		return err
	}
	if firstInLog == 0 {
		return next.Begin(ctx, archive.Mark{})
	}
	mark := archive.Mark{Began: firstInLog}
	switch hasJava, err := q.hasJavaLog(); {
	case err != nil:
		return err
	case old.Known:
		if mark.Began, err = q.inheritedTo(ctx, old, firstInLog); err != nil {
			return err
		}
		mark.First = min(old.First, mark.Began)
		for _, state := range old.States { // what has ended there may be brought back
			mark.First = min(mark.First, state.Kept)
		}
	case len(lineage) > 0: // the old generations are absent, so all offsets before the log stay, as errors
	case hasJava && !q.s.HasPurged(q.name): // reachLog copies the compaction log
		mark.Began = 0
	default:
		// The slaves are asked for what a full disk has taken, or what this member has left out. But nobody has ordered
		// the archive of a retry topic, so a hole where its retries are consumed would be a false alarm.
		if from, ok := q.firstUnsettled(q.s.env.ConsumedRetries(q.name, q.id)); ok {
			mark.Began = min(from, firstInLog)
		}
		mark.First = mark.Began
	}
	mayLackKeys, err := q.compactedByOtherLog(ctx, lineage, old, mark.Began, true)
	if err == nil && mayLackKeys {
		err = next.AddNote(ctx, archive.Note{Kind: archive.Overtaken, To: mark.Began})
	}
	if err == nil {
		err = q.askSlavesAgain(ctx, next, old, mark)
	}
	if err != nil {
		return err
	}
	return next.Begin(ctx, mark)
}

// inheritedTo returns the offset before which a new generation reads the old ones. That is the first offset of the
// log, or their end if that is lower.
//
// A full disk may just have removed messages that this master has stored since its promotion. The old generations then
// have another log's messages at those offsets, and count only before them.
func (q *queue) inheritedTo(ctx context.Context, old archive.Inheritance, firstInLog message.QueueOffset) (message.QueueOffset, error) {
	to := min(firstInLog, old.End)
	evicted := q.evictions()
	if len(evicted) == 0 || evicted[0].From >= to {
		return to, nil
	}
	from := evicted[0].From
	since, _ := q.uncomparedFrom()
	// A hole would end the search, and cut off the messages after it that both logs had.
	history := old.History.Within(from, to)
	holes, err := findHoles(ctx, history, q.oldWantedRanges(old))
	if err != nil {
		return 0, err
	}
	for _, h := range holes {
		history = history.Without(h.From, h.To)
	}
	r, found, err := history.Search(ctx, archive.ByPosition, int64(since))
	if found {
		base.Reached("old-generation-has-other-messages-at-lost-offsets")
		to = r.Offset
	}
	hasEvictedOwnMessages := evicted[len(evicted)-1].LogStart > since
	if err == nil && hasEvictedOwnMessages {
		to, err = beforeLastHoles(ctx, history, holes, to)
	}
	if archive.IsDamage(err) { // corruption must not stop the copies
		return from, nil
	}
	return to, err
}

// beforeLastHoles moves the offset to back over the holes that no record separates from it. The two logs may have
// parted within such a hole, and a slave of the other log may yet fill it.
func beforeLastHoles(ctx context.Context, history archive.History, holes []archive.Gap, to message.QueueOffset) (message.QueueOffset, error) {
	for _, h := range slices.Backward(holes) {
		if _, found, err := history.Within(h.To, to).Search(ctx, archive.ByPosition, math.MinInt64); found || err != nil {
			return to, err
		}
		to = min(to, h.From)
	}
	return to, nil
}

// compactedByOtherLog reports whether compaction has dropped records before an offset in favour of newer ones that
// this log lacks. Their keys would then have no value. inDoubt is the result if the newer record has left the log, and
// nothing else tells.
func (q *queue) compactedByOtherLog(ctx context.Context, lineage archive.Lineage, old archive.Inheritance, before message.QueueOffset, inDoubt bool) (bool, error) {
	if !q.compacts || before == 0 || len(lineage) == 0 {
		return false, nil
	}
	// Each older generation was compared when its successor began.
	g := lineage[len(lineage)-1]
	state, begun := old.States[g.ID]
	if !begun {
		return false, nil
	}
	last, err := g.Queue(q.id).LastCompacted(ctx, state)
	if archive.IsDamage(err) { // the readers meet it too
		return false, nil
	}
	if err != nil || last.Time == 0 || last.Offset < before || last.Position < 0 {
		return false, err
	}
	if own := q.sealAt(last.Offset); own.Time != 0 {
		return own != last, nil
	}
	_, end, _ := q.s.Store.QueueRange(q.name, q.id)
	// The record cannot be compared. It is not this log's if the original has stored it after the restore, or if it is
	// beyond a master's log.
	isAfterRestore := old.OfOriginal && last.Time > g.RestoredAt
	isBeyondMastersLog := last.Offset >= end && q.s.env.IsMaster()
	return inDoubt || isAfterRestore || isBeyondMastersLog, nil
}
