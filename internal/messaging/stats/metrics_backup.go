package stats

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gantrymq/gantry/internal/settings"
)

// BackupStatus is the state of the continuous backup; see backup.Status.
type BackupStatus struct {
	Age              time.Duration
	Failures, Breaks int64
	Error            string
	Damaged          int64
	Damage           string
	PruningHeld      bool
}

var (
	descBackupAge      = prometheus.NewDesc("gantry_backup_age_seconds", "Age of the newest whole restore point of the continuous backup; 0 on a slave, and without `backupLocation`.", nil, nil)
	descBackupInterval = prometheus.NewDesc("gantry_backup_interval_seconds", "The time from one restore point of the continuous backup to the next: `backupIntervalMillis`.", nil, nil)
	descBackupFailures = prometheus.NewDesc("gantry_backup_failures_total", "Failed attempts to add a restore point to the continuous backup, to read it or to prune it.", nil, nil)
	descBackupBreaks   = prometheus.NewDesc("gantry_backup_breaks_total", "Restore points that could not continue the one before them, because messages had expired or were lost.", nil, nil)
	descBackupDamaged  = prometheus.NewDesc("gantry_backup_damaged_objects", "Objects of the continuous backup that the master has found missing or corrupt, and could not repair.", nil, nil)
)

func (c collector) backup() {
	var st BackupStatus
	if c.Backup != nil {
		st = c.Backup()
	}
	c.plain(descBackupAge, prometheus.GaugeValue, st.Age.Seconds())
	c.plain(descBackupInterval, prometheus.GaugeValue, settings.BackupInterval.Of(c.Settings()).Seconds())
	c.plain(descBackupFailures, prometheus.CounterValue, float64(st.Failures))
	c.plain(descBackupBreaks, prometheus.CounterValue, float64(st.Breaks))
	c.plain(descBackupDamaged, prometheus.GaugeValue, float64(st.Damaged))
}
