package replica

import (
	"fmt"
	"time"
)

// ErrTooFewSlaves rejects a message before it is stored. It is an ErrTooFewInSync, and no ErrNoSlave.
var ErrTooFewSlaves = fmt.Errorf("%w, so the message is not stored: %v", ErrTooFewInSync, ErrNoSlave)

// AdmitSend returns ErrTooFewSlaves if it is known already that too few replicas would acknowledge a
// message. Its sender repeats it after an error, so storing it would only fill the log with duplicates.
func (q *Quorum) AdmitSend() error {
	cfg := q.config()
	if cfg.Replicas <= 1 || q.maySuffice(cfg) {
		return nil
	}
	if q.lacksSlaves != nil {
		q.lacksSlaves()
	}
	return ErrTooFewSlaves
}

// maySuffice reports whether inSyncReplicas brokers may acknowledge the end of the log in time.
func (q *Quorum) maySuffice(cfg *Config) bool {
	if set := q.set; set != nil {
		// Members of the in-sync set may be reconnecting, and those of a new master may not have connected yet.
		if int(set.size.Load()) >= set.replicas(cfg) || time.Since(set.elected) < gatherWithin {
			return true
		}
	}
	end := endOf(q.log)
	q.mu.Lock()
	defer q.mu.Unlock()
	return 1+q.countLocked(func(s *slave) bool { return s.near(end) }) >= cfg.Replicas
}
