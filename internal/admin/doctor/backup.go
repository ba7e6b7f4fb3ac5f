package doctor

import (
	"cmp"
	"fmt"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

const (
	// BackupBehind is a continuous backup that fails or has no recent restore point.
	BackupBehind Cause = "backup-behind"
	// BackupDamaged is a backup with objects that the broker could not repair.
	BackupDamaged Cause = "backup-damaged"
	// BackupHeld is a backup that is not pruned, because it has the restore points of two logs.
	BackupHeld Cause = "backup-held"
)

func backupCommand(verb string, config map[string]string) string {
	return "gantry store backups " + verb + " " + admin.ShellWord(cmp.Or(config["backupLocation"], "LOCATION"))
}

func backupBehind(e *exam, s *server) {
	age, failure := after(s.runtime[1].Number(ownfield.BackupAge)/1000), s.runtime[1][ownfield.BackupError]
	fails := failure != "" && s.runtime[0][ownfield.BackupError] != ""
	if !fails && age <= after(s.number("backupIntervalMillis", 0)/1000)+2*e.Patience {
		return
	}
	f := Finding{
		Severity: Warning, Broker: s.Name,
		Summary:  textf("The backup of broker %s is behind.", s.Name),
		Evidence: []Text{textf("It has not got a new restore point for %s.", span(age))},
		Harm:     textf("Newer messages cannot be restored. They do not expire either, so the log grows."),
		Remedy:   textf("Check that backupLocation is reachable, fast enough and this broker's own, and that the archive can be read. Run the command on the broker's machine; it shows what can be restored."),
		Commands: []string{backupCommand("list", s.config)},
	}
	if fails {
		f.Severity, f.Summary = Critical, textf("The backup of broker %s fails.", s.Name)
		f.Evidence = append(f.Evidence, textf("The last attempt has failed: %s", failure))
	}
	e.add(f)
}

func backupDamaged(e *exam, s *server) {
	count := s.runtime[1].Number(ownfield.BackupDamaged)
	if count == 0 {
		return
	}
	e.add(Finding{
		Severity: Warning, Broker: s.Name,
		Summary:  textf("The backup of broker %s is corrupt.", s.Name),
		Evidence: []Text{textf("Objects that are missing or corrupt, and not repaired: %s. One is in %s", fmt.Sprint(int64(count)), s.runtime[1][ownfield.BackupDamage])},
		Harm:     textf("If you restore a restore point that needs these objects, some messages are missing. The restore lists them."),
		Remedy:   textf("Find out what deletes or changes objects there, such as a lifecycle rule. The command lists the corrupt objects. Put the objects back, or prune those restore points; the finding disappears with them."),
		Commands: []string{backupCommand("check", s.config)},
	})
}

func backupHeld(e *exam, s *server) {
	if s.runtime[1][ownfield.BackupHeld] != "true" {
		return
	}
	e.add(Finding{
		Severity: Warning, Broker: s.Name,
		Summary:  textf("The backup of broker %s is not pruned.", s.Name),
		Evidence: []Text{textf("A second broker has used the location, or this one has gone back to an older log.")},
		Harm:     textf("The backup grows."),
		Remedy:   textf("Make sure that this broker is the original, and that no copy of it uses the location. The second command then deletes the old restore points, and lets the broker prune again."),
		Commands: []string{backupCommand("list", s.config), fmt.Sprintf("%s --before -%dh", backupCommand("prune", s.config), int64(s.number("backupReservedTime", 72)))},
	})
}
