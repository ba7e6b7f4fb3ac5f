package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// A Finding is corruption in a backup.
type Finding struct {
	Point  int64  `json:"copy"` // the first that has it
	Detail string `json:"detail"`
}

// Checked is the result of Check.
type Checked struct {
	Points   int64
	Bytes    int64 // of records and tables, uncompressed
	Findings []Finding
}

// Check reads every restore point: its manifest, and the tables and records that its predecessor does not have.
func (b *Backup) Check(ctx context.Context) (Checked, error) {
	oldest, newest, err := b.bounds(ctx)
	if err != nil {
		return Checked{}, err
	}
	var mu sync.Mutex
	var all Checked
	progress := b.meter("checking", newest-oldest+1, "restore points")
	err = base.Parallel(ctx, b.workers, int(newest-oldest+1), func(_, i int) error {
		c := pointCheck{Backup: b, number: oldest + int64(i), isNewest: oldest+int64(i) == newest}
		err := c.run(ctx)
		progress(1)
		mu.Lock()
		defer mu.Unlock()
		all.Points, all.Bytes, all.Findings = all.Points+1, all.Bytes+c.bytes, append(all.Findings, c.findings...)
		return err
	})
	if err != nil || len(all.Findings) == 0 {
		return all, err
	}
	// What has been pruned meanwhile is no corruption.
	oldest, err = b.firstFrom(ctx, 0)
	all.Findings = slices.DeleteFunc(all.Findings, func(f Finding) bool { return f.Point < oldest })
	slices.SortStableFunc(all.Findings, func(a, b Finding) int { return int(a.Point - b.Point) })
	return all, err
}

// pointCheck is the check of one restore point.
type pointCheck struct {
	*Backup
	number   int64
	isNewest bool
	bytes    int64
	findings []Finding
}

func (k *pointCheck) found(detail string) {
	if len(k.findings) < maxFindings && !slices.Contains(k.findings, Finding{k.number, detail}) {
		k.findings = append(k.findings, Finding{k.number, detail})
	}
}

// judge notes corruption, and returns any other error.
func (k *pointCheck) judge(err error) error {
	if isDamage(err) {
		k.found(err.Error())
		return nil
	}
	return err
}

func (k *pointCheck) run(ctx context.Context) error {
	c, err := k.Point(ctx, k.number)
	if errors.Is(err, objects.ErrNotFound) {
		k.found(fmt.Sprintf("%s is missing", manifestName(k.number)))
		return nil
	}
	if err != nil {
		return k.judge(err)
	}
	before, err := k.Point(ctx, k.number-1)
	switch {
	case err != nil && !isLost(err):
		return err
	case err != nil:
		before = nil
	case before.ID != c.Previous:
		k.found("it does not follow the restore point before it, which a writer has left after that number was pruned; prune again")
		before = nil
	}
	for _, t := range c.Tables {
		if old := before.table(t.Name); old != nil && old.Frame == t.Frame {
			continue
		}
		_, err := k.readPart(ctx, t.Frame, t.Length)
		if k.bytes += t.Length; k.judge(err) != nil {
			return err
		}
	}
	if err := k.archived(ctx, c, before); err != nil {
		return err
	}
	if before != nil && before.Number >= c.Since {
		return k.log(ctx, c, before, max(before.LogEnd, c.LogStart))
	}
	return k.log(ctx, c, new(Point), c.LogStart)
}

// log checks the records of a restore point from a position on, and every block and piece that before does not have.
func (k *pointCheck) log(ctx context.Context, c, before *Point, from int64) error {
	log, seen := k.logOf(ctx, c), make(map[int64]bool)
	read := log.read
	log.read = func(p Piece) ([]byte, error) {
		seen[p.From] = true
		return read(p)
	}
	damage, err := findDamage(ctx, log, c.Shape.LogFileSize, from, c.LogEnd)
	for _, detail := range damage {
		k.found(detail)
	}
	if err := k.judge(err); err != nil {
		return err
	}
	// The walk skips the padding of files, and ends at a corrupt object. A repair may have uploaded older records again.
	for p := range c.piecesNotIn(before) {
		if !seen[p.From] {
			if _, err := read(p); k.judge(err) != nil {
				return err
			}
		}
	}
	k.bytes += c.LogEnd - from
	return nil
}

// archived checks the extents that a restore point has added, and that the newest restore point lacks no message.
func (k *pointCheck) archived(ctx context.Context, c, before *Point) error {
	own, old := c.table(catalogFile), before.table(catalogFile)
	if own == nil || old != nil && old.Frame == own.Frame && !k.isNewest {
		return nil
	}
	cat, err := k.catalogOf(ctx, c)
	if err != nil {
		return k.judge(err)
	}
	if k.isNewest {
		for _, lack := range cat.lacks() {
			k.found(lack)
		}
	}
	earlier, _ := k.catalogOf(ctx, before) // without it, all extents are checked
	count := func(r archive.Record) error {
		k.bytes += int64(len(r.Bytes))
		return nil
	}
	for _, e := range cat.extentsNotIn(earlier) {
		if err := k.salvageExtent(ctx, c, e, count, func(_ offsets, damage error) error { return k.judge(damage) }); err != nil {
			return err
		}
	}
	return nil
}
