package stats

import (
	"encoding/json"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/refused"
	"github.com/gantrymq/gantry/internal/rpc/remark"
)

// AddOwnInfo adds to the result of RuntimeInfo the entries that RocketMQ's table lacks and "gantry admin doctor" needs.
func (r *Reporter) AddOwnInfo(table map[string]string) {
	table[remark.OpenPorts] = strings.Join(r.OpenPorts(), " ")
	table[remark.ReplicationStopped] = strconv.FormatBool(r.Replica.Status().Stopped)
	table[remark.Clock], table[remark.StoreTimesAhead] = decimal(r.Now()), decimal(r.Store.Stats().TimesAhead.Milliseconds())
	if u, err := r.FS.DiskUsage(r.Dir); err == nil {
		table[remark.DiskBytes] = decimal(u.Used + u.Free)
	}
	if r.Backup != nil {
		backup := r.Backup()
		table[remark.BackupAge], table[remark.BackupError] = decimal(backup.Age.Milliseconds()), backup.Error
		table[remark.BackupDamaged], table[remark.BackupDamage] = decimal(backup.Damaged), backup.Damage
		table[remark.BackupHeld] = strconv.FormatBool(backup.PruningHeld)
	}
	archive := r.Ops.ArchiveStatus()
	addIncidents(table, remark.ArchiveFailures, archive.Failures)
	addIncidents(table, remark.ArchiveHoles, archive.Holes)
	addIncidents(table, remark.LeftOut, r.Ops.Lifetime().MissingTopics())
	if archive.Dispute != "" {
		table[remark.ArchiveDispute] = archive.Dispute
	}
	addIncidents(table, remark.LostUnarchived, archive.Losses)
	addIncidents(table, remark.ArchiveErased, archive.Erased)
	addIncidents(table, remark.ExpiredUnread, r.Ops.UnreadIncidents())
	addIncidents(table, remark.UnreadOfMissing, r.Ops.UnreadOfMissingGroups())
	addIncidents(table, remark.SubscriptionSkips, r.Ops.Conflicts().Skips())
	addIncidents(table, remark.SubscriptionWaits, r.Ops.Conflicts().Waits())
	if recent := r.Malformed.Recent(); len(recent) > 0 {
		table[remark.Malformed] = malformed.Encode(recent)
	}
	if recent := r.Counters.Refused.Recent(); len(recent) > 0 {
		table[refused.Field] = refused.Encode(recent)
	}
	table[remark.DroppedGroups] = strings.Join(r.Clients.Dropped(), " ")
	if holds := r.Ops.Lifetime().Holds(); len(holds) > 0 {
		text, _ := json.Marshal(holds) // strings and integers cannot fail
		table[remark.Holds] = string(text)
	}
	if r.Certs != nil {
		for file, valid := range r.Certs.Validities() {
			table[remark.CertificateExpiry+file] = decimal(valid.Until.UnixMilli())
		}
	}
}

func addIncidents(table map[string]string, key string, all []base.Incident) {
	if len(all) > 0 {
		text, _ := json.Marshal(all) // strings and integers cannot fail
		table[key] = string(text)
	}
}
