package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const (
	// slavePolls is after how many intervals a slave reads again how far the backup has come.
	slavePolls = 15
	// maxPruneInterval is the longest time between two prunings.
	maxPruneInterval = 10 * time.Minute
	// maxCountedDelay bounds what the delay of a restore point adds to the age of the others, so that an outage prunes none.
	maxCountedDelay = time.Minute
	// damagePatience is how long restore points wait for another replica to have a record that is corrupt here.
	damagePatience = time.Minute
	// lackPatience is how long the backup may lack archived messages before the log says so.
	lackPatience = time.Minute
)

var (
	errRoleChanged = errors.New("the broker's role has changed")
	errDamaged     = errors.New("the record is corrupt, and is fetched from another replica")
	errUnconfirmed = errors.New("the slaves have not acknowledged the end of the log")
)

// Env is what a continuous backup gets from its broker.
type Env struct {
	Store  *store.Store
	Broker string // CLUSTER/NAME
	// InGroup says that there may be other replicas.
	InGroup bool
	// Role returns whether the broker is the master, and in which epoch.
	Role func() (master bool, epoch int32)
	// Readable reports whether all that the store has dispatched is confirmed.
	Readable func() bool
	// SaveTables writes topics, groups and offsets to their files.
	SaveTables func() error
	// Archived returns what is known of the archive, without a request.
	Archived func() []archive.Holding
	// Interval is the time from one restore point to the next. Keep is how long restore points stay; negative is for ever.
	Interval, Keep func() time.Duration
	// VerifyTime is the time within which the master reads its whole backup once; 0 is never.
	VerifyTime func() time.Duration
	Log        *slog.Logger
}

// Continuous backs a running broker up while it is the master. Its methods may be called concurrently.
type Continuous struct {
	backup   *Backup
	keepFrom atomic.Int64
	env      atomic.Pointer[Env] // nil before Start
	// coveredTo is when the moment of the last whole restore point was taken, or when the broker was last seen as a slave.
	coveredTo        atomic.Pointer[time.Time]
	failures, breaks atomic.Int64
	lastResult       atomic.Pointer[error]
	verifier         atomic.Pointer[verifier] // nil unless the broker is the master
	isHeld           atomic.Bool              // a hold has kept the last pruning from deleting restore points

	stop   context.CancelFunc
	finish chan struct{} // closed to ask for a last restore point
	done   chan struct{}
	// stopWaitEnd is when a master that stops waits no longer for another writer. It is set before finish is closed.
	stopWaitEnd time.Time
	waitsAtStop atomic.Bool
}

// NewContinuous returns a backup that keeps the whole log until it has been started.
func NewContinuous(b *Backup) *Continuous {
	c := &Continuous{backup: b, finish: make(chan struct{}), done: make(chan struct{})}
	c.keepFrom.Store(int64(lifetime.Unknown))
	return c
}

// KeepFrom returns the position from which the backup needs the log. It is lifetime.Unknown
// until a restore point has been read or written.
func (c *Continuous) KeepFrom() message.PhysicalOffset {
	return message.PhysicalOffset(c.keepFrom.Load())
}

// Holds implements lifetime.Source.
func (c *Continuous) Holds() []lifetime.Hold {
	return []lifetime.Hold{{Kind: lifetime.Backup, From: c.KeepFrom(), Why: c.Status().Error}}
}

// Status is what the metrics show of a continuous backup.
type Status struct {
	Age      time.Duration // of the newest restore point that lacks no archived message and has no known corruption; 0 unless the broker is the master
	Failures int64         // attempts to add, upload or prune
	Breaks   int64         // restore points that could not continue their predecessor
	Error    string        // of the last attempt to add a restore point; empty unless the broker is the master
	// Damaged counts the objects that the master has found missing or corrupt, and has not repaired. Corruption describes one.
	Damaged int64
	Damage  string
	// PruningHeld says that the master keeps old restore points because of a hold.
	PruningHeld bool
}

// Status returns the status, which is zero for nil.
func (c *Continuous) Status() (s Status) {
	if c == nil {
		return s
	}
	if env := c.env.Load(); env != nil {
		if master, _ := env.Role(); master {
			s.Age = time.Since(*c.coveredTo.Load())
			if err := c.lastResult.Load(); err != nil && *err != nil {
				s.Error = (*err).Error()
			}
			if v := c.verifier.Load(); v != nil {
				s.Damaged, s.Damage = v.summary()
			}
			s.PruningHeld = c.isHeld.Load()
		}
	}
	s.Failures, s.Breaks = c.failures.Load(), c.breaks.Load()
	return s
}

