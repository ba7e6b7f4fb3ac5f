package sim

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/remoting"
)

// jump returns an error of a clock, in either direction and of any order of magnitude up to most.
func (n *nemesis) jump(most time.Duration) time.Duration {
	return (pick(n.random, most, -most) >> n.random.IntN(8)).Round(time.Millisecond)
}

func (h *host) setClock(ahead time.Duration) {
	if h.group != nil {
		h.group.ledger.ClockSet(ahead)
	}
	h.virtual().SetClock(ahead)
}

// wrongClock makes a clock wrong by seconds until the next heal.
func (n *nemesis) wrongClock(h *host) {
	by := n.jump(20 * time.Second)
	n.impair(h, clock, func() func() {
		n.count(h, "by", by)
		h.setClock(by)
		return func() { h.setClock(h.skew) }
	})
}

// farWrongClock makes a broker's clock wrong by hours or days until the next heal.
func (n *nemesis) farWrongClock(h *host) {
	g, by := h.group, n.jump(30*24*time.Hour)
	n.impair(h, clock, func() func() {
		n.count(h, "by", by)
		right := g.ledger.ClockFarWrong(by)
		h.virtual().SetClock(by)
		return func() {
			h.setClock(h.skew)
			right(h.lastLogFile())
		}
	})
}

// setClock makes a clock wrong for good.
func (n *nemesis) setClock(h *host) {
	h.skew = n.jump(20 * time.Second)
	n.count(h, "to", h.skew)
	h.setClock(h.skew)
}

// passHour lets a little less than an hour pass, since brokers doubt a longer jump. Far timers
// must not come due before the last checks.
func (n *nemesis) passHour(*host) {
	if n.passed < farDelay/2 {
		n.passTime(55 * time.Minute)
		n.pause(2 * time.Second)
		base.ReachedIf(n.passed > logHours*time.Hour && !n.hasBegunArchive.Load(), "log-expires-before-archive-begins")
	}
}

// passTime sets all clocks forward.
func (n *nemesis) passTime(d time.Duration) {
	n.passed += d
	n.note(d, "pass")
	n.world.(VirtualWorld).PassTime(d)
}

// correctStoreTimes is the manual's fix for store times that a wrong clock has left ahead.
func (g *group) correctStoreTimes() {
	if g.ledger.ClockError() < time.Minute {
		return
	}
	g.eventually(tools, func() error {
		req := remoting.CorrectStoreTimesRequest{Now: time.Now().UnixMilli()}
		return g.operator.ask(g.operator.master(), remoting.ReqCorrectStoreTimes, &req, "", nil)
	})
	g.ledger.StoreTimesCorrected()
}

// awaitArchivedBack waits until the members serve the archived messages again that a clock has ended
// while it was ahead. If another fault keeps them from that, the last checks still ask for them.
func (n *nemesis) awaitArchivedBack(g *group) {
	// No other archived topic ends by age, and nothing brings back what is erased.
	if !g.works("long-reserve-time") || slices.Contains(g.plan.Settings, erasesAtOnce) {
		return
	}
	done := g.ledger.BringingBack(n.archiveFullUntil.Add(erasesFor))
	if done == nil {
		return
	}
	err := g.poll(30*time.Second, func() (err error) {
		for _, b := range g.brokers {
			for q := range queues {
				err = errors.Join(err, g.checkQueue(b, longTopic.name, q))
			}
		}
		return err
	})
	if err == nil {
		time.Sleep(time.Second) // for responses that are on their way
		done()
	}
}

// restoreTo restores a moment. If a wrong clock has made that unclear, the operator takes the newest
// restore point.
func (g *group) restoreTo(b *backup.Backup, o backup.RestoreOptions) (backup.Restored, error) {
	result, err := b.Restore(context.Background(), o)
	if errors.Is(err, backup.ErrNotCovered) && strings.Contains(err.Error(), "clock") && g.ledger.ClockError() > 0 {
		g.note("the operator restores the newest copy, since", err)
		g.use(model.WrongClock)
		o.Time = 0
		return b.Restore(context.Background(), o)
	}
	return result, err
}
