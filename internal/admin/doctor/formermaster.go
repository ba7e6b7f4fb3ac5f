package doctor

import "github.com/gantrymq/gantry/internal/rpc/ownfield"

// FormerMaster is a master that has not heard of the consumer groups of its predecessor.
const FormerMaster Cause = "former-master"

// formerMaster is a note, because no message is at risk, and every fail-over causes it for a while.
func formerMaster(e *exam, s *server) {
	if s.ID != 0 || s.runtime[1][ownfield.AwaitsMaster] == "" {
		return
	}
	forget := e.line("cluster forget-master", s.Name)
	e.add(Finding{
		Severity: Note, Broker: s.Name,
		Summary:  textf("New groups begin early on %s, because a replica that may have been the master has not returned with its disk.", s.Name),
		Evidence: []Text{textf("If that disk is gone, seek the groups that were new at the fail-over to a time before it, and then run: %s", forget)},
		Harm:     textf("A new group that chooses the end of a queue gets all messages since the fail-over, which may have lost its offset."),
		Remedy:   textf("Start each replica on its own directory. That ends this note, but an older snapshot or a retirement does not."),
		Commands: []string{forget},
	})
}
