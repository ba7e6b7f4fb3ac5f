package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/tools/repair"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// This file makes a usable store of what is left in a corrupt backup, and names what is lost.

func (r *restore) noteHole(text string) {
	switch {
	case slices.Contains(r.Holes, text):
	case len(r.Holes) < maxFindings:
		r.Holes = append(r.Holes, text)
	case len(r.Holes) == maxFindings:
		r.Holes = append(r.Holes, "more is lost; gantry store backups check names the corrupt objects")
	}
}

// readTable returns the content of a table of c. If the backup has lost it, that is a hole, and
// the nearest version that is safe takes its place. found is false if there is none.
func (r *restore) readTable(ctx context.Context, c *Point, t Table) (content []byte, found bool, err error) {
	content, earlier, later, damage := r.salvageTable(ctx, c, t)
	if !isDamage(damage) {
		return content, damage == nil, damage
	}
	if t.Name == statefile.QueueEnds.Name && c.LogStart == 0 { // every queue begins in the log
		return nil, false, nil
	}
	r.lostTables[t.Name] = true
	if statefile.Of(t.Name).Backup != statefile.Definition {
		later = nil
	}
	for _, other := range append([]*Point{earlier}, later...) {
		version := other.table(t.Name)
		// The ends of the queues hold only for one start of the log.
		if version == nil || other.Since != c.Since || t.Name == statefile.QueueEnds.Name && other.LogStart != c.LogStart {
			continue
		}
		content, err := r.readPart(ctx, version.Frame, version.Length)
		if isDamage(err) {
			continue
		}
		if err == nil {
			r.noteHole(fmt.Sprintf("%s of restore point %d is lost, and that of %s takes its place: %v", t.Name, c.Number, other.describe(), damage))
		}
		return content, err == nil, err
	}
	r.noteHole(fmt.Sprintf("%s of restore point %d is lost: %v", t.Name, c.Number, damage))
	return nil, false, nil
}

// resealRemovals ties the removed and the purged topics to a log with holes. An entry whose seal
// covers a lost record would count as another log's, and the topic's old messages would come back.
func (r *restore) resealRemovals(ctx context.Context) error {
	if len(r.logHoles) == 0 {
		return nil
	}
	var tables struct {
		Removed removals.Table `json:"removedTopics"`
		Purged  removals.Table `json:"purgedTopics"`
	}
	err := cmp.Or(r.parseTable(ctx, r.Tables, statefile.Removals.Name, &tables), r.parseTable(ctx, r.Tables, statefile.Purges.Name, &tables))
	if err == nil && len(tables.Removed) > 0 {
		err = removals.Save(r.fs, r.dir, r.files().dirs, tables.Removed)
	}
	if err == nil && len(tables.Purged) > 0 {
		err = removals.SavePurged(r.fs, r.dir, r.files().dirs, tables.Purged)
	}
	return err
}

// repairLog covers the holes of the log as gantry store repair does. A broker would otherwise take
// the first hole for the end of the log. The messages that are left keep their offsets.
func (r *restore) repairLog(ctx context.Context) error {
	if len(r.logHoles) == 0 {
		return nil
	}
	var lost []repair.EventMessage
	out := filepath.Join(outdir.ScratchDir(r.dir), "repaired")
	sum, err := repair.Repair(ctx, repair.Options{Dir: r.dir, Out: out, Store: r.storeOptions(), Event: func(e repair.Event) {
		if e.Type == "lost" && e.EventMessage != nil {
			lost = appendLost(lost, *e.EventMessage)
		}
	}})
	if err != nil {
		return fmt.Errorf("%s, and the rest cannot be made a store: %w", r.Holes[0], err)
	}
	for _, m := range lost {
		r.noteHole(fmt.Sprintf("topic %s, queue %d: the offsets %d to %d are lost", m.Topic, m.QueueID, m.QueueOffset, m.QueueOffset+m.Count-1))
	}
	if end := int64(sum.EndOffset); end < r.LogEnd {
		r.noteHole(fmt.Sprintf("the commit log ends at position %d instead of %d, so new messages get the offsets of those that are lost there", end, r.LogEnd))
		r.LogEnd = end
	}
	// That mark would keep a controller from electing the only member that has the messages.
	if err := r.fs.Remove(statefile.MayLack.PathIn(out)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	entries, err := r.fs.List(out)
	for _, e := range entries {
		if to := filepath.Join(r.dir, e.Name); err == nil {
			err = cmp.Or(vfs.RemoveAll(r.fs, to), r.fs.Rename(filepath.Join(out, e.Name), to))
		}
	}
	return cmp.Or(err, r.fs.SyncDir(filepath.Join(r.dir, statefile.Dir)))
}

// appendLost adds lost messages to a list, in which consecutive ones have one element.
func appendLost(list []repair.EventMessage, m repair.EventMessage) []repair.EventMessage {
	m.Count = max(m.Count, 1)
	if n := len(list) - 1; n >= 0 && list[n].Topic == m.Topic && list[n].QueueID == m.QueueID && list[n].QueueOffset+list[n].Count == m.QueueOffset {
		list[n].Count += m.Count
		return list
	}
	if len(list) > maxFindings {
		return list
	}
	return append(list, m)
}

// planNewest takes the newest restore point whose manifest is intact.
func (b *Backup) planNewest(ctx context.Context) (*plan, error) {
	c, newest, err := b.newestReadable(ctx)
	if err != nil {
		return nil, err
	}
	p := planOf(c)
	p.holes = lostManifests(c, newest)
	return p, nil
}

// lostManifests names the hole if c stands in for a later restore point.
func lostManifests(c *Point, wanted int64) []string {
	if c.Number >= wanted {
		return nil
	}
	return []string{fmt.Sprintf("restore point %d is lost, because %s is missing or corrupt; %s takes its place", wanted, manifestName(wanted), c.describe())}
}

// A holedLog is the log of a restore point, with zeros where the backup has lost it.
type holedLog struct {
	*pointLog
	holes []logHole // that have been read
}

func (b *Backup) logWithHoles(ctx context.Context, c *Point) *holedLog {
	l := &holedLog{pointLog: &pointLog{point: c}}
	l.read = func(p Piece) ([]byte, error) {
		content, hole, err := b.readWithHole(ctx, c, p)
		if hole.From < hole.To {
			l.holes = append(l.holes, hole)
		}
		return content, err
	}
	return l
}

func (l *holedLog) hasHole(from, to int64) bool {
	return slices.ContainsFunc(l.holes, func(h logHole) bool { return h.From < to && from < h.To })
}

// readWithHole reads a block or a piece of c. The hole at its end is filled with zeros, and is empty as a rule.
func (b *Backup) readWithHole(ctx context.Context, c *Point, p Piece) ([]byte, logHole, error) {
	content, err := b.salvagePiece(ctx, c, p)
	if err != nil && !isDamage(err) {
		return nil, logHole{}, err
	}
	hole := logHole{base.Range[int64]{From: p.From + int64(len(content)), To: p.To}, err}
	return append(content, make([]byte, hole.To-hole.From)...), hole, nil
}
