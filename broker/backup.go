package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/objects/place"
	"github.com/gantrymq/gantry/internal/tools/backup"
)

// lastCopyPatience bounds how long a shutdown waits for the backup, apart from its wait for another writer.
const lastCopyPatience = 3 * time.Second

// openBackup checks the place of the continuous backup, without touching it.
func (b *Broker) openBackup() error {
	cfg := b.values.Load()
	location := settings.BackupLocation.Of(cfg)
	if location == "" {
		return nil
	}
	if location == settings.ArchiveLocation.Of(cfg) {
		return errors.New("backupLocation and archiveLocation are the same; give each a directory or a prefix of its own")
	}
	target, err := place.Open(b.opts.FS, b.opts.Network, location)
	if err != nil {
		return fmt.Errorf("backupLocation: %w", err)
	}
	b.backup = backup.NewContinuous(backup.New(target, memlimit.Find(settings.MemoryLimit.Of(cfg)).Bytes))
	return nil
}

func (b *Broker) startBackup() {
	if b.backup == nil {
		return
	}
	b.backup.Start(backup.Env{
		Store: b.store, InGroup: b.inGroup, Broker: b.config().ClusterName + "/" + b.config().BrokerName,
		Role: func() (bool, int32) {
			r := b.replica.Role()
			return r.Master, r.Epoch
		},
		Readable: b.replica.Readable, SaveTables: b.ops.Offsets().SaveOffsets, Archived: b.ops.Archive().Holdings, Log: b.log,
		Interval:   func() time.Duration { return settings.BackupInterval.Of(b.values.Load()) },
		VerifyTime: func() time.Duration { return settings.BackupVerifyTime.Of(b.values.Load()) },
		Keep:       func() time.Duration { return settings.BackupReserved.Of(b.values.Load()) },
	})
}

func (b *Broker) stopBackup(ctx context.Context) {
	if b.backup != nil && !b.backup.Stop(ctx, lastCopyPatience) {
		b.log.Warn("the backup may be missing the last messages until the next start", "age", b.backup.Status().Age.Round(time.Second))
	}
}

func (b *Broker) backupStatus() stats.BackupStatus { return stats.BackupStatus(b.backup.Status()) }