// Start begins to add restore points in the background. It does not wait for the backup's location.
func (c *Continuous) Start(env Env) {
	var ctx context.Context
	ctx, c.stop = context.WithCancel(context.Background())
	c.coveredTo.Store(new(time.Now()))
	c.env.Store(&env)
	l := &loop{Continuous: c, Env: env}
	go func() {
		defer close(c.done)
		l.run(ctx)
		c.stop()
		l.background.Wait()
	}()
}

// Stop lets a master write a last restore point, and ends the work. It returns after patience at the
// latest, even if a call to a file system hangs. No further restore point begins then. A master that
// waits for another writer gets up to maxStopWait more, as far as ctx has that time to spare.
func (c *Continuous) Stop(ctx context.Context, patience time.Duration) (finished bool) {
	wait := maxStopWait
	if deadline, ok := ctx.Deadline(); ok {
		wait = min(wait, time.Until(deadline)-patience)
	}
	c.stopWaitEnd = time.Now().Add(wait)
	close(c.finish)
	defer c.stop()
	return c.endsWithin(ctx, patience) || c.waitsAtStop.Load() && c.endsWithin(ctx, wait)
}

func (c *Continuous) endsWithin(ctx context.Context, d time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	select {
	case <-c.done:
		return true
	case <-ctx.Done():
		return false
	}
}

// loop is the state of the goroutine that adds restore points.
type loop struct {
	*Continuous
	Env
	master *masterState // nil unless the broker is the master
	polls  int          // intervals as a slave

	failing    bool // until a restore point succeeds
	problems   base.RefusalLog
	background sync.WaitGroup // pruning, uploading and verifying
	isPruning  atomic.Bool
}

// masterState lasts while the broker is the master of one epoch.
type masterState struct {
	writer
	addedAt, prunedAt time.Time // zero before the first restore point
	damagedAt         time.Time // since when corruption has kept restore points from being written
	isStopping        bool      // the next restore point is the last
	rival             rival
	verifier          *verifier
	stopVerifying     context.CancelFunc // nil until the verifier runs
}

func (l *loop) run(ctx context.Context) {
	for finishing := false; ; {
		next := time.NewTimer(l.Interval())
		switch master, epoch := l.Role(); {
		case master && finishing:
			l.report(ctx, l.addLastPoint(ctx, epoch))
		case master:
			l.report(ctx, l.addPoint(ctx, epoch, true))
		case !finishing:
			l.report(ctx, l.watch(ctx))
		}
		if finishing {
			return
		}
		select {
		case <-next.C:
		case <-l.finish:
			finishing = true
		}
	}
}

// watch lets a slave keep the log that the backup lacks, because it may become the master.
func (l *loop) watch(ctx context.Context) error {
	l.stepDown()
	l.coveredTo.Store(new(time.Now()))
	if l.polls++; l.polls%slavePolls != 1 {
		return nil
	}
	head, _, err := l.backup.newestReadable(ctx)
	if err == nil {
		l.keepFrom.Store(head.neededFrom())
	}
	if errors.Is(err, ErrEmpty) {
		return nil
	}
	return err
}

func (l *loop) stepDown() {
	if t := l.master; t != nil {
		t.uploader.abandon()
		if t.stopVerifying != nil {
			t.stopVerifying()
		}
	}
	l.master = nil
	l.verifier.Store(nil)
}

func (l *loop) becomeMaster(epoch int32) {
	l.stepDown()
	t := &masterState{writer: writer{Backup: l.backup, broker: l.Broker, epoch: epoch, id: randomID(), inBroker: true}}
	t.admit = l.admit
	t.verifier = newVerifier(l.backup, l.Env, func() error { return l.checkRole(epoch) }, &l.failures)
	l.verifier.Store(t.verifier)
	t.onDamage = func(ctx context.Context, at int64) error {
		if t.damagedAt.IsZero() {
			t.damagedAt = time.Now()
		}
		if !l.InGroup || time.Since(t.damagedAt) >= damagePatience {
			return nil
		}
		l.Store.Replication().Restore(ctx, message.PhysicalOffset(at))
		return fmt.Errorf("position %d of the commit log: %w", at, errDamaged)
	}
	l.master = t
}

