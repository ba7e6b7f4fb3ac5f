package sim

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// ballast is a topic whose messages only fill log files.
const ballast = "Ballast"

// keptBytes is what stays of the log for joining members to copy and for corruption to hit.
const keptBytes = 6 * LogFileSize

// keepLog changes how much of the log stays under retention on request.
func (g *group) keepLog(bytes int64) (undo func()) {
	before := g.logKept.Swap(bytes)
	return func() { g.logKept.Store(before) }
}

// holdRetention keeps the log from where it begins now, and returns that position.
func (g *group) holdRetention() (from int64, release func()) {
	release = g.keepLog(math.MaxInt32)
	return max(g.ledger.Horizon(math.MaxInt32), int64(g.latestLogStart())), release
}

// expireAt runs retention at a broker during all faults.
func (g *group) expireAt(b *host) work {
	return func(ctx context.Context, c *client) {
		for g.rest(ctx, 8) {
			for g.expireFile(ctx, c, b) {
			}
		}
	}
}

// expireFile lets a broker delete its oldest log file, and reports whether it has.
//
// A request that was served late could delete a later file. So there is no time-out, the
// connection is made first, which ties the request to the process whose files are listed, and
// one more file stays than the horizon asks for.
func (g *group) expireFile(ctx context.Context, c *client, b *host) bool {
	if len(b.logFiles()) < 3 || b.keepsLog.Load() {
		return false
	}
	conn, err := c.rpc.Conn(ctx, b.Addr)
	files := b.logFiles()
	if err != nil || len(files) < 3 || files[2] > g.ledger.Horizon(g.logKept.Load()) {
		return false
	}
	resp, err := conn.Invoke(ctx, remoting.NewRequest(remoting.ReqDeleteExpiredCommitLog, nil))
	if err != nil || resp.Err() != nil || slices.Contains(b.logFiles(), files[0]) {
		return false
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.outcome.Expired++
	return true
}

// sendThirdOfFile sends one message of ballast.
func (g *group) sendThirdOfFile(c *client) (*model.Message, error) {
	m := &model.Message{ID: g.newID(ballast), Topic: ballast, Producer: c.name, Indirect: true}
	return m, g.send(c, c.master(), m, "", LogFileSize/3-200)
}

// sendBallast fills some log files, and returns the position of its first message.
func (g *group) sendBallast(files int) (first int64, err error) {
	for i := range 3 * files {
		m, err := g.sendThirdOfFile(g.operator)
		if err != nil {
			return first, err
		}
		if i == 0 {
			first = m.At
		}
	}
	return first, nil
}

// rollLog lets the log grow by some files, if the group takes messages. Under retention on
// request, all that came before may then expire for a while.
func (n *nemesis) rollLog(*host) {
	files := pick(n.random, 2, 3, 7)
	if _, err := n.sendBallast(files); err != nil {
		return
	}
	n.note(n.name, "rolls on by", files, "log files")
	if !n.plan.has(ByAge) && n.chance(2) {
		defer n.keepLog(0)()
		n.pause(2 * time.Second)
	}
}

// expireAll makes the running brokers delete all that their logs have now, and returns why one
// has not within a time. It sends enough for the two files that stay.
func (n *nemesis) expireAll(limit time.Duration, brokers []*host) error {
	var first int64
	n.eventually(healing, func() (err error) {
		first, err = n.sendBallast(3)
		return err
	})
	defer n.keepLog(0)()
	if n.plan.has(ByAge) {
		n.passTime((logHours + 1) * time.Hour)
	}
	return n.poll(limit, func() error {
		for _, b := range brokers {
			if start := b.logStart(); b.isUp() && start <= first {
				for _, b := range n.brokers { // a slave keeps what its master keeps, and is not told for which group
					n.liftHoldsOfLeftovers(b)
				}
				return fmt.Errorf("%s keeps its log from %d, although all before %d has expired", b.name, start, first)
			}
		}
		return nil
	})
}

// lettingExpire are the attributes of a group that has offsets and no consumer.
var lettingExpire = map[string]string{"+keep.unread": "false"}

// liftHoldsOfLeftovers does what an operator would about the groups that earlier steps have left with a backlog.
// A group that the ledger follows has to free the log by consuming.
func (n *nemesis) liftHoldsOfLeftovers(b *host) {
	for _, h := range n.holdsOf(b) {
		isOfGroup := h.Group != "" && (h.Kind == lifetime.Unread || h.Kind == lifetime.Idle)
		if !isOfGroup || n.ledger.Follows(h.Group) {
			continue
		}
		var config remoting.GroupConfig
		if n.operator.ask(b.Addr, remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: h.Group}, "", &config) == nil {
			base.ReachedIf(n.wasPutBack && b != n.brokers[0], "restore-brings-back-idle-groups")
			config.Attributes = lettingExpire
			_ = n.operator.updateGroup(b.Addr, config) // the next poll tries again
		}
	}
}

// replaceAfterRetention gives the group a master that has copied the log anew, because its
// disk is new or because retention passed its log while it was away. That log has messages of
// Faults only. The master must continue at the ends of the other queues, or their readers skip messages.
func (n *nemesis) replaceAfterRetention(slave *host) {
	if n.plan.has(ByAge) && n.passed >= farDelay/2 {
		return
	}
	n.useIdleTopic()
	n.delivering.Lock()
	defer n.delivering.Unlock()
	n.pause(3 * time.Second)
	n.checkTopics(n.workloadQueues()) // before expiry excuses what a member lacks
	staysAway := n.chance(2) && len(n.electable()) > 2
	n.count(slave)
	if staysAway {
		slave.kill()
	}
	// A reader that is behind, or a timer, may keep a file.
	if err := n.expireAll(5*time.Second, n.brokers); err != nil {
		n.note(err)
	}
	if staysAway {
		slave.start()
	} else {
		n.awaitHealth()
		n.loseDisk(slave)
	}
	if master := n.awaitHealth(); n.plan.isControlled() {
		n.elect(slave)
	} else {
		n.loseDisk(master)
	}
	n.awaitHealth()
	n.useIdleTopic()
}

func (g *group) useIdleTopic() {
	if !g.works("idle-topic") {
		return
	}
	for q := range queues {
		g.eventually(healing, func() error {
			m := g.newMessageIn(q, idle)
			m.Producer += "-operator"
			return g.send(g.operator, g.operator.master(), m, "", 0)
		})
	}
}
