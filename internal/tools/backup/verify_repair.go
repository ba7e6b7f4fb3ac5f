package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// This file repairs what the verifier has found.
//
// A block is created again from the broker's log, which makes all restore points whole that name it.
// A corrupt frame of a pack and a corrupt range of an extent are left out of the next restore point,
// so the writer uploads their content again. Older restore points then get the frame from a spare
// pack, and the range from the new extents. What has no source any more stays a defect until the
// last restore point that names it is pruned.

const (
	// maxOldDefects bounds the defects that are remembered of older restore points.
	maxOldDefects = 10_000
	// maxRepairDelay bounds the delay between two attempts to repair, which doubles from one interval.
	maxRepairDelay = 10 * time.Minute
)

var (
	errAwaitsUpload = errors.New("the next restore points get the content again")
	errNoSource     = errors.New("the broker no longer has the content")
)

// A part is what a restore point names of an object: a frame, or a range of an extent's directory.
type part struct {
	Frame
	position int64 // of a block
	offsets        // of an extent
}

// A defect is a part that cannot be read.
type defect struct {
	part
	cause  error
	point  int64 // the newest restore point that is known to name the part
	inHead bool
	pass   int // that has last found it

	// repair returns nil when the part can be restored again. It is nil if that cannot happen.
	repair  func() error
	delay   time.Duration
	retryAt time.Time
}

func (p *ownPoint) has(d part) bool {
	switch {
	case strings.HasPrefix(d.Object, blocksDir):
		return p.hasPiece(Piece{From: d.position, Frame: d.Frame})
	case strings.HasPrefix(d.Object, extentsDir):
		return slices.ContainsFunc(p.catalog.extents()[d.Object], func(o offsets) bool { return o.From < d.To && d.From < o.To })
	}
	return p.hasFrame(d.Frame)
}

// added tells the verifier of the master's new restore point, and reports whether that has no known defect.
func (v *verifier) added(c *Point, cat catalog) (isIntact bool) {
	head := &ownPoint{c, cat}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.head.Store(head)
	isIntact = true
	for _, d := range v.defects {
		d.inHead = d.inHead && head.has(d.part)
		if d.inHead {
			d.point, isIntact = c.Number, false
		}
	}
	return isIntact
}

// defectsOfHead returns the corrupt parts that the next restore point should do without.
func (v *verifier) defectsOfHead() (parts []part) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, d := range v.defects {
		if d.inHead && isDamage(d.cause) {
			parts = append(parts, d.part)
		}
	}
	return parts
}

// summary returns the number of objects with defects, and describes the defect of the newest restore point.
func (v *verifier) summary() (count int64, newest string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	names := make(map[string]bool)
	var last *defect
	for _, d := range v.defects {
		names[d.Object] = true
		if last == nil || d.point > last.point || d.point == last.point && d.Object < last.Object {
			last = d
		}
	}
	if last == nil {
		return 0, ""
	}
	return int64(len(names)), fmt.Sprintf("restore point %d: %v", last.point, last.cause)
}

func (v *verifier) forget(which func(*defect) bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.defects, func(_ part, d *defect) bool { return which(d) })
}

// found notes a defect and tries to repair it, unless the object has just been pruned.
func (v *verifier) found(ctx context.Context, d *defect) error {
	// Pruning deletes the manifests first, so a restore point that is still there has lost the object.
	oldest, err := v.firstFrom(ctx, 0)
	if err != nil {
		return err
	}
	v.mu.Lock()
	head := v.head.Load()
	d.pass, d.inHead = v.passes, head.has(d.part)
	if d.inHead {
		d.point = head.Number
	}
	_, isKnown := v.defects[d.part]
	counts := d.point >= oldest && (d.inHead || isKnown || len(v.defects) < maxOldDefects)
	if counts {
		v.defects[d.part] = d
	}
	v.mu.Unlock()
	if counts {
		v.tryRepair(ctx, d, isKnown)
	}
	return ctx.Err()
}

// tend forgets the defects of pruned restore points, and repeats the repairs that are due.
// It does that once in an interval.
func (v *verifier) tend(ctx context.Context) {
	if len(v.defects) == 0 || time.Since(v.tendedAt) < v.Interval() { // no other goroutine changes the map
		return
	}
	v.tendedAt = time.Now()
	oldest, err := v.firstFrom(ctx, 0)
	if err != nil {
		return
	}
	v.forget(func(d *defect) bool { return d.point < oldest })
	for _, d := range slices.Collect(maps.Values(v.defects)) {
		if d.repair != nil && !time.Now().Before(d.retryAt) {
			v.tryRepair(ctx, d, true)
		}
	}
}

