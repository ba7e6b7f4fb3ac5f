package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/place"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/internal/tools/outdir"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/store"
)

// copyJSON is a restore point, which the JSON keys call a copy.
type copyJSON struct {
	Copy              int64        `json:"copy"`
	Timestamp         int64        `json:"copyTimestamp"`
	MinPhysicalOffset int64        `json:"minPhysicalOffset"`
	MaxPhysicalOffset int64        `json:"maxPhysicalOffset"`
	Broker            string       `json:"broker,omitempty"`
	Break             backup.Break `json:"break,omitempty"` // between this restore point and the one before it
}

func jsonCopy(c *backup.Point) copyJSON {
	j := copyJSON{Copy: c.Number, Timestamp: c.Moment(), MinPhysicalOffset: c.LogStart, MaxPhysicalOffset: c.LogEnd, Broker: c.Broker}
	if c.Since == c.Number {
		j.Break = c.Break
	}
	return j
}

type backupJSON struct {
	Type string `json:"type"`
	copyJSON
	NewLogBytes    int64    `json:"newLogBytes"`
	WrittenObjects int64    `json:"writtenObjects"`
	WrittenBytes   int64    `json:"writtenBytes"`
	Notes          []string `json:"notes,omitempty"`
	Damage         []string `json:"damage,omitempty"`
	Lacks          []string `json:"lacks,omitempty"`
}

// archiveOptions is options, and also returns the settings archiveLocation and brokerName, or nil and "".
func (a *app) archiveOptions(o *store.Options, dir string) (archive objects.Store, brokerName string, err error) {
	src, err := a.settings()
	if err != nil {
		return nil, "", err
	}
	location, err := settings.ArchiveLocation.From(src)
	if err == nil && location != "" {
		archive, err = a.openLocation(location)
	}
	if err != nil {
		return nil, "", usagef("archiveLocation: %v", err)
	}
	if src.Has("brokerName") {
		if name, err := settings.BrokerName.From(src); err == nil { // it may be a variable that only the broker's host has
			brokerName = name
		}
	}
	return archive, brokerName, a.applySettings(src, o, dir)
}

// withBackup calls use with the backup at a location.
func (a *app) withBackup(location string, use func(*backup.Backup) error) error {
	target, err := a.openLocation(location)
	if err != nil {
		return usagef("TARGET: %v", err)
	}
	limit := memlimit.Find(0)
	defer limit.Apply()()
	b := backup.New(target, limit.Bytes)
	b.Progress = a.meter().follow
	return use(b)
}

// moment writes a time to the ms, in a form that --to takes.
func (a *app) moment(ms int64) string {
	return time.UnixMilli(ms).In(a.now().Location()).Format("2006-01-02T15:04:05.000Z07:00")
}

// reportLine is report for a line that may hold names from a backup.
func (a *app) reportLine(v any, format string, args ...any) error {
	return a.report(v, "%s\n", msgtext.Printable(fmt.Sprintf(format, args...)))
}

func (a *app) storeBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup DIR",
		Short: "Copy a store to a directory or a bucket, also while its broker runs",
		Long: `Adds a restore point to the backup at TARGET: the commit log, archived messages,
topics, groups, offsets and users as of one moment. It uploads only what is new
since the last one, and changes nothing in DIR. Give the broker's own file with
--config, which has its delay levels and says where its log and its archive are.

TARGET is a directory or s3://BUCKET/PREFIX, and serves one broker or one replica
group. It holds the passwords of the broker's users.

Exits with 1 when the restore point was added, but has corrupt records or is missing
archived messages, or messages have expired since the last one.`,
		Example: "  gantry store backup ./data --out /mnt/backups/broker-a\n  gantry store backup ./data --config broker.conf --out s3://backups/broker-a",
	}
	out := cmd.Flags().String("out", "", "the backup's `TARGET`: a directory or s3://BUCKET/PREFIX")
	unconfirmed := cmd.Flags().Bool("unconfirmed", false, "also copy what a replica group has not acknowledged")
	_ = cmd.MarkFlagDirname("out") // the flag exists
	return runs(cmd, func(ctx context.Context, args []string) error {
		if *out == "" {
			return usagef("--out is missing: name a directory or s3://BUCKET/PREFIX")
		}
		o := store.Options{ReadOnly: true, Live: true, NoDelay: true}
		archive, _, err := a.archiveOptions(&o, args[0])
		if err != nil {
			return err
		}
		if dir, ok := place.Directory(*out); ok {
			if err := outdir.CheckOutside(filepath.Clean(dir), slices.Concat(args, o.CommitLogDirs)...); err != nil {
				return usagef("--out: %v", err)
			}
		}
		return a.withBackup(*out, func(b *backup.Backup) error {
			b.Archive, b.Unconfirmed = archive, *unconfirmed
			t, err := b.Take(ctx, args[0], o)
			if err != nil {
				return failed(err)
			}
			return a.printTaken(b, t)
		})
	})
}

