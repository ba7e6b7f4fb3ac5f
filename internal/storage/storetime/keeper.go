package storetime

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// Tolerance is how far clocks may differ, and store times be ahead, before that counts as wrong.
const Tolerance = time.Minute

// saveInterval bounds the running time that a crash takes from the sightings.
const saveInterval = time.Minute

// Env is what a Keeper gets from the store.
type Env struct {
	FS     vfs.FS
	Dir    string
	Now    func() int64 // ms
	Logger *slog.Logger

	LastTime func() int64 // of the log's newest record
	Range    func() (first, end message.PhysicalOffset)
	// FileTimeBy returns the latest store time with which a log file begins, and that is not after a time, or 0.
	FileTimeBy func(ms int64) int64
	// Dispatched returns the position before which Newest and HadAny know all records.
	Dispatched func() message.PhysicalOffset
	// Newest returns the position of the newest readable record of Topic, or -1.
	Newest func() message.PhysicalOffset
	// HadAny reports whether Topic has ever had a record.
	HadAny func() bool
	Read   func(message.PhysicalOffset) (message.Ext, error)
	Damage func(error)
}

// A Keeper has the bounds and sightings of one store. Its methods may be called concurrently.
type Keeper struct {
	env   Env
	known atomic.Pointer[known] // replaced under mu

	mu        base.Mutex // held while the file is written
	sightings sightings
	started   time.Time // when the running time was 0
	origin    int64     // what the clock showed at Open, less the running time then
	savedAt   time.Time
	unsaved   bool
	wasAhead  bool
	aheadTo   message.PhysicalOffset // where the log ended when the times were first not ahead any more, or 0
}

// known are the bounds of the file, and of the records of Topic up to a position.
type known struct {
	bounds Bounds
	readAt message.PhysicalOffset
}

// Open reads the file of a store, and fits it to the log. A corrupt file is reported to warn and left out.
func Open(env Env, warn func(format string, args ...any)) (*Keeper, error) {
	s, err := load(env.FS, env.Dir)
	if err != nil {
		warn("messages from the time of a wrong clock may expire late: %v", err)
	}
	k := &Keeper{env: env, sightings: s.Sightings, started: time.Now().Add(-time.Duration(s.Ran) * time.Millisecond)}
	k.origin = env.Now() - s.Ran
	k.known.Store(&known{s.Bounds, -1})
	_, end := env.Range()
	if k.isOfAnotherLog(s.Bounds.before(end)) {
		warn("%s is left out, because this commit log is missing its corrections; it may be from another broker", statefile.StoreTimes.Rel())
		end = 0
	}
	return k, k.Cut(end)
}

// isOfAnotherLog reports whether the log has no trace of a correction that would be in it. Operators
// copy config/ from one broker to another, and such bounds would make this log's messages expire early.
func (k *Keeper) isOfAnotherLog(bounds Bounds) bool {
	if first, _ := k.env.Range(); len(bounds) == 0 || bounds[len(bounds)-1].To < first || k.env.HadAny() {
		return false
	}
	m, err := k.env.Read(bounds[len(bounds)-1].To) // it may wait for the slaves, and not be in its queue yet
	return err != nil || m.Topic != Topic
}

// Lead returns how far the store times are ahead of the clock, or 0 if that is within Tolerance.
func (k *Keeper) Lead() time.Duration {
	now := time.UnixMilli(k.env.Now())
	if lead := time.UnixMilli(k.env.LastTime()).Sub(now); lead > Tolerance {
		return lead
	}
	return 0
}

