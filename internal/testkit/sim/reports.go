package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/base"
	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// reports are the losses that the brokers of a group have logged.
type reports struct {
	unread     map[reader]int // by topic and group, with queue 0
	unarchived []unarchived
	// doubted are offsets that have left the log while the archive could not say whether it has them.
	doubted []unarchived
	// countsStarts says that a disk was replaced while some were doubted. Only the next start can count those for a group.
	countsStarts bool
	// warnedOf has those doubted offsets. The start counts nothing for a topic with an archive.
	warnedOf   []unarchived
	lostHalves int // half messages that a check has not found
	// countsSlaves says that a slave's disk was filled. Until then only a master's reports count.
	countsSlaves bool
	// foreignBackup is the last location that a master has rejected, because it has another log.
	foreignBackup string
	// forkedEarly has the directories in diverged/ whose log differs from the master's from its first file on.
	forkedEarly []string
}

// unarchived are offsets that have left the log without a copy.
type unarchived struct {
	topic      string
	queue      int
	first, end int64
}

const (
	endedInFlight = "unacknowledged message is expired or corrupt and cannot be redelivered"
	endedAtCrash  = "after a crash, a group is behind the start of its queues; the loss may have been reported before"
	endedAtStart  = "a group is behind the start of its queues; the loss may have been reported before"
	endedAtSlave  = "this slave has removed messages that a group has not read; they are lost if it becomes the master"

	leftLogInDoubt = "messages have left the log, and may not be in the archive; they are reported as lost when neither it nor a slave has them"
)

// reported sees the lines of a broker's log.
func (g *group) reported(text string, attrs attributes) {
	g.mu.Lock()
	defer g.mu.Unlock()
	number := attrs.number
	switch topic := attrs["topic"].String(); text {
	case "messages were deleted that a group has not read", endedInFlight, endedAtSlave, endedAtCrash, endedAtStart:
		if (text == endedAtSlave && !g.reports.countsSlaves) || (text == endedAtStart && !g.reports.countsStarts) {
			break
		}
		r := readerOfOriginals(reader{Topic: topic, Group: attrs["group"].String()})
		g.reports.unread[r] += max(int(number("messages")), 1)
	case "removed a file with messages that still waited for delivery":
		g.ledger.WarnedOfFile(attrs.fileStart() + LogFileSize)
	case "cannot check a transaction": // a closed connection has this text too
		if strings.Contains(attrs["err"].String(), "the half message is lost") {
			g.reports.lostHalves++
		}
	case logDiverged:
		if from, first := number("physicalOffset"), number("masterFirst"); from < first && first < from+number("bytes") {
			g.reports.forkedEarly = append(g.reports.forkedEarly, attrs["dir"].String())
		}
	case "cannot back up; trying again":
		if strings.Contains(attrs["err"].String(), "holds another commit log") {
			g.reports.foreignBackup = attrs["backup"].String()
		}
	case "topic deleted": // its offsets begin again
		g.reports.unarchived = slices.DeleteFunc(g.reports.unarchived, func(u unarchived) bool { return u.topic == topic })
	case leftLogInDoubt:
		first := number("queueOffset")
		g.reports.doubted = append(g.reports.doubted, unarchived{topic, int(number("queueID")), first, first + number("messages")})
	case "messages have left the log before they were known to be in the archive":
		first := number("queueOffset")
		u := unarchived{topic, int(number("queueID")), first, first + number("messages")}
		g.reports.unarchived = append(g.reports.unarchived, u)
		g.ledger.ReportedLost(u.topic, u.queue, u.first, u.end)
		g.tellLocked(time.Now(), fmt.Sprintf("%s reports as lost the offsets from %d to before %d of %s/%d", g.name, u.first, u.end, u.topic, u.queue))
	}
}

// acceptDoubtedLosses is for a group that gets another disk. Its broker has warned of messages that a cleaning
// may have taken, and can no longer report them as lost, so the warning counts as the report.
func (g *group) acceptDoubtedLosses() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, u := range g.reports.doubted {
		g.ledger.ReportedLost(u.topic, u.queue, u.first, u.end)
		g.reports.countsStarts = true
		base.ReachedIf(len(g.reports.unarchived) == 0, "disk-replaced-before-loss-is-reported")
	}
	g.reports.warnedOf, g.reports.doubted = append(g.reports.warnedOf, g.reports.doubted...), nil
}