// tryRepair logs what becomes of a defect. isKnown says that it has been reported.
func (v *verifier) tryRepair(ctx context.Context, d *defect, isKnown bool) {
	err := errNoSource
	if d.repair != nil {
		err = d.repair()
	}
	isFinal := errors.Is(err, errNoSource) || isDamage(err)
	switch {
	case ctx.Err() != nil:
	case err == nil:
		v.mu.Lock()
		delete(v.defects, d.part)
		v.mu.Unlock()
		// Each pass finds the range of an extent again that other extents have replaced.
		if isKnown || !strings.HasPrefix(d.Object, extentsDir) {
			v.Log.Warn("repaired an object of the backup", "backup", v.String(), "damage", d.cause)
		}
	case isFinal && (!isKnown || d.delay > 0):
		v.Log.Error("an object of the backup is corrupt and cannot be repaired; a restore that needs it names what is lost", "backup", v.String(), "err", d.cause)
	case !isKnown:
		v.Log.Error("an object of the backup cannot be read, and is not repaired yet", "backup", v.String(), "err", d.cause, "repair", err)
	}
	if isFinal {
		d.repair = nil
	}
	d.delay = min(max(2*d.delay, v.Interval()), maxRepairDelay)
	d.retryAt = time.Now().Add(d.delay)
}

func (v *verifier) repairPiece(ctx context.Context, c *Point, p Piece) error {
	if strings.HasPrefix(p.Object, blocksDir) {
		return v.repairBlock(ctx, c, p)
	}
	return v.repairFrame(ctx, p.Frame, func() ([]byte, error) { return v.salvagePiece(ctx, c, p) })
}

func (v *verifier) repairTable(ctx context.Context, c *Point, t Table) error {
	return v.repairFrame(ctx, t.Frame, func() ([]byte, error) {
		content, _, _, err := v.salvageTable(ctx, c, t)
		return content, err
	})
}

// repairFrame puts a frame into the spare of its pack. The pack itself stays, because its other frames may be intact.
func (v *verifier) repairFrame(ctx context.Context, f Frame, salvage func() ([]byte, error)) error {
	if v.head.Load().hasFrame(f) {
		return errAwaitsUpload
	}
	content, err := salvage()
	if err != nil {
		return err
	}
	frame := v.appendFrame(nil, f.Object, content)
	if int64(len(frame)) != f.Size { // another release has compressed it; a restore salvages it all the same
		return errNoSource
	}
	spare, err := v.objects.Read(ctx, f.Object+spareSuffix, 0, -1)
	if err != nil && !errors.Is(err, objects.ErrNotFound) {
		return err
	}
	spare = append(spare, make([]byte, max(f.Offset+f.Size-int64(len(spare)), 0))...)
	copy(spare[f.Offset:], frame)
	return v.replace(ctx, f.Object+spareSuffix, spare)
}

// repairBlock creates a block of c again from the broker's log.
func (v *verifier) repairBlock(ctx context.Context, c *Point, p Piece) error {
	head := v.head.Load()
	if first, _ := v.Store.Range(); int64(first) > p.From || c.Since != head.Since && !head.hasPiece(p) {
		return errNoSource // the log has expired, or has forked since
	}
	log, content := logFilesOf(v.Store.Options()), make([]byte, p.To-p.From)
	next, damage, err := log.readChecked(ctx, content, p.From, head.LogEnd, v.boundary)
	if err == nil && len(damage) > 0 && v.InGroup {
		for _, it := range damage {
			v.Store.Replication().Restore(ctx, message.PhysicalOffset(it.From))
		}
		next, damage, err = log.readChecked(ctx, content, p.From, head.LogEnd, v.boundary)
	}
	if err != nil {
		return err
	}
	v.boundary = next
	if err := v.checkRole(); err != nil {
		return err
	}
	if len(damage) > 0 { // the block's other records are worth more than none
		v.failures.Add(1)
		v.Log.Error("the backup has copied corrupt records", "backup", v.String(), "err", describeDamage(damage[0]))
	}
	return v.replace(ctx, p.Object, v.appendFrame(nil, p.Object, content))
}

// replace creates an object in place of one that has nothing which the new one lacks.
func (v *verifier) replace(ctx context.Context, name string, data []byte) error {
	if err := v.objects.Create(ctx, name, data); !errors.Is(err, objects.ErrExists) {
		return err
	}
	if err := v.objects.Delete(ctx, name); err != nil {
		return err
	}
	return v.objects.Create(ctx, name, data)
}

// awaitReplacement returns nil if the newest restore point has other extents for a gap of the extent e of c.
func (v *verifier) awaitReplacement(c *Point, e queueExtent, gap offsets) error {
	head := v.head.Load()
	if len(catalogQueue{Extents: replacements(c, e, gap, head.Point, head.catalog)}.gaps(gap.From, gap.To)) == 0 {
		return nil
	}
	hasEnded := head.catalog.Topics[e.Topic].Queues[e.ID].First > gap.From
	if (e.compacts || hasEnded) && !head.has(part{Frame: Frame{Object: e.Name}, offsets: gap}) {
		return errNoSource
	}
	return errAwaitsUpload
}
