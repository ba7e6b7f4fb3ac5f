package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/store"
)

func (a *app) storeBackups() *cobra.Command {
	return group(&cobra.Command{
		Use:   "backups",
		Short: "List, check and prune the restore points of a backup",
		Long: `These commands work on the TARGET of gantry store backup, or on a broker's
backupLocation. They may run while restore points are being added.`,
		Example: "  gantry store backups list /mnt/backups/broker-a",
	}, a.backupsList(), a.backupsCheck(), a.backupsPrune())
}

// onBackup makes cmd a command whose argument is a backup.
func (a *app) onBackup(cmd *cobra.Command, use func(context.Context, *backup.Backup) error) *cobra.Command {
	return runs(cmd, func(ctx context.Context, args []string) error {
		return a.withBackup(args[0], func(b *backup.Backup) error { return use(ctx, b) })
	})
}

type seriesJSON struct {
	First copyJSON `json:"first"`
	Last  copyJSON `json:"last"`
}

func (a *app) backupsList() *cobra.Command {
	var all bool
	cmd := a.onBackup(&cobra.Command{
		Use:   "list TARGET",
		Short: "Show the moments that can be restored",
		Long: `Prints a line for each unbroken series of restore points, oldest first. Any moment
of a series can be restored. Between two series messages were not copied.`,
		Example: "  gantry store backups list s3://backups/broker-a\n  gantry store backups list --all --json /mnt/backups/broker-a",
	}, func(ctx context.Context, b *backup.Backup) error {
		if all {
			return a.listPoints(ctx, b)
		}
		list, err := b.List(ctx)
		for i, s := range list {
			if i > 0 {
				a.printBreak(s.First)
			}
			_ = a.reportLine(seriesJSON{jsonCopy(s.First), jsonCopy(s.Last)}, "%s to %s  restore points %d to %d, the last with %s of log",
				a.moment(s.First.Moment()), a.moment(s.Last.Moment()), s.First.Number, s.Last.Number, human.Size(s.Last.LogEnd-s.Last.LogStart))
		}
		return err
	})
	cmd.Flags().BoolVar(&all, "all", false, "print a line for each restore point")
	return cmd
}

// printBreak prints the line between two series. JSON has the break in the restore point after it.
func (a *app) printBreak(after *backup.Point) {
	if !a.json {
		_ = a.printf("  break: %s\n", after.Break.Cause())
	}
}

func (a *app) listPoints(ctx context.Context, b *backup.Backup) error {
	result := fmt.Errorf("%w in %s", backup.ErrEmpty, b)
	for c, err := range b.Points(ctx) {
		first := errors.Is(result, backup.ErrEmpty)
		if first {
			result = nil
		}
		switch {
		case errors.Is(err, store.ErrCorrupt):
			a.note("%v", err)
			result, err = found(), nil
		case err != nil:
		default:
			if !first && c.Since == c.Number {
				a.printBreak(c)
			}
			err = a.reportLine(jsonCopy(c), "%s  restore point %d, log from %d to %d", a.moment(c.Moment()), c.Number, c.LogStart, c.LogEnd)
		}
		if err != nil {
			return err
		}
	}
	return result
}

type backupCheckJSON struct {
	Type     string `json:"type"`
	Findings int    `json:"findings"`
	Points   int64  `json:"copies"`
	Bytes    int64  `json:"bytes"`
}