// Corrected returns the bounds of all corrections. The times that they give do not fall along the log.
func (k *Keeper) Corrected() Bounds {
	if now := k.known.Load(); k.env.Newest() <= now.readAt {
		return now.bounds
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.correctedLocked()
}

func (k *Keeper) correctedLocked() Bounds {
	now, at := k.known.Load(), k.env.Newest()
	if at <= now.readAt {
		return now.bounds
	}
	var stated Bounds
	m, err := k.env.Read(at)
	if err == nil {
		stated, err = boundsIn(&m)
	}
	if err != nil {
		k.env.Damage(fmt.Errorf("the correction of store times at %d is left out: %w", at, err))
	}
	bounds := now.bounds.with(stated...).limited()
	k.unsaved = k.unsaved || !slices.Equal(bounds, now.bounds)
	k.known.Store(&known{bounds, at})
	return bounds
}

// ForExpiry returns the bounds of the corrections and of the sightings. They hold for the clock as it is now.
func (k *Keeper) ForExpiry() Bounds {
	lead := k.Lead()
	if lead == 0 {
		return k.Corrected()
	}
	// A clock was behind if it has shown less than a store time that is not ahead. This also finds
	// a clock that was behind from the store's start on, which Watch cannot.
	reached := k.env.FileTimeBy(k.env.Now()) - Tolerance.Milliseconds()
	k.mu.Lock()
	defer k.mu.Unlock()
	base.ReachedIf(base.Asserting() && slices.ContainsFunc(k.sightings, func(x sighting) bool { return x.Clock == noClock }) && k.sightForLater().Clock != noClock, "clock-ahead-then-behind")
	return k.correctedLocked().with(k.sightings.withoutClocksBefore(reached).bounds(k.sight(), lead.Milliseconds())...)
}

// sight reads the log's end before the clocks, so that no record before that end is younger.
func (k *Keeper) sight() sighting {
	_, end := k.env.Range()
	return sighting{end, k.env.Now(), time.Since(k.started).Milliseconds()}
}

// sightForLater is sight with noClock if the clock has gone back since the store was opened.
func (k *Keeper) sightForLater() sighting {
	x := k.sight()
	if x.Clock < k.origin+x.Ran-Tolerance.Milliseconds() {
		x.Clock = noClock
	}
	return x
}

// Watch makes a sighting if the store times are ahead, logs when that begins and ends, and saves
// what has changed. The store calls it before each pass of retention.
func (k *Keeper) Watch() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	dispatched := k.env.Dispatched()
	k.correctedLocked()
	lead := k.Lead()
	switch {
	case lead > 0 && !k.wasAhead:
		k.env.Logger.Warn(`store times are ahead of the clock: it is behind now, or a master's clock was ahead; `+
			`correct the clocks and, if this lasts, run "gantry admin correctStoreTimes"`,
			"ahead", lead.Round(time.Second).String(), "lastStoreTime", base.Time(k.env.LastTime()), "clock", base.Time(k.env.Now()))
	case lead == 0 && k.wasAhead:
		k.env.Logger.Info("store times follow the clock again")
	}
	var next sightings
	if k.wasAhead = lead > 0; k.wasAhead {
		next, k.aheadTo = k.sightings.with(k.sightForLater()), 0
	} else {
		// A correction that is not dispatched has no bounds yet. The sightings keep the file for MayFall.
		_, end := k.env.Range()
		if k.aheadTo = cmp.Or(k.aheadTo, end); dispatched < min(k.aheadTo, end) {
			next = k.sightings
		}
	}
	isSaveDue := lead > 0 && time.Since(k.savedAt) >= saveInterval
	k.unsaved = k.unsaved || !slices.Equal(next, k.sightings) || isSaveDue
	k.sightings = next
	if !k.unsaved {
		return nil
	}
	return k.saveLocked()
}

func (k *Keeper) saveLocked() error {
	err := save(k.env.FS, k.env.Dir, state{Bounds: k.known.Load().bounds, Sightings: k.sightings, Ran: k.sight().Ran})
	if k.unsaved = err != nil; k.unsaved {
		return fmt.Errorf("save %s: %w", statefile.StoreTimes.Rel(), err)
	}
	k.savedAt = time.Now()
	return nil
}

// Cut forgets what is known about the log from end on. Other records will take those positions, and
// would count as old. The queue of Topic must have been cut already.
func (k *Keeper) Cut(end message.PhysicalOffset) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.known.Load().bounds
	bounds, seen := old.before(end), k.sightings.before(end)
	k.known.Store(&known{bounds, -1})
	if len(bounds) == len(old) && slices.Equal(seen, k.sightings) && !k.unsaved {
		return nil
	}
	k.sightings = seen
	if k.saveLocked() == nil {
		return nil
	}
	return save(k.env.FS, k.env.Dir, state{}) // for a full disk; Watch writes the file when it can
}

// Correction returns the record at which the store times are to fall.
func (k *Keeper) Correction() *message.Message {
	return newRecord(kindCorrection, k.ForExpiry().limited(), k.env.Now())
}

// Repetition returns a record with the bounds, or nil if there are none or the log still has them.
func (k *Keeper) Repetition() *message.Message {
	bounds := k.Corrected()
	if first, _ := k.env.Range(); len(bounds) == 0 || k.env.Newest() >= first || bounds[len(bounds)-1].To >= first {
		return nil
	}
	return newRecord(kindRepetition, bounds, k.env.Now())
}
