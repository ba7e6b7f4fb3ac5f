package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/objects"
)

// A copy or a snapshot of a broker's directory has the broker's name, settings and log. Without a
// controller's epochs, the backup cannot tell it from the original after a restart. So:
//
//   - A broker adds no restore point while another one is adding them.
//   - A broker that forks, or that meets another one, puts a hold on the backup. No broker prunes
//     a backup with a hold, so the original's restore points stay, whichever of the two it is.
//   - A broker that knows that it is the copy needs no hold, and never takes the backup over.

const (
	// The backup must have had no new restore point for stalledToContinue intervals before a master
	// continues what another broker has written, and for stalledToFork before it forks.
	stalledToContinue = 2
	stalledToFork     = 3
	// minStalledInterval stands in for a shorter interval, with which a slow writer would look stalled.
	minStalledInterval = time.Second
	// rivalPoints is how many new restore points show that another broker runs. A single one may
	// be the late request of a process that was killed.
	rivalPoints = 2
	// maxStopWait is the longest stall for which a broker waits when it stops. It exceeds the
	// default interval. Beyond it, the broker's last messages count for more than the doubt.
	maxStopWait = 5 * time.Second
)

// errNotStalled is no failure: the newest restore point may be of this broker's last run.
var errNotStalled = errors.New("waiting to see whether another broker writes to the backup")

// A rival is what a master has seen of other writers since its own last restore point.
type rival struct {
	head     string    // the id of the newest restore point
	seenAt   time.Time // when it was first read
	points   int       // how often it has changed
	isJudged bool      // the master has found that it is the copy, or has put a hold
	isCopy   bool
}

// admit returns nil if the master may add to a backup whose newest restore point is another
// writer's. ancestor is nil unless the master would fork.
func (l *loop) admit(ctx context.Context, log logFiles, ancestor *Point) error {
	t := l.master
	head, r := t.head, &t.rival
	if head.Epoch > 0 && t.epoch > head.Epoch {
		return nil
	}
	if head.ID != r.head {
		if r.head != "" {
			base.Reached("backup-has-a-second-writer")
			r.points++
		}
		r.head, r.seenAt = head.ID, time.Now()
	}
	if r.points >= rivalPoints && !r.isJudged {
		if err := l.judgeRival(ctx, log, ancestor); err != nil {
			return err
		}
	}
	interval := l.stallInterval()
	stalled := int(time.Since(r.seenAt).Round(interval) / interval)
	needsNoWait := head.Writer == "" || head.Final || t.isStopping && r.points == 0 && l.stopWait() <= 0
	switch {
	case r.isCopy && !l.InGroup:
		return fmt.Errorf("another broker writes to %s, and this one's directory is a copy of that one's; give this broker a backupLocation of its own, or none, and restart it", t)
	case ancestor == nil && (needsNoWait || stalled >= stalledToContinue):
		return nil
	case ancestor != nil && stalled >= stalledToFork:
		return l.hold(ctx, head)
	case ancestor != nil:
		return t.errLacksMessages(ancestor)
	case r.isJudged:
		return fmt.Errorf("another broker writes to %s; %s", t, rivalRemedy)
	}
	return errNotStalled
}

func (l *loop) stallInterval() time.Duration { return max(l.Interval(), minStalledInterval) }

// stopWait returns how much longer a master that stops has to see the backup stalled.
func (l *loop) stopWait() time.Duration {
	stall := min(stalledToContinue*l.stallInterval(), maxStopWait)
	return min(stall-time.Since(l.master.rival.seenAt), time.Until(l.stopWaitEnd))
}

// addLastPoint adds the restore point of a master that stops. A broker that was killed and a copy
// beside its original both find another writer's restore point. If the copy wrote at once, the
// original would have to fork. So the master first waits for the backup to stall.
func (l *loop) addLastPoint(ctx context.Context, epoch int32) error {
	err := l.addPoint(ctx, epoch, false)
	if errors.Is(err, errNotStalled) && l.master.rival.points == 0 {
		base.Reached("stop-waits-for-another-writer")
		l.waitsAtStop.Store(true)
		if !base.Sleep(ctx, l.stopWait()) {
			return ctx.Err()
		}
		err = l.addPoint(ctx, epoch, false)
	}
	if errors.Is(err, errNotStalled) {
		l.Log.Warn("another writer has just added a restore point to the backup, so this broker adds no last one; the backup may be missing its last messages until the next start", "backup", l.backup.String())
	}
	return err
}

const rivalRemedy = "if one of the two runs on a copy of the other's directory, stop the copy or give it another backupLocation, and the original continues by itself"

func (w *writer) errLacksMessages(ancestor *Point) error {
	return fmt.Errorf("%s has messages after position %d that this store is missing: another broker writes there, or this one is behind or has lost them; %s; otherwise name a new place",
		w, ancestor.LogEnd, rivalRemedy)
}

// judgeRival decides whether this broker is a copy of the one that writes, and otherwise puts a hold.
// It is the copy if its log has a record that the other one has stored since its start.
func (l *loop) judgeRival(ctx context.Context, log logFiles, ancestor *Point) error {
	t := l.master
	head, shared := t.head, ancestor
	if shared == nil {
		shared = head
	}
	if head.Writer != "" && shared.Writer == head.Writer {
		number, err := t.search(ctx, 1, shared.Number, func(c *Point) bool { return c.Writer == head.Writer })
		if err != nil {
			return err
		}
		first, err := t.pointFrom(ctx, number)
		if err != nil {
			return err
		}
		has, err := log.has(shared.Last)
		if err != nil {
			return err
		}
		t.rival.isCopy = has && shared.LogEnd > first.LogEnd
	}
	if !t.rival.isCopy {
		if err := l.hold(ctx, head); err != nil {
			return err
		}
	}
	t.rival.isJudged = true
	return nil
}

// hold keeps all brokers from pruning the backup, until an operator prunes it. It returns when they can list the hold.
func (l *loop) hold(ctx context.Context, head *Point) error {
	name := holdsDir + formatNumber(head.Number)
	if err := l.backup.objects.Create(ctx, name, []byte(holdText)); err != nil {
		return err
	}
	if err := objects.AwaitListed(ctx, l.backup.objects, name); err != nil {
		return err
	}
	l.Log.Warn("the backup has restore points of another broker or of a log that this one has lost, so no broker prunes it; gantry store backups prune lifts that hold",
		"backup", l.backup.String(), "copy", head.Number)
	return nil
}
