package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// A Finding is damage in a back-up.
type Finding struct {
	Copy   int64  `json:"copy"` // the first that has it
	Detail string `json:"detail"`
}

// Checked is the result of Check.
type Checked struct {
	Copies   int64
	Bytes    int64 // of records and tables, uncompressed
	Findings []Finding
}

// Check reads every copy: its manifest, and the tables and records that its predecessor does not have.
func (b *Backup) Check(ctx context.Context) (Checked, error) {
	oldest, newest, err := b.bounds(ctx)
	if err != nil {
		return Checked{}, err
	}
	var mu sync.Mutex
	var all Checked
	progress := b.meter("checking", newest-oldest+1, "copies")
	err = base.Parallel(ctx, b.workers, int(newest-oldest+1), func(_, i int) error {
		c := copyCheck{Backup: b, number: oldest + int64(i), isNewest: oldest+int64(i) == newest}
		err := c.run(ctx)
		progress(1)
		mu.Lock()
		defer mu.Unlock()
		all.Copies, all.Bytes, all.Findings = all.Copies+1, all.Bytes+c.bytes, append(all.Findings, c.findings...)
		return err
	})
	if err != nil || len(all.Findings) == 0 {
		return all, err
	}
	// What has been pruned meanwhile is no damage.
	oldest, err = b.firstFrom(ctx, 0)
	all.Findings = slices.DeleteFunc(all.Findings, func(f Finding) bool { return f.Copy < oldest })
	slices.SortStableFunc(all.Findings, func(a, b Finding) int { return int(a.Copy - b.Copy) })
	return all, err
}

// copyCheck is the check of one copy.
type copyCheck struct {
	*Backup
	number   int64
	isNewest bool
	bytes    int64
	findings []Finding
}

func (k *copyCheck) found(detail string) {
	if len(k.findings) < maxFindings && !slices.Contains(k.findings, Finding{k.number, detail}) {
		k.findings = append(k.findings, Finding{k.number, detail})
	}
}

// judge notes damage, and returns any other error.
func (k *copyCheck) judge(err error) error {
	if errors.Is(err, base.ErrCorrupt) {
		k.found(err.Error())
		return nil
	}
	return err
}

func (k *copyCheck) run(ctx context.Context) error {
	c, err := k.Copy(ctx, k.number)
	if errors.Is(err, objects.ErrNotFound) {
		k.found(fmt.Sprintf("%s is missing", manifestName(k.number)))
		return nil
	}
	if err != nil {
		return k.judge(err)
	}
	before, err := k.Copy(ctx, k.number-1)
	switch {
	case err != nil && !errors.Is(err, objects.ErrNotFound) && !errors.Is(err, base.ErrCorrupt):
		return err
	case err != nil:
		before = nil
	case before.ID != c.Previous:
		k.found("it does not follow the copy before it, which a writer has left after that number was pruned; prune again")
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
		return k.log(ctx, c, max(before.LogEnd, c.LogStart))
	}
	return k.log(ctx, c, c.LogStart)
}

// log checks the records of a copy from a position on, and every object that holds a part of them.
func (k *copyCheck) log(ctx context.Context, c *Copy, from int64) error {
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
	// The walk skips the padding of files, and ends at a damaged object.
	for _, p := range c.pieces(from, c.LogEnd) {
		if !seen[p.From] {
			if _, err := read(p); k.judge(err) != nil {
				return err
			}
		}
	}
	k.bytes += c.LogEnd - from
	return nil
}

// archived checks the stretches that a copy has added, and that the newest copy lacks no message.
func (k *copyCheck) archived(ctx context.Context, c, before *Copy) error {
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
	earlier, _ := k.catalogOf(ctx, before) // without it, all stretches are checked
	all, checked := cat.stretches(), earlier.stretches()
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if _, ok := checked[name]; ok {
			continue
		}
		err := k.readStretch(ctx, all[name], func(r archive.Record) error {
			k.bytes += int64(len(r.Bytes))
			return nil
		})
		if k.judge(err) != nil {
			return err
		}
	}
	return nil
}
