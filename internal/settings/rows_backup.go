package settings

import "time"

// Settings of the continuous backup.
var (
	BackupLocation = ofBroker("backupLocation", text, "", atStart,
		"Gantry's own. A directory or `s3://BUCKET/PREFIX` to which the master [backs up all the time](../operate/backup.md#back-up-continuously). Empty: nowhere.")
	BackupInterval = ofBroker("backupIntervalMillis", millis(1).orDefault(), 4*time.Second, live,
		"Gantry's own. The time from one restore point of that backup to the next.")
	BackupReserved = ofBroker("backupReservedTime", hours.orDefault(), 72*time.Hour, live,
		"Gantry's own. How far back that backup can be restored. Time in which no broker was copying is not counted.")
	BackupVerifyTime = ofBroker("backupVerifyTime", duration(time.Hour, 0, 1_000_000), 24*time.Hour, live,
		"Gantry's own. Within this time the master [reads that whole backup and repairs it](../operate/backup.md#the-backup-is-corrupt); 0 is never.")
)
