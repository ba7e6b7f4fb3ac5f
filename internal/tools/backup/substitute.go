package backup

import (
	"context"
	"errors"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
)

// This file finds the content of a corrupt object elsewhere in the backup. Restore points of one
// series have the same log, and a broker uploads again what it has found corrupt.

// isDamage reports whether an error says that an object is missing or has wrong bytes.
func isDamage(err error) bool { return errors.Is(err, base.ErrCorrupt) }

// neighbours returns the restore points next to those that satisfy names, of which c is one.
// later has the first one after them and the newest one; earlier is nil if there is none.
func (b *Backup) neighbours(ctx context.Context, c *Point, names func(*Point) bool) (earlier *Point, later []*Point, err error) {
	oldest, newest, err := b.bounds(ctx)
	if err != nil {
		return nil, nil, err
	}
	first, err := b.search(ctx, oldest, c.Number-1, names)
	if err != nil {
		return nil, nil, err
	}
	next, err := b.search(ctx, c.Number+1, newest, func(other *Point) bool { return !names(other) })
	if err != nil {
		return nil, nil, err
	}
	for _, number := range []int64{first - 1, next, newest} {
		switch other, err := b.pointUpTo(ctx, number); {
		case errors.Is(err, ErrEmpty):
		case err != nil:
			return nil, nil, err
		case other.Number < first:
			earlier = other
		case other.Number >= next:
			later = append(later, other)
		}
	}
	return earlier, later, nil
}

// salvagePiece reads a block or a piece of c's log. If that is corrupt, it reads the same range of
// other restore points. With an error that is corruption, it returns the part from the start that it has found.
func (b *Backup) salvagePiece(ctx context.Context, c *Point, p Piece) ([]byte, error) {
	content, damage := b.readPart(ctx, p.Frame, p.To-p.From)
	if !isDamage(damage) {
		return content, damage
	}
	earlier, others, err := b.neighbours(ctx, c, func(other *Point) bool { return other.hasPiece(p) })
	if err != nil {
		return nil, err
	}
	if earlier != nil {
		others = append(others, earlier)
	}
	content, found := make([]byte, p.To-p.From), int64(0)
	for _, other := range others {
		from, to := p.From+found, min(p.To, other.LogEnd)
		if other.Since != c.Since || other.LogStart > from || from >= to {
			continue
		}
		n, err := b.logOf(ctx, other).ReadAt(content[found:to-p.From], from)
		if err != nil && !isDamage(err) {
			return nil, err
		}
		found += int64(n)
	}
	if found == p.To-p.From {
		return content, nil
	}
	return content[:found], damage
}

// salvageTable reads a table of c. If its frame is corrupt, it reads the same content from another
// restore point. With an error that is corruption, it returns the versions of the table next to c's.
func (b *Backup) salvageTable(ctx context.Context, c *Point, t Table) (content []byte, earlier *Point, later []*Point, err error) {
	content, damage := b.readPart(ctx, t.Frame, t.Length)
	if !isDamage(damage) {
		return content, nil, nil, damage
	}
	earlier, later, err = b.neighbours(ctx, c, func(other *Point) bool { return other.hasFrame(t.Frame) })
	if err != nil {
		return nil, nil, nil, err
	}
	for _, other := range append([]*Point{earlier}, later...) {
		if same := other.table(t.Name); same != nil && same.SHA256 == t.SHA256 {
			if content, err := b.readPart(ctx, same.Frame, same.Length); !isDamage(err) {
				return content, nil, nil, err
			}
		}
	}
	return nil, earlier, later, damage
}

// salvageExtent passes the records of an extent of c to take. It reads a corrupt range from the
// extents that the newest restore point has in its place, and passes what is left to lost.
func (b *Backup) salvageExtent(ctx context.Context, c *Point, e queueExtent, take func(archive.Record) error, lost func(offsets, error) error) error {
	return b.readExtent(ctx, e.extent, take, func(gap offsets, damage error) error {
		newest, _, err := b.newestReadable(ctx)
		if err != nil {
			return err
		}
		cat, err := b.catalogOf(ctx, newest)
		if err != nil && !isDamage(err) {
			return err
		}
		for _, other := range replacements(c, e, gap, newest, cat) {
			if gap.From < other.From {
				if err := lost(offsets{From: gap.From, To: other.From}, damage); err != nil {
					return err
				}
			}
			if err := b.readExtent(ctx, other, take, lost); err != nil {
				return err
			}
			gap.From = other.To
		}
		if gap.From < gap.To {
			return lost(gap, damage)
		}
		return nil
	})
}

// replacements returns the extents of a later restore point that have a gap of the extent e of c.
// A compaction queue has none: in a later state it may lack the value that a key had at c.
func replacements(c *Point, e queueExtent, gap offsets, later *Point, cat catalog) []extent {
	t := cat.Topics[e.Topic]
	if later.Since != c.Since || e.compacts || t.Compacts || !(catalogTopic{IDs: e.ids}).precedes(t.IDs) {
		return nil
	}
	return slices.DeleteFunc(within(t.Queues[e.ID].Extents, gap.From, gap.To), func(other extent) bool { return other.Name == e.Name })
}