func (a *app) printTaken(b *backup.Backup, t backup.Taken) error {
	c := jsonCopy(t.Point)
	err := a.reportLine(backupJSON{"summary", c, t.Point.LogEnd - t.LogFrom, t.Objects, t.Bytes, t.Notes, t.Damage, t.Lacks},
		"Restore point %d of %s is in %s: %s of the log are new, and %s were written.", c.Copy, a.moment(c.Timestamp), b, human.Size(t.Point.LogEnd-t.LogFrom), human.Size(t.Bytes))
	for _, note := range slices.Concat(t.Notes, t.Lacks, t.Damage) {
		a.note("%s", note)
	}
	if len(t.Damage) > 0 {
		a.note("the restore point has the same corruption; see gantry store verify and repair")
	}
	if c.Break != "" {
		a.note("the log from %d to %d expired before it was copied, so no moment since restore point %d of %s can be restored; back up more often",
			t.Before.LogEnd, c.MinPhysicalOffset, t.Before.Number, a.moment(t.Before.Moment()))
	}
	return conclude(err, c.Break != "" || len(t.Damage) > 0 || len(t.Lacks) > 0)
}

type restoreJSON struct {
	Type          string `json:"type"`
	Out           string `json:"out"`
	Timestamp     int64  `json:"restoredToTimestamp"`
	Copy          int64  `json:"copy"` // of the tables
	CopyTimestamp int64  `json:"copyTimestamp"`
	backup.Restored
}

func (a *app) storeRestore() *cobra.Command {
	var o backup.RestoreOptions
	to := &timeFlag{a: a}
	cmd := &cobra.Command{
		Use:   "restore TARGET",
		Short: "Make a store from a backup, as of any moment that it covers",
		Long: `Makes a new store from the newest restore point at TARGET, and verifies it. With
--to it has every message that was stored by then and none that was stored later,
and the topics, groups, offsets and users of the last restore point before then.

The store gets its name when it is complete; after an interruption, run the
command again, and it continues. Its broker continues the backup at TARGET, unless
the original was stopped cleanly or has written there since; then it needs a new
backupLocation. Archived messages are written to the store's archive/, or to the
archiveLocation of --config or --set, beside what is there. Of a corrupt backup it
restores what is left, and names the holes.

Exits with 1 when the backup does not cover the moment, and when the store was
made but has holes or corrupt records, or is missing archived messages.`,
		Example: "  gantry store restore /mnt/backups/broker-a --out ./data\n  gantry store restore s3://backups/broker-a --out ./data --to \"2026-11-29 10:00:00\"",
	}
	newStoreFlag(cmd, &o.Out)
	cmd.Flags().Var(to, "to", "the moment, a `time` (ms, RFC 3339, -2h …)")
	cmd.Flags().BoolVar(&o.ShareArchive, "share-archive", false, "let all but compaction topics read the original's archive, as it is now")
	cmd.Flags().Int64Var(&o.Number, "copy", 0, "the `number` of the restore point to use")
	return runs(cmd, func(ctx context.Context, args []string) error {
		switch {
		case o.Out == "":
			return usagef("--out is missing: name a directory that does not exist or is empty")
		case to.text != "" && cmd.Flags().Changed("copy"):
			return usagef("--to and --copy exclude each other")
		case cmd.Flags().Changed("copy") && o.Number < 1:
			return usagef("--copy %d: restore points have numbers from 1", o.Number)
		case to.text != "":
			o.Time = max(to.ms, 1)
		}
		if dir, ok := place.Directory(args[0]); ok && outdir.CheckOutside(filepath.Clean(o.Out), dir) != nil {
			return usagef("--out: %s lies inside the backup", o.Out)
		}
		o.Store.ReadOnly = true // it accepts the settings of a broker
		archive, brokerName, err := a.archiveOptions(&o.Store, o.Out)
		if err != nil {
			return err
		}
		if o.ShareArchive && archive == nil {
			return usagef("--share-archive needs the original's archiveLocation, by --config or --set")
		}
		return a.withBackup(args[0], func(b *backup.Backup) error {
			b.Archive, o.BrokerName = archive, brokerName
			r, err := b.Restore(ctx, o)
			if errors.Is(err, store.ErrCorrupt) {
				err = fmt.Errorf("%w\nnothing was restored; gantry store backups check says which restore points are corrupt, and --copy restores another", err)
			}
			if errors.Is(err, backup.ErrNotCovered) {
				return &exitError{exitFound, err}
			}
			if err != nil {
				if r.CanContinue {
					a.note("the same command continues with what is in %s; remove that directory to abandon the restore", outdir.WorkDir(cmp.Or(o.Store.FS, vfs.OS()), filepath.Clean(o.Out)))
				}
				return err
			}
			return a.printRestored(o, r)
		})
	})
}