func (a *app) backupsCheck() *cobra.Command {
	return a.onBackup(&cobra.Command{
		Use:   "check TARGET",
		Short: "Read a whole backup and verify its checksums and records",
		Long: `Reads every object that a restore point needs, and checks it and the records in it.
A finding names the first restore point that has the corruption; later ones may share it.
Exits with 1 when there is a finding.`,
		Example: "  gantry store backups check s3://backups/broker-a",
	}, func(ctx context.Context, b *backup.Backup) error {
		c, err := b.Check(ctx)
		if err != nil {
			return err
		}
		for _, f := range c.Findings {
			_ = a.reportLine(f, "restore point %d: %s", f.Point, f.Detail)
		}
		verdict := "OK"
		if len(c.Findings) > 0 {
			verdict = plural(len(c.Findings), "finding")
		}
		err = a.reportLine(backupCheckJSON{"summary", len(c.Findings), c.Points, c.Bytes}, "%s: %s with %s were read.", verdict, plural(c.Points, "restore point"), human.Size(c.Bytes))
		return conclude(err, len(c.Findings) > 0)
	})
}

type pruneJSON struct {
	Type    string `json:"type"`
	DryRun  bool   `json:"dryRun"`
	Copies  int64  `json:"deletedCopies"`
	Objects int64  `json:"deletedObjects"`
	Bytes   int64  `json:"deletedBytes"`
	// In a bucket with versioning, deleted bytes are not freed.
	Freed     int64    `json:"freedBytes"`
	Versioned bool     `json:"versioned"`
	Oldest    copyJSON `json:"oldest"`
}

func (a *app) backupsPrune() *cobra.Command {
	var keep int64
	var dryRun bool
	before := &timeFlag{a: a}
	cmd := a.onBackup(&cobra.Command{
		Use:   "prune TARGET",
		Short: "Delete old restore points, and what only they need",
		Long: `Deletes the restore points that are not needed for any moment from --before on, or
all but the newest --keep. The newest one always stays. What interrupted commands
have left is deleted too. After an interruption every restore point left is whole.

A broker stops pruning when a second one has used its backup, or after it has
gone back to an older log. This command lifts that hold.`,
		Example: "  gantry store backups prune s3://backups/broker-a --before -168h\n  gantry store backups prune /mnt/backups/broker-a --keep 7 --dry-run",
	}, func(ctx context.Context, b *backup.Backup) error {
		if keep < 0 || (keep == 0) == (before.text == "") {
			return usagef("give either --before TIME, or --keep with a number from 1 on")
		}
		if keep == 0 {
			if err := base.CheckCutoff(before.ms, a.now()); err != nil {
				return usagef("--before: %v; to keep only the newest restore point, give --keep 1", err)
			}
			a.note("--before is %s", a.moment(before.ms))
		}
		newest, err := b.Newest(ctx)
		if err != nil {
			return err
		}
		isYoung := func(c *backup.Point) bool { return c.Number > newest.Number-keep+1 }
		if keep == 0 {
			if isYoung, err = b.YoungerThan(ctx, before.ms, a.now().UnixMilli()); err != nil {
				return err
			}
		}
		p, err := b.Prune(ctx, isYoung, dryRun)
		if err != nil {
			return err
		}
		if p.Holds > 0 && !dryRun {
			a.note("the backup is no longer on hold, so its broker prunes it again")
		}
		frees, freed, size := b.FreesDeleted(ctx), p.Bytes, human.Size(p.Bytes)
		if !frees {
			freed, size = 0, "but no space is freed: the bucket has versioning, and keeps their "+size+" until a lifecycle rule expires them"
		}
		verb := "Deleted"
		if dryRun {
			verb = "Would delete"
		}
		return a.reportLine(pruneJSON{"summary", dryRun, p.Points, p.Objects, p.Bytes, freed, !frees, jsonCopy(p.Oldest)},
			"%s %s: %s, %s. The oldest that stays is restore point %d of %s.", verb, plural(p.Points, "restore point"), plural(p.Objects, "object"), size, p.Oldest.Number, a.moment(p.Oldest.Moment()))
	})
	cmd.Flags().Var(before, "before", "moments before this `time` need not be restorable (ms, RFC 3339, -168h …)")
	cmd.Flags().Int64Var(&keep, "keep", 0, "keep this `number` of restore points")
	cmd.Flags().BoolVar(&dryRun, "dry-run", false, "count, and delete nothing")
	return cmd
}
