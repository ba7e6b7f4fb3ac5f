package timer

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// tick is the pause between two saves and after an error. It also bounds the time
// for which a change of the system clock goes unnoticed.
const tick = time.Second

// Engine schedules and delivers the timers of one store. It touches no file until
// the timer topic has a record. All methods may be called concurrently.
type Engine struct {
	env  Env
	wake chan struct{}

	following   atomic.Bool
	roleChanged atomic.Bool // since the schedule was loaded
	toVacate    atomic.Pointer[Range]
	saved       atomic.Pointer[progress] // on stable storage; nil if there is none
	shown       struct {
		wheel             atomic.Pointer[wheel]
		next, deliveredTo atomic.Int64
	}

	// work is held during each step, across reads and puts, and guards the rest.
	work     sync.Mutex
	schedule *schedule // nil unless loaded
	savedAt  time.Time
	closed   bool
}

// New returns an engine that has read nothing but its checkpoint.
func New(env Env) (*Engine, error) {
	if env.LogFileSize == 0 {
		env.LogFileSize = existingFileSize(&env)
	}
	e := &Engine{env: env, wake: make(chan struct{}, 1)}
	e.shown.wheel.Store(newWheel(env.Precision))
	p, err := readProgress(env.FS, env.Dir)
	e.saved.Store(p)
	return e, err
}

// LogFileSize returns the size of a file of the timer log.
func (e *Engine) LogFileSize() int64 { return e.env.LogFileSize }

// Notify tells the engine that a record of the timer topic was dispatched.
func (e *Engine) Notify() { base.Signal(e.wake) }

// Follow sets whether another store delivers the timers. A follower puts nothing and
// keeps its files current by the outcomes that arrive in the log. A step that is
// under way is not waited for: the Log has to refuse its puts.
func (e *Engine) Follow(on bool) {
	if e.following.Swap(on) != on {
		e.roleChanged.Store(true)
		e.Notify()
	}
}

// Cut runs cut, which shortens the commit log to end, while the engine rests.
func (e *Engine) Cut(end message.PhysicalOffset, cut func() error) error {
	e.work.Lock()
	defer e.work.Unlock()
	defer e.Notify()
	e.unload()
	e.saved.Store(nil)
	e.shown.next.Store(0)
	e.shown.wheel.Store(newWheel(e.env.Precision))
	if err := Shorten(e.env.FS, e.env.Dir, end, e.env.Log.Bounds().QueueEnd); err != nil {
		return err
	}
	return cut()
}

// Run schedules and delivers until ctx ends.
func (e *Engine) Run(ctx context.Context) {
	alarm := time.NewTimer(tick)
	defer alarm.Stop()
	for ctx.Err() == nil {
		pause, err := e.step(ctx)
		switch {
		case err != nil && ctx.Err() == nil && !e.roleChanged.Load():
			e.env.Failed(err)
			base.Sleep(ctx, tick)
		case err == nil && pause > 0:
			alarm.Reset(pause)
			select {
			case <-ctx.Done():
			case <-e.wake:
			case <-alarm.C:
			}
		}
	}
}

// step does a portion of the work and returns the pause before the next one.
func (e *Engine) step(ctx context.Context) (pause time.Duration, err error) {
	e.work.Lock()
	defer e.work.Unlock()
	defer func() {
		if err != nil {
			e.unload()
		}
	}()
	s, err := e.loaded(ctx)
	if s == nil {
		return time.Hour, err
	}
	if r := e.toVacate.Swap(nil); r != nil {
		return 0, e.vacate(ctx, *r)
	}
	next, err := s.step(ctx)
	if err != nil {
		return 0, err
	}
	e.show()
	return time.Duration(min(max(next-e.env.Now(), 0), tick.Milliseconds())) * time.Millisecond, e.saveWhenDue()
}

func (e *Engine) show() {
	e.shown.wheel.Store(e.schedule.wheel)
	e.shown.next.Store(int64(e.schedule.next))
	e.shown.deliveredTo.Store(e.schedule.deliveredTo)
}

// Finish schedules the last records and saves, so that a Java broker goes on exactly.
// Call it after Run has returned. If ctx ends first, the files stay as a crash leaves
// them.
func (e *Engine) Finish(ctx context.Context) error {
	e.work.Lock()
	defer e.work.Unlock()
	s, err := e.caughtUp(ctx)
	if s == nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	if err := s.conclude(ctx); err != nil {
		e.unload()
		return err
	}
	return e.saveAndUnload()
}

// Close releases the files. Call it after Run has returned.
func (e *Engine) Close() {
	e.work.Lock()
	defer e.work.Unlock()
	e.unload()
	e.closed = true
}