// addPoint adds a restore point. If another writer, a corrupt record or retention was in the way, it tries once more.
func (l *loop) addPoint(ctx context.Context, epoch int32, goesOn bool) error {
	if l.master == nil || l.master.epoch != epoch {
		l.becomeMaster(epoch)
	}
	l.master.isStopping = !goesOn
	added, err := l.attempt(ctx)
	if errors.Is(err, errOvertaken) {
		l.Log.Warn("another writer has added a restore point to the backup; two brokers must not share one", "backup", l.backup.String())
	}
	if errors.Is(err, errOvertaken) || errors.Is(err, errDamaged) || errors.Is(err, errExpired) {
		added, err = l.attempt(ctx)
	}
	if errors.Is(err, errRestored) {
		l.keepFrom.Store(math.MaxInt64) // no restore point will ever be written
	}
	if err != nil {
		return err
	}
	c := added.Point
	l.keepFrom.Store(c.neededFrom())
	if c.Break != "" && c.Since == c.Number {
		l.breaks.Add(1)
		l.Log.Error("the backup has a break, and the moments in it cannot be restored", "backup", l.backup.String(),
			"from", base.Time(added.Before.Moment()), "to", base.Time(c.Moment()), "cause", c.Break.Cause())
	}
	if goesOn {
		l.uploadArchive(ctx)
		l.prune(ctx, c)
		l.startVerifying(ctx)
	}
	return nil
}

// Cause explains a break.
func (b Break) Cause() string {
	switch b {
	case Gap:
		return "messages expired before they were copied"
	case Fork:
		return "the broker had lost the last messages that were copied before"
	}
	return "a restored broker took over"
}

func (l *loop) attempt(ctx context.Context) (Added, error) {
	t, log := l.master, l.Store.Replication()
	if err := cmp.Or(t.loadHead(ctx), ctx.Err()); err != nil {
		return Added{}, err
	}
	if t.ownHead == "" && t.head != nil { // a restart does not make an old backup look young
		age := time.Duration(l.Store.Options().Now()-t.head.Moment()) * time.Millisecond
		if at := time.Now().Add(-age); at.Before(*l.coveredTo.Load()) {
			l.coveredTo.Store(&at)
		}
	}
	t.avoid(t.verifier.defectsOfHead())
	// If the tables cannot be saved, as on a full disk, their older files are still valid.
	_ = l.SaveTables()
	var at time.Time
	var snapshot archiveSnapshot
	m, err := t.newDraft(ctx, l.Store, func() (int64, int64, error) {
		at = time.Now()
		snapshot = t.uploader.snapshot(l.Store, l.Archived)
		end := log.Readable()
		last, err := lastBefore(ctx, l.Store, end)
		return int64(end), last, err
	})
	if err != nil {
		return Added{}, err
	}
	// What is in the older half of the log's full files is uploaded before retention has to wait for it.
	files := (m.LogEnd - m.LogStart) / m.Shape.LogFileSize
	failures, err := t.uploader.updateCatalog(m, snapshot, m.LogStart+(files+1)/2*m.Shape.LogFileSize)
	if len(failures) > 0 {
		l.failures.Add(int64(len(failures)))
		l.Log.Error("cannot back up archived messages; trying again", "backup", l.backup.String(), "queues", len(failures), "err", failures[0])
	}
	if err != nil {
		return Added{}, err
	}
	if t.head != nil && t.head.ID == t.ownHead {
		m.Ran = min(at.Sub(t.addedAt), l.Interval()+maxCountedDelay).Milliseconds()
	}
	if err := l.awaitConfirmed(ctx, message.PhysicalOffset(m.LogEnd)); err != nil {
		return Added{}, err
	}
	m.Final = t.isStopping
	added, err := t.add(ctx, m, func() error { return l.checkRole(t.epoch) })
	if err != nil {
		return Added{}, err
	}
	for _, damage := range added.Damage {
		l.Log.Error("the backup has copied corrupt records", "backup", l.backup.String(), "err", damage)
	}
	if m.ClockSince == m.Number {
		l.Log.Warn("the clock has gone back; a moment that it shows twice is restored by the number of its restore point", "backup", l.backup.String(), "copy", m.Number, "clock", base.Time(m.Moment()))
	}
	if t.addedAt.IsZero() {
		l.Log.Info("backing up continuously", "backup", l.backup.String(), "copy", m.Number, "bytes", added.Bytes)
	}
	t.addedAt, t.damagedAt, t.rival = at, time.Time{}, rival{}
	if isIntact := t.verifier.added(added.Point, t.uploader.catalog); isIntact && len(added.Lacks) == 0 {
		l.coveredTo.Store(&at)
	} else if len(added.Lacks) > 0 && at.Sub(*l.coveredTo.Load()) >= lackPatience {
		l.problems.Note(l.Log, slog.LevelWarn, "lacks", "the backup does not have all archived messages yet", "backup", l.backup.String(), "queues", len(added.Lacks), "first", added.Lacks[0])
	}
	return added, nil
}

