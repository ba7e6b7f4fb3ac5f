package backup

import (
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// This file reads a master's backup in the background, and finds the objects that are missing or
// corrupt. verify_repair.go says what becomes of them.

const (
	// The verifier reads minVerifyRate bytes a second, and more only if it must to finish in time.
	// A request counts as requestCost bytes. The first verifyBurst bytes of a pass are not delayed.
	minVerifyRate = 8 << 20
	requestCost   = 128 << 10
	verifyBurst   = 64 << 20
	// requestsPerPoint is an estimate for a manifest and the frames of its pack.
	requestsPerPoint = 5
	// A pass begins verifyIdleFactor times the duration of the last one after that has begun,
	// and minVerifyIntervals intervals at the earliest.
	verifyIdleFactor   = 100
	minVerifyIntervals = 150
)

// A verifier belongs to one period as master. Its goroutine is run; the writer calls added,
// defectsOfHead and summary.
type verifier struct {
	*Backup // makes its requests at once
	Env
	paced     *Backup // reads at the rate of budget
	budget    *budget
	checkRole func() error
	failures  *atomic.Int64

	head atomic.Pointer[ownPoint]

	mu      sync.Mutex // guards the map, and point and inHead of its values
	defects map[part]*defect

	passes   int
	tendedAt time.Time
	boundary int64 // the position of a record shortly after the block that was repaired last
}

// An ownPoint is the newest restore point that this master has added.
type ownPoint struct {
	*Point
	catalog catalog
}

func newVerifier(b *Backup, env Env, checkRole func() error, failures *atomic.Int64) *verifier {
	paced, limit := *b, &budget{Store: b.objects}
	paced.objects = limit
	return &verifier{Backup: b, Env: env, paced: &paced, budget: limit, checkRole: checkRole, failures: failures, defects: make(map[part]*defect)}
}

// run verifies the backup at once, and then again and again until ctx ends. A pass takes half of
// VerifyTime at most, and the next one begins by then, so no object stays unread for longer.
func (v *verifier) run(ctx context.Context) {
	var began time.Time
	var took time.Duration
	for {
		period := v.VerifyTime()
		pause := min(max(verifyIdleFactor*took, minVerifyIntervals*v.Interval()), period/2)
		if period > 0 && (began.IsZero() || time.Since(began) >= pause) {
			began = time.Now()
			if v.pass(ctx, period) != nil {
				began = time.Time{} // the writer reports a location that fails
			}
			took = v.budget.duration()
		}
		v.tend(ctx)
		if !base.Sleep(ctx, v.Interval()) {
			return
		}
	}
}

// pass reads each object of the backup once. It begins with those of the newest restore point.
func (v *verifier) pass(ctx context.Context, period time.Duration) error {
	v.passes++
	head := v.head.Load()
	size, err := v.survey(ctx, head)
	if err != nil {
		return err
	}
	v.budget.begin(size, period/2)
	later, err := v.verifyPoint(ctx, head.Point, ownPoint{Point: new(Point)})
	for number, isPruned := head.Number, false; number > 0 && !isPruned && err == nil && v.VerifyTime() > 0; number-- {
		var c *Point
		err = v.verify(ctx, &defect{part: part{Frame: Frame{Object: manifestName(number)}}, point: number}, func() (err error) {
			if c, err = v.paced.Point(ctx, number); !errors.Is(err, objects.ErrNotFound) {
				return err
			}
			oldest, err := v.firstFrom(ctx, 0)
			if isPruned = oldest > number; isPruned || err != nil {
				return err
			}
			return v.damaged(manifestName(number), 0, errMissing)
		})
		if c != nil && err == nil {
			later, err = v.verifyPoint(ctx, c, later)
		}
	}
	if err == nil {
		v.forget(func(d *defect) bool { return d.pass < v.passes }) // the object has been put back
	}
	return err
}

// unlistedBlocks passes the blocks of c to visit that a listing does not show. It takes about one request for a thousand.
func (b *Backup) unlistedBlocks(ctx context.Context, c *Point, visit func(Piece) error) error {
	for _, r := range c.Runs {
		at := r.From
		visitUpTo := func(end int64) (err error) {
			for ; at < min(end, r.To) && err == nil; _, at = c.blockAt(at) {
				err = visit(c.block(r, at))
			}
			return err
		}
		for o, err := range b.listNumbered(ctx, r.Name, r.From) {
			if err == nil {
				err = visitUpTo(o.number)
			}
			if err != nil {
				return err
			}
			if o.number == at {
				_, at = c.blockAt(at)
			}
		}
		if err := visitUpTo(r.To); err != nil {
			return err
		}
	}
	return nil
}

// survey repairs the blocks that head lacks, and returns an estimate of what a pass reads.
func (v *verifier) survey(ctx context.Context, head *ownPoint) (size int64, err error) {
	v.budget.rate = math.Inf(1) // only blocks that are not listed are read
	err = v.unlistedBlocks(ctx, head.Point, func(p Piece) error { return v.verifyPiece(ctx, head.Point, p) })
	if err != nil {
		return 0, err
	}
	for dir := range head.catalog.extents() {
		for o, err := range v.objects.List(ctx, dir, "") {
			if err != nil {
				return 0, err
			}
			size += o.Size + 2*requestCost
		}
	}
	oldest, err := v.pointFrom(ctx, 0)
	if err != nil {
		return 0, err
	}
	log := max(head.LogEnd-oldest.LogStart, 0)
	return size + log + (log/head.BlockSize+(head.Number-oldest.Number)*requestsPerPoint)*requestCost, nil
}

// verifyPoint reads what c names and later does not. It returns c with its catalog.
func (v *verifier) verifyPoint(ctx context.Context, c *Point, later ownPoint) (own ownPoint, err error) {
	own = ownPoint{c, later.catalog}
	for _, t := range c.Tables {
		if later.hasFrame(t.Frame) {
			continue
		}
		d := &defect{part: part{Frame: t.Frame}, point: c.Number, repair: func() error { return v.repairTable(ctx, c, t) }}
		err := v.verify(ctx, d, func() (err error) {
			if t.Name == catalogFile {
				own.catalog, err = v.paced.catalogOf(ctx, c)
			} else {
				_, err = v.paced.readPart(ctx, t.Frame, t.Length)
			}
			return err
		})
		if err != nil {
			return own, err
		}
	}
	for p := range c.piecesNotIn(later.Point) {
		if err := v.verifyPiece(ctx, c, p); err != nil {
			return own, err
		}
	}
	if t := c.table(catalogFile); t == nil || later.hasFrame(t.Frame) {
		return own, nil
	}
	for _, e := range own.catalog.extentsNotIn(later.catalog) {
		if err := v.verifyExtent(ctx, c, e); err != nil {
			return own, err
		}
	}
	return own, nil
}

// piecesNotIn yields the pieces of c's tail and then its blocks, unless another restore point has them too.
func (c *Point) piecesNotIn(other *Point) iter.Seq[Piece] {
	return func(yield func(Piece) bool) {
		for _, p := range c.Tail {
			if !other.hasFrame(p.Frame) && !yield(p) {
				return
			}
		}
		for _, r := range c.Runs {
			i := slices.IndexFunc(other.Runs, func(o Run) bool { return o.Name == r.Name })
			for at := r.From; at < r.To; {
				if i >= 0 && other.Runs[i].From <= at && at < other.Runs[i].To {
					at = other.Runs[i].To
					continue
				}
				p := c.block(r, at)
				if !yield(p) {
					return
				}
				at = p.To
			}
		}
	}
}

func (v *verifier) verifyPiece(ctx context.Context, c *Point, p Piece) error {
	d := &defect{part: part{Frame: p.Frame, position: p.From}, point: c.Number, repair: func() error { return v.repairPiece(ctx, c, p) }}
	return v.verify(ctx, d, func() error {
		_, err := v.paced.readPart(ctx, p.Frame, p.To-p.From)
		return err
	})
}

func (v *verifier) verifyExtent(ctx context.Context, c *Point, e queueExtent) error {
	whole := &defect{part: part{Frame: Frame{Object: e.Name}, offsets: e.offsets}, point: c.Number}
	return v.verify(ctx, whole, func() error {
		return v.paced.readExtent(ctx, e.extent, func(archive.Record) error { return nil }, func(gap offsets, damage error) error {
			d := &defect{part: part{Frame: whole.Frame, offsets: gap}, point: c.Number, cause: damage}
			d.repair = func() error { return v.awaitReplacement(c, e, gap) }
			return v.found(ctx, d)
		})
	})
}

// verify calls read, and notes d if that fails. While the location as a whole fails, it waits
// instead. It returns an error only if the pass must end.
func (v *verifier) verify(ctx context.Context, d *defect, read func() error) error {
	v.tend(ctx)
	for failures := 0; ; {
		if d.cause = read(); d.cause == nil || ctx.Err() != nil {
			return ctx.Err()
		}
		if isDamage(d.cause) {
			return v.found(ctx, d)
		}
		_, mayPass := errors.AsType[objects.Unavailable](d.cause)
		if _, err := v.firstFrom(ctx, 0); err == nil && !mayPass {
			failures++
		}
		if failures == readAttempts {
			d.repair = read // the object may be intact, so nothing replaces it
			return v.found(ctx, d)
		}
		if !base.Sleep(ctx, v.Interval()) {
			return ctx.Err()
		}
	}
}

// A budget is a location whose reads are delayed to a rate. Only one goroutine uses it.
type budget struct {
	objects.Store
	rate  float64 // bytes a second
	spent int64   // in this pass
}

// begin sets the rate for a pass that may take so long. The last pass corrects the estimate of its size.
func (b *budget) begin(size int64, within time.Duration) {
	b.rate, b.spent = max(minVerifyRate, float64(max(size, b.spent))/within.Seconds()), 0
}

func (b *budget) timeFor(bytes int64) time.Duration {
	return time.Duration(float64(bytes) / b.rate * float64(time.Second))
}

// duration returns how long the pass would have taken without the burst.
func (b *budget) duration() time.Duration { return b.timeFor(b.spent) }

func (b *budget) Read(ctx context.Context, name string, off, n int64) ([]byte, error) {
	data, err := b.Store.Read(ctx, name, off, n)
	cost := int64(len(data)) + requestCost
	b.spent += cost
	if b.spent > verifyBurst {
		base.Sleep(ctx, b.timeFor(cost))
	}
	return data, err
}
