package backup

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// deleteBatch bounds the names that wait for their deletion.
const deleteBatch = 1000

// Pruned says what Prune has deleted.
type Pruned struct {
	Oldest                 *Point // that is left
	Points, Objects, Bytes int64
	Holds                  int64 // that it has lifted
}

// Prune deletes old restore points, and all objects that only they or interrupted writers have left.
// The young restore points stay, and so does the last one before them, or the newest if none is young.
// The successors of a young restore point must be young. With dryRun it only counts.
//
// Prune is an operator's decision, so it also lifts the holds that keep brokers from pruning.
func (b *Backup) Prune(ctx context.Context, isYoung func(*Point) bool, dryRun bool) (Pruned, error) {
	p, err := b.prune(ctx, isYoung, dryRun)
	if err != nil {
		return p, err
	}
	holds := pruning{Backup: b, dryRun: dryRun, progress: func(int64) {}}
	err = holds.delete(ctx, 1, b.listNumbered(ctx, holdsDir, 0), math.MaxInt64, nil)
	p.Holds = holds.Objects
	return p, err
}

// YoungerThan returns the isYoung of Prune that keeps the moments after a time. Both arguments are ms.
//
// The Time of restore points stands still while the clock is behind, and after it was ahead. The
// time that brokers have run since then tells their least age.
func (b *Backup) YoungerThan(ctx context.Context, before, now int64) (isYoung func(*Point) bool, err error) {
	oldest, err := b.firstFrom(ctx, 0)
	if err != nil {
		return nil, err
	}
	newest, err := b.Newest(ctx)
	if err != nil {
		return nil, err
	}
	later, err := b.search(ctx, oldest, newest.Number, func(c *Point) bool { return c.Time > before })
	if err != nil {
		return nil, err
	}
	last, err := b.pointUpTo(ctx, later-1)
	if err != nil && !errors.Is(err, ErrEmpty) {
		return nil, err
	}
	return func(c *Point) bool {
		mayBeYoung := newest.Ran-c.Ran <= max(now-before, 0)
		if c.Number >= later {
			return mayBeYoung || newest.Clock == 0
		}
		return mayBeYoung && c.Clock != 0 && last != nil && last.Clock != 0 && c.Time == last.Time
	}, nil
}

// pruneUnlessHeld is a broker's Prune. isHeld says that a hold has kept restore points that are old.
func (b *Backup) pruneUnlessHeld(ctx context.Context, isYoung func(*Point) bool) (isHeld bool, err error) {
	for _, err := range b.listNumbered(ctx, holdsDir, 0) {
		if err != nil {
			return false, err
		}
		oldest, err := b.firstFrom(ctx, 0)
		if err != nil {
			return false, err
		}
		second, err := b.pointFrom(ctx, oldest+1)
		if errors.Is(err, ErrEmpty) {
			return false, nil
		}
		return err == nil && !isYoung(second), err
	}
	_, err = b.prune(ctx, isYoung, false)
	return false, err
}

func (b *Backup) prune(ctx context.Context, isYoung func(*Point) bool, dryRun bool) (Pruned, error) {
	oldest, err := b.firstFrom(ctx, 0)
	if err != nil {
		return Pruned{}, err
	}
	last, _, err := b.newestReadable(ctx)
	if err != nil {
		return Pruned{}, err
	}
	newest := last.Number
	young, err := b.search(ctx, oldest, newest, isYoung)
	if err != nil {
		return Pruned{}, err
	}
	p := pruning{Backup: b, dryRun: dryRun, progress: b.meter("pruning", 0, "objects")}
	if p.Oldest, err = b.firstValid(ctx, young-1, newest); err != nil {
		return Pruned{}, err
	}
	// Other processes find the restore points from a listed one. Without any, they would take the backup for empty.
	if !dryRun && p.Oldest.Number > oldest {
		if err := objects.AwaitListed(ctx, b.objects, manifestName(p.Oldest.Number)); err != nil {
			return Pruned{}, err
		}
	}
	// Manifests are deleted first, so that every restore point that exists is whole. They are deleted one
	// by one and oldest first: a writer relies on that to notice that it has taken a pruned number.
	err = p.delete(ctx, 1, b.listPoints(ctx, 0), p.Oldest.Number, nil)
	if p.Pruned.Points = p.Objects; err == nil {
		err = p.packs(ctx)
	}
	if err == nil {
		err = p.blocks(ctx)
	}
	if err == nil {
		err = p.extents(ctx)
	}
	return p.Pruned, err
}

