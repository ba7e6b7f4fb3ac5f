package doctor

import (
	"cmp"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/remark"
)

// ArchiveFails is an archive that a broker cannot read or write.
const ArchiveFails Cause = "archive-fails"

const (
	// archiveQuiet is longer than the time between two failures of requests that hang.
	archiveQuiet = 90 * time.Second
	// lastingFailures is the number from which failures are critical.
	lastingFailures = 3
)

func archiveFails(e *exam) {
	for _, s := range e.described() {
		for _, n := range e.incidents(s, remark.ArchiveFailures, archiveQuiet) {
			f := Finding{
				Severity: Warning, Broker: s.Name, Topic: n.Topic,
				Summary:  textf("The broker at %s cannot use its archive.", s.Addr),
				Evidence: []Text{textf("Failed attempts: %d, the last one %s ago: %s", n.Count, span(e.since(n.At)), n.Error)},
				Harm:     textf("Readers of archived messages wait. What cannot be copied stays in the log until the disk is full, and is then lost."),
				Remedy:   textf("Make archiveLocation reachable, or put back what is missing. Run the command on the broker's machine; it names the damage."),
				Commands: []string{s.archiveCommand("verify")},
			}
			if n.Topic != "" {
				f.Summary = textf("The broker at %s cannot use the archive of %s.", s.Addr, n.Topic)
				f.Commands[0] += " --topic " + admin.ShellWord(n.Topic)
			}
			if n.Count >= lastingFailures {
				f.Severity = Critical
			}
			e.add(f)
		}
	}
}

func (s *server) archiveCommand(verb string) string {
	return "gantry archive " + verb + " " + admin.ShellWord(cmp.Or(s.config["archiveLocation"], s.config["storePathRootDir"], "LOCATION"))
}