// uploadArchive begins to upload the archived messages that are due, in the background.
func (l *loop) uploadArchive(ctx context.Context) {
	if work := l.master.uploader.begin(ctx, l.backup); work != nil {
		l.background.Go(work)
	}
}

// startVerifying begins to verify the backup in the background, unless that is under way.
func (l *loop) startVerifying(ctx context.Context) {
	if t := l.master; t.stopVerifying == nil {
		ctx, t.stopVerifying = context.WithCancel(ctx)
		l.background.Go(func() { t.verifier.run(ctx) })
	}
}

// checkRole fails if the broker is no longer the master of an epoch. Its log may be truncated then.
func (l *loop) checkRole(epoch int32) error {
	if master, current := l.Role(); !master || current != epoch {
		return errRoleChanged
	}
	return nil
}

// awaitConfirmed waits until the log up to end is on stable storage, and consumers may read it.
func (l *loop) awaitConfirmed(ctx context.Context, end message.PhysicalOffset) error {
	if log := l.Store.Replication(); log.Flushed() < end {
		if err := log.Flush(ctx); err != nil {
			return fmt.Errorf("flush the commit log: %w", err)
		}
	}
	began := time.Now()
	for pause := time.Millisecond; l.Store.Stats().DispatchedTo < end || !l.Readable(); pause = min(2*pause, confirmPoll) {
		if err := l.checkRole(l.master.epoch); err != nil {
			return err
		}
		if time.Since(began) > max(l.Interval(), time.Second) {
			return errUnconfirmed
		}
		if !base.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
	return nil
}

// prune begins to delete old restore points in the background, if that is due.
func (l *loop) prune(ctx context.Context, newest *Point) {
	keep, t := l.Keep(), l.master
	interval := min(keep/10, maxPruneInterval)
	if l.isHeld.Load() { // the status should soon show that the hold was lifted
		interval = min(interval, slavePolls*l.Interval())
	}
	if keep < 0 {
		l.isHeld.Store(false)
	}
	if keep < 0 || !t.prunedAt.IsZero() && time.Since(t.prunedAt) < interval || l.isPruning.Swap(true) {
		return
	}
	t.prunedAt = time.Now()
	l.background.Go(func() {
		defer l.isPruning.Store(false)
		// Restore points that are younger than this call stay, so that the writer finds the predecessor of its next one.
		isYoung := func(c *Point) bool { return c.Number > newest.Number || c.Ran > newest.Ran-keep.Milliseconds() }
		isHeld, err := l.backup.pruneUnlessHeld(ctx, isYoung)
		l.isHeld.Store(isHeld)
		if err != nil && ctx.Err() == nil {
			l.failures.Add(1)
			l.Log.Error("cannot prune the backup", "backup", l.backup.String(), "err", err)
		}
	})
}

func (l *loop) report(ctx context.Context, err error) {
	if errors.Is(err, errNotStalled) {
		return
	}
	l.lastResult.Store(&err)
	switch {
	case ctx.Err() != nil || errors.Is(err, errRoleChanged):
	case err != nil:
		l.failures.Add(1)
		l.problems.Note(l.Log, slog.LevelError, "fails", "cannot back up; trying again", "backup", l.backup.String(), "err", err)
		l.failing = true
	case l.failing && l.master != nil:
		l.failing = false
		l.problems.Forget()
		l.Log.Info("the backup has caught up", "backup", l.backup.String())
	}
}
