package proxy

import (
	"sync"
	"time"
)

// absenceTime is how long a broker that the name servers no longer list is expected back.
// They cannot tell a restart from a retirement.
const absenceTime = 10 * time.Minute

// A roster has the names of the brokers that are listed, or are expected back.
type roster struct {
	mu      sync.RWMutex
	missing map[string]time.Time // since when; zero while the broker is listed
}

// update takes a new list of masters by broker name.
func (r *roster) update(listed map[string]string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.missing == nil {
		r.missing = make(map[string]time.Time)
	}
	for name, since := range r.missing {
		if since.IsZero() {
			r.missing[name] = time.Now()
		} else if time.Since(since) >= absenceTime {
			delete(r.missing, name)
		}
	}
	for name := range listed {
		r.missing[name] = time.Time{}
	}
}

func (r *roster) has(name string) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	_, ok := r.missing[name]
	return ok
}

func (r *roster) hasOtherThan(name string) bool {
	r.mu.RLock()
	defer r.mu.RUnlock()
	_, ok := r.missing[name]
	return len(r.missing) > 1 || len(r.missing) == 1 && !ok
}
