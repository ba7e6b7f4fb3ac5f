package base

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"
)

const (
	// RefusalRepeat is the least time between two lines about the same rejection.
	RefusalRepeat = time.Minute
	// A RefusalLog writes at most refusalBurst lines at once, and then one per refusalInterval.
	refusalBurst    = 10
	refusalInterval = time.Second
	// maxLogged bounds the bytes of a key and of each text in a line, since a peer may have chosen them.
	maxLogged = 2000
)

// A RefusalLog is the program's limiter of log lines. It reports what a server rejects, and
// failures that repeat. Anybody can cause a rejection, so the rate and the length of lines are
// bounded. Repetitions are dropped first: a client that tries in a loop must not hide the rejection
// of another. For the same reason each source of lines has a RefusalLog of its own.
//
// The zero value is ready, and may be used concurrently.
type RefusalLog struct {
	mu      sync.Mutex
	logged  map[string]time.Time // by key
	paid    time.Time            // when the lines so far will have been within the steady rate
	dropped int
}

// Note logs a rejection unless one with the same key was logged lately, or the rate is exceeded.
// The next line counts what was dropped. log may be nil.
func (r *RefusalLog) Note(log *slog.Logger, level slog.Level, key, msg string, attrs ...any) {
	dropped, ok := r.admit(Clip(key, maxLogged), time.Now())
	if !ok || log == nil {
		return
	}
	for i, attr := range attrs {
		text, _ := attr.(string)
		if err, ok := attr.(error); ok {
			text = err.Error()
		}
		if len(text) > maxLogged {
			attrs[i] = Clip(text, maxLogged)
		}
	}
	if dropped > 0 {
		attrs = append(attrs, "notLogged", dropped)
	}
	log.Log(context.Background(), level, msg, attrs...)
}

// Forget says that a series of failures has ended, so the next failure is no repetition. The rate
// stays bounded. Forget reports whether the series had a line.
func (r *RefusalLog) Forget() (wasLogged bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wasLogged = len(r.logged) > 0
	r.logged = nil
	return wasLogged
}

func (r *RefusalLog) admit(key string, now time.Time) (dropped int, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.paid.Before(now) {
		r.paid = now
	}
	if now.Sub(r.logged[key]) < RefusalRepeat || r.paid.Sub(now) > (refusalBurst-1)*refusalInterval {
		r.dropped++
		return 0, false
	}
	if r.logged == nil {
		r.logged = make(map[string]time.Time)
	}
	maps.DeleteFunc(r.logged, func(_ string, at time.Time) bool { return now.Sub(at) >= RefusalRepeat })
	r.logged[key], r.paid = now, r.paid.Add(refusalInterval)
	dropped, r.dropped = r.dropped, 0
	return dropped, true
}
