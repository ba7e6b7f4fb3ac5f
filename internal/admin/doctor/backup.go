package doctor

import (
	"cmp"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/remark"
)

// BackupBehind is a continuous back-up that fails or has no whole copy of late.
const BackupBehind Cause = "backup-behind"

func backupBehind(e *exam) {
	for _, s := range e.described() {
		age, failure := after(s.runtime[1].Number(remark.BackupAge)/1000), s.runtime[1][remark.BackupError]
		fails := failure != "" && s.runtime[0][remark.BackupError] != ""
		if !fails && age <= after(s.number("backupIntervalMillis", 0)/1000)+2*e.Patience {
			continue
		}
		f := Finding{
			Severity: Warning, Broker: s.Name,
			Summary:  textf("The back-up of broker %s is behind.", s.Name),
			Evidence: []Text{textf("It has got no whole copy for %s.", span(age))},
			Harm:     textf("Newer messages cannot be restored. They do not expire either, so the log grows."),
			Remedy:   textf("See that backupLocation is reachable, fast enough and this broker's own, and that the archive can be read. Run the command on the broker's machine; it shows what can be restored."),
			Commands: []string{"gantry store backups list " + admin.ShellWord(cmp.Or(s.config["backupLocation"], "LOCATION"))},
		}
		if fails {
			f.Severity, f.Summary = Critical, textf("The back-up of broker %s fails.", s.Name)
			f.Evidence = append(f.Evidence, textf("The last attempt has failed: %s", failure))
		}
		e.add(f)
	}
}