// readerOfOriginals returns the reader whose retries or dead letters another one reads, or else that one.
func readerOfOriginals(r reader) reader {
	if r == retries {
		return retried
	}
	r.Topic = strings.TrimPrefix(r.Topic, message.RetryPrefix+r.Group+"_")
	return sourceOfDeadLetters(r)
}

// checkNotReported returns an error if a broker serves a message that was reported as lost.
func (g *group) checkNotReported(topic string, queue int, found []model.Found) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, u := range g.reports.unarchived {
		i := slices.IndexFunc(found, func(f model.Found) bool { return f.Offset >= u.first && f.Offset < u.end })
		if u.topic == topic && u.queue == queue && i >= 0 {
			return &model.Violation{Promise: model.Reports, Text: fmt.Sprintf("%s at offset %d was reported as lost, and is served", found[i].ID, found[i].Offset)}
		}
	}
	return nil
}

// checkForcedLossesReported returns an error if forced cleaning has taken more messages from a group
// than were counted for it.
func (g *group) checkForcedLossesReported() error {
	waiting := []reader{timers, delayed, transacted, relayedTransacted, retried, polled, polledTransacted} // their messages wait in the broker's own topics
	unread := map[reader]int{}
	for r, n := range g.ledger.TakenByForce() {
		unread[reader{Topic: r.Topic, Group: r.Group}] += n
	}
	for r, n := range g.ledger.TakenWithWarning() {
		if r.Queue = 0; slices.Contains(waiting, r) {
			unread[r] -= n
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for r, n := range unread {
		counted := g.reports.unread[r]
		if r == transacted || r == relayedTransacted || r == polledTransacted {
			counted += g.reports.lostHalves
		}
		for _, u := range g.reports.warnedOf {
			if u.topic == r.Topic {
				counted += int(u.end - u.first)
			}
		}
		if counted < n {
			return fmt.Errorf("forced cleaning has taken %d messages of %s from %s, and has reported %d", n, r.Topic, r.Group, counted)
		}
	}
	return nil
}

// admin returns the operator's tools, and the func that closes them.
func (c *cluster) admin() (*admin.Admin, func()) { return c.watchedAdmin(nil) }

// watchedAdmin is admin whose requests pass check, unless that is nil.
func (c *cluster) watchedAdmin(check func(*remoting.Command) error) (*admin.Admin, func()) {
	o := gantry.Options{NameServers: []string{c.nameServerAddrs()}, Network: c.world.Network(), Check: check}
	if c.plan.has(Users) {
		o.Credentials = root
	}
	client, err := gantry.New(o)
	c.must(findings, err)
	return admin.New(client), func() { client.Close() }
}

// harmless are the steps that are no faults.
var harmless = []string{"pause", "long-pause", "heal", "checked", "switched-by-election"}

// isHarmless reports whether the doctor must find nothing during a plan. Its clients send no invalid requests.
func (p *Plan) isHarmless() bool {
	return !slices.ContainsFunc(p.Steps, func(s Step) bool { return !slices.Contains(harmless, s.Fault) })
}

// watchForAlarms has the doctor examine a run without faults again and again, while the clients work.
// Any finding is a false alarm, except that the servers do have open ports. await ends the examinations,
// once they have lasted longer than the doctor's patience.
func (c *cluster) watchForAlarms() (await func()) {
	_, isVirtual := c.world.(VirtualWorld)
	if !isVirtual || !c.plan.isHarmless() {
		return func() {}
	}
	a, done := c.admin()
	skip := []doctor.Cause{doctor.OpenPorts}
	if !c.plan.has(ByAge) { // the run lets all of the log expire at once, so every hold is overdue
		skip = append(skip, doctor.LogHeld)
	}
	var played atomic.Bool
	var watching sync.WaitGroup
	watching.Go(func() {
		defer done()
		for began := time.Now(); !played.Load() || time.Since(began) < 3*doctor.DefaultPatience; {
			report, err := doctor.Examine(context.Background(), a, doctor.Options{Skip: skip})
			for _, f := range slices.DeleteFunc(report.Findings, c.isDeserved) {
				err = errors.Join(err, fmt.Errorf("without a fault the doctor finds %s", describeFinding(f)))
			}
			if c.fail(findings, err); err != nil {
				return
			}
			time.Sleep(doctor.DefaultWindow - report.Waited) // an examination that suspects nothing is short
		}
	})
	return func() {
		played.Store(true)
		watching.Wait()
	}
}

// isDeserved reports whether a finding tells the truth about what a workload does on purpose.
func (c *cluster) isDeserved(f doctor.Finding) bool {
	return isOfDeployment(f) || isOfPoison(f) || c.isOfOwnRetries(f) || isOfReplay(f)
}

// isOfReplay reports whether a finding is of the group that commits nothing, so that it lags and its messages expire unread.
func isOfReplay(f doctor.Finding) bool {
	return slices.Contains([]doctor.Cause{doctor.ExpiredUnread, doctor.NoCommits, doctor.LagGrows}, f.Cause) && f.Group == replaying.Group
}

// isOfOwnRetries reports whether a finding tells the truth about the consumer that fails half of its
// messages on purpose. The manual has the doctor report it from ten retries on.
func (c *cluster) isOfOwnRetries(f doctor.Finding) bool {
	var sentBack int64
	for _, g := range c.groups {
		sentBack += g.sentBack.Load()
	}
	return f.Cause == doctor.RetriesGrow && f.Group == retried.Group && sentBack >= 10
}

// checkDoctor waits until the doctor has no critical finding, but for losses that have happened.
func (c *cluster) checkDoctor() {
	a, done := c.admin()
	defer done()
	for _, g := range c.groups {
		if g.wasPutBack { // that may have reopened the transaction of a step, whose producer has gone
			crew := g.newCrew()
			defer stopCrews(crew)
			crew.start(worker, g.asProducer(answerIf(func(id string) bool {
				isOfStep := strings.HasPrefix(id, waitingPrefix)
				base.ReachedIf(isOfStep, "restore-brings-back-transaction")
				return isOfStep
			})))
		}
	}
	c.eventually(findings, func() error {
		for _, g := range c.groups {
			if err := g.giveUpLeftOut(); err != nil {
				return err
			}
		}
		report, err := doctor.Examine(context.Background(), a, doctor.Options{Window: time.Second})
		for _, f := range report.Findings {
			if f.Severity != doctor.Critical || isOfPoison(f) {
				continue
			}
			if !slices.ContainsFunc(c.groups, func(g *group) bool { return g.explains(f) }) {
				return fmt.Errorf("the doctor finds %s", describeFinding(f))
			}
			c.use(model.TrueFinding)
		}
		return err
	})
}

// explains reports whether a finding is of a loss that the group can have had.
func (g *group) explains(f doctor.Finding) bool {
	switch f.Cause {
	case doctor.ExpiredUnread:
		losses := f.Losses()
		if losses == nil {
			losses = []base.Incident{{Topic: f.Topic, Group: f.Group}}
		}
		return !slices.ContainsFunc(losses, func(n base.Incident) bool {
			if n.Topic == message.DLQPrefix+n.Group { // the ledger does not know what a group has among its dead letters
				return !g.hasCleanedByForce()
			}
			r := readerOfOriginals(reader{Topic: n.Topic, Group: n.Group})
			return !g.ledger.MayHaveEnded(r.Topic, r.Group)
		})
	case doctor.LostUnarchived:
		return g.hasCleanedByForce() || g.hasGivenUp
	case doctor.LostDelayed:
		return g.hasCleanedByForce()
	case doctor.ArchiveLacks:
		// A failover that undoes a deletion brings back no message from before the new master's log.
		return len(g.ledger.Joins()) > 0 && g.mayHaveLostDeletion(f.Topic)
	case doctor.UnansweredTransactions:
		return g.hasCleanedByForce() || g.hasGivenUpTransactions && strings.Contains(f.Summary.String(), "has abandoned")
	}
	return false
}