func (a *app) printRestored(o backup.RestoreOptions, r backup.Restored) error {
	var outcome, tables string
	switch {
	case len(r.Holes) > 0:
		outcome = fmt.Sprintf(" with holes, because the backup is corrupt. Its log has %s", plural(r.Messages, "message"))
	case len(r.Damage) > 0:
		outcome = ", but the store that was copied was corrupt"
	case len(r.Lacks) > 0:
		outcome = fmt.Sprintf(", but restore point %d is missing archived messages", r.Tables.Number)
	default:
		outcome = fmt.Sprintf(", and verified: %s in %s, %s", plural(r.Messages, "message"), plural(r.Queues, "queue"), human.Size(r.LogEnd-r.LogStart))
		tables = fmt.Sprintf("Its topics, groups, offsets and users are those of restore point %d of %s.\n", r.Tables.Number, a.moment(r.Tables.Moment()))
	}
	err := a.report(restoreJSON{"summary", o.Out, r.Time, r.Tables.Number, r.Tables.Moment(), r},
		"%s is restored as of %s%s.\n%s", msgtext.Printable(o.Out), a.moment(r.Time), outcome, tables)
	if slices.ContainsFunc(o.Store.CommitLogDirs, func(dir string) bool { return filepath.Clean(dir) != filepath.Join(o.Out, "commitlog") }) {
		a.note("the commit log is in %s; move it to storePathCommitLog, or remove that setting", filepath.Join(o.Out, "commitlog"))
	}
	if r.ArchiveDir != "" {
		a.note("%s has %s; a broker with another archiveLocation or brokerName needs them moved", r.ArchiveDir, plural(r.Archived, "archived message"))
	}
	for _, topic := range r.Unconfigured {
		a.note("topic %s was created and deleted between two restore points; it has its messages, but default settings and no attributes", topic)
	}
	for _, topic := range r.Shared {
		a.note("topic %s reads the original's archive, and is missing what was deleted there since", topic)
	}
	for _, detail := range slices.Concat(r.Holes, r.Lacks, r.Damage) {
		a.note("%s", detail)
	}
	if len(r.Holes) > 0 {
		a.note("gantry store backups check says which restore points are corrupt, and --copy restores another")
	}
	if len(r.Damage) > 0 {
		a.note("run gantry store repair on it before you start a broker")
	}
	return conclude(err, len(r.Damage) > 0 || len(r.Lacks) > 0 || len(r.Holes) > 0)
}