// firstValid returns the first restore point from a number on that its successor names, or the newest.
// Any other was left by a writer that had slept, and does not say what later restore points need.
func (b *Backup) firstValid(ctx context.Context, from, newest int64) (*Point, error) {
	for {
		number, err := b.firstFrom(ctx, from)
		if err != nil {
			return nil, err
		}
		c, err := b.Point(ctx, number)
		if err == nil && number >= newest {
			return c, nil
		}
		var next *Point
		if err == nil {
			next, err = b.Point(ctx, number+1)
		}
		if err == nil && next.Previous == c.ID {
			return c, nil
		}
		if err != nil && !isLost(err) {
			return nil, err
		}
		from = number + 1
	}
}

type pruning struct {
	*Backup
	Pruned
	dryRun   bool
	progress func(int64)
}

// delete deletes the listed objects with numbers before end, except those for which keep is true.
func (p *pruning) delete(ctx context.Context, workers int, list iter.Seq2[numbered, error], end int64, keep func(name string) bool) error {
	var batch []string
	flush := func() error {
		defer func() { batch = batch[:0] }()
		if p.dryRun {
			return nil
		}
		return base.Parallel(ctx, workers, len(batch), func(_, i int) error {
			defer p.progress(1)
			return p.objects.Delete(ctx, batch[i])
		})
	}
	for o, err := range list {
		if err != nil {
			return err
		}
		if o.number >= end {
			break
		}
		if strings.HasSuffix(o.name, "/") || keep != nil && keep(o.name) {
			continue
		}
		batch, p.Objects, p.Bytes = append(batch, o.name), p.Objects+1, p.Bytes+o.size
		if len(batch) == deleteBatch {
			if err := flush(); err != nil {
				return err
			}
		}
	}
	return flush()
}

// packs deletes the packs up to the oldest restore point that it does not name. No later restore point names them either.
func (p *pruning) packs(ctx context.Context) error {
	return p.delete(ctx, p.workers, p.listSharded(ctx, packsDir, 0), p.Oldest.Number+1, func(name string) bool {
		holds := func(f Frame) bool { return name == f.Object || name == f.Object+spareSuffix }
		return slices.ContainsFunc(p.Oldest.Tables, func(t Table) bool { return holds(t.Frame) }) ||
			slices.ContainsFunc(p.Oldest.Tail, func(piece Piece) bool { return holds(piece.Frame) })
	})
}

// blocks deletes the blocks that no remaining restore point names. The last run of the oldest
// restore point may still grow, so the blocks after its end stay.
func (p *pruning) blocks(ctx context.Context) error {
	const all = 1<<63 - 1
	runs := p.Oldest.Runs
	for dir, err := range p.listNumbered(ctx, blocksDir, 0) {
		if err != nil || dir.number > p.Oldest.Number {
			return err
		}
		deleteRange := func(from, to int64) error {
			return p.delete(ctx, p.workers, p.listNumbered(ctx, dir.name, from), to, nil)
		}
		i := slices.IndexFunc(runs, func(r Run) bool { return r.Name == dir.name })
		if i < 0 {
			err = deleteRange(0, all)
		} else if err = deleteRange(0, runs[i].From); err == nil && i < len(runs)-1 {
			err = deleteRange(runs[i].To, all)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// extents deletes the extents that no remaining restore point names. It keeps those of the job that
// was running at the oldest restore point, because later ones name them.
func (p *pruning) extents(ctx context.Context) error {
	cat, err := p.catalogOf(ctx, p.Oldest)
	if isDamage(err) { // it is not known which extents are needed, so they stay until a later pruning
		return nil
	}
	if err != nil {
		return err
	}
	named := cat.extents()
	uploading, _ := parseNumber(p.Oldest.Uploading) // no extent has the number 0
	for dir, err := range p.listNumbered(ctx, extentsDir, 0) {
		if err != nil || dir.number > p.Oldest.Number {
			return err
		}
		if _, ok := named[dir.name]; ok || dir.number == uploading || !strings.HasSuffix(dir.name, "/") {
			continue
		}
		segments := func(yield func(numbered, error) bool) {
			for o, err := range p.objects.List(ctx, dir.name, "") {
				if !yield(numbered{dir.number, dir.name + o.Name, o.Size}, err) {
					return
				}
			}
		}
		if err := p.delete(ctx, p.workers, segments, dir.number+1, nil); err != nil {
			return err
		}
	}
	return nil
}
