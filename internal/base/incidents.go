package base

import (
	"slices"
	"sync"
	"time"
)

const (
	maxIncidents = 200
	// incidentPause is the quiet time after which the count of an incident begins again.
	incidentPause = 10 * time.Minute
	// clockSlack is how far two readings of the time may differ without a change of the clock.
	clockSlack = time.Second
)

// An Incident is something that has gone wrong, once or in a series.
type Incident struct {
	Topic string `json:"topic,omitempty"`
	Group string `json:"group,omitempty"`
	Count int64  `json:"count"`
	At    int64  `json:"lastTimestamp"` // ms since 1970
	Error string `json:"error,omitempty"`
}

// Incidents remembers the newest incidents, one for each topic and group. The zero value is ready
// for concurrent use.
type Incidents struct {
	mu  sync.Mutex
	all []notedIncident
}

type notedIncident struct {
	Incident
	noted time.Time // for its monotonic reading
}

// seenAt returns the incident as of a time in ms. A clock that was ahead may have been corrected
// since. The incident then moves back with it, or it would look new until the clock has caught up.
func (n notedIncident) seenAt(now int64) Incident {
	if at := now - time.Since(n.noted).Milliseconds(); at < n.At-clockSlack.Milliseconds() {
		Reached("incident-dated-by-a-clock-that-was-ahead")
		n.At = at
	}
	return n.Incident
}

// Note adds an incident that has happened just now, or continues its series.
func (l *Incidents) Note(n Incident) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.IndexFunc(l.all, func(o notedIncident) bool { return o.Topic == n.Topic && o.Group == n.Group }); i >= 0 {
		if n.At-l.all[i].seenAt(n.At).At < incidentPause.Milliseconds() {
			n.Count += l.all[i].Count
		}
		l.all = slices.Delete(l.all, i, i+1)
	} else if len(l.all) == maxIncidents {
		l.all = l.all[1:]
	}
	l.all = append(l.all, notedIncident{n, time.Now()})
}

// Forget drops the incidents for which isOver is true.
func (l *Incidents) Forget(isOver func(Incident) bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(n notedIncident) bool { return isOver(n.Incident) })
}

// All returns the incidents, the oldest first. now is the time in ms by the clock that has dated them.
func (l *Incidents) All(now int64) (all []Incident) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range l.all {
		all = append(all, n.seenAt(now))
	}
	return all
}
