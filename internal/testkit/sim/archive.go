package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// This file has what the manual tells an operator to do about the archive.

// erasesFor is how long a broker erases ended messages at once, after a write to its archive had no room.
const erasesFor = time.Minute

// nameOwner follows a copy of a directory or a snapshot. Nothing else may need it.
func (n *nemesis) nameOwner() {
	if !n.plan.has(Archive) {
		return
	}
	n.pause(10 * time.Second)
	n.note("the operator names the owner of the archive")
	n.eventually(tools, func() error { return n.operator.ask(n.operator.master(), remoting.ReqOwnArchive, nil, "", nil) })
}

// lacking returns what the archive of a topic lacks, and gives it up unless dryRun is set.
func (g *group) lacking(topic string, dryRun bool) (ranges []archivewire.Part) {
	req := remoting.ArchiveRequest{Topic: topic, DryRun: dryRun}
	g.eventually(tools, func() error {
		var l archivewire.Lacking
		err := g.operator.ask(g.operator.master(), remoting.ReqGiveUpArchive, &req, "", &l)
		if ranges = append(ranges, l.Ranges...); err == nil && !l.Complete {
			req.Continues, err = true, errors.New("the broker has not looked at every segment")
		}
		return err
	})
	return ranges
}

// giveUp gives up what the archive of a topic lacks. The ledger excuses only what the broker has
// named before, and a fault can have taken.
func (g *group) giveUp(topic string) { g.giveUpFor(model.GivenUp, topic) }

func (g *group) giveUpFor(e model.Excuse, topic string) {
	if !slices.Contains(g.givenUp, topic) {
		g.givenUp = append(g.givenUp, topic)
	}
	if ranges := g.lacking(topic, true); len(ranges) > 0 {
		g.hasGivenUp = true
		g.note("the operator gives up", topic+":", describeRanges(ranges))
		g.excuse(e, topic, ranges)
		g.lacking(topic, false)
	}
}

func (g *group) excuse(e model.Excuse, topic string, ranges []archivewire.Part) {
	for _, r := range ranges {
		g.ledger.GiveUp(e, topic, int(r.QueueID), r.From, r.To)
	}
}

// acceptLostKeys is for a group that has gone back to before a compaction.
func (g *group) acceptLostKeys() {
	if !g.hasLost || !g.works("compaction") || !g.plan.archives() {
		return
	}
	if slices.ContainsFunc(g.lacking(keyedTopic.name, true), func(r archivewire.Part) bool { return strings.Contains(r.Why, archive.ErrOvertaken.Error()) }) {
		g.ledger.ArchiveMayLack(keyedTopic.name, func(*model.Message) bool { return true })
		g.giveUpFor(model.OvertakenKeys, keyedTopic.name)
	}
}

// undoSlip ends the messages of an archived topic by mistake, and brings them back. The ledger excuses
// only the gaps that the broker names in what it had yet to archive. All other messages must be there afterwards.
func (n *nemesis) undoSlip(h *host) {
	name, master := longTopic.name, func() string { return n.master.Addr }
	if slices.Contains(n.givenUp, name) || n.isFragile || time.Since(n.archiveFullUntil) <= erasesFor {
		return
	}
	slip := pick(n.random, "purgeTopic", "deleteTopic", "reserve.time")
	n.count(h, slip)
	n.stopClients()
	n.eventually(tools, func() error { // nothing is taken from an archive that has not begun
		var table remoting.TopicConfigTable
		err := n.operator.ask(master(), remoting.ReqGetAllTopicConfig, nil, "", &table)
		if err == nil && table.Topics[name].Attributes["archive.id"] == "" {
			err = fmt.Errorf("the archive of %s has not begun", name)
		}
		return err
	})
	if archivedTo := n.archivedTo(n.master); slip != "reserve.time" {
		n.ledger.ArchiveMayLack(name, func(m *model.Message) bool { return m.At >= archivedTo })
	}
	n.eventually(tools, func() error {
		switch slip {
		case "purgeTopic":
			return n.operator.ask(master(), remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: name, Before: math.MaxInt64}, "", nil)
		case "deleteTopic":
			return n.operator.ask(master(), remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: name}, "", nil)
		}
		return n.operator.updateTopic(master(), name, queues, "-reserve.time")
	})
	if slip == "reserve.time" { // nothing is archived meanwhile, so it is noticed before the log expires
		n.eventually(tools, func() error { return n.operator.updateTopic(master(), name, queues, longTopic.attributes) })
	} else {
		n.restoreTopic(name, slip)
	}
	time.Sleep(11 * time.Second) // the master brings messages back in its next pass, and a slave's readers see that after ten seconds
	for q := range queues {
		n.eventually(model.Keeping, func() error {
			began := time.Now()
			found, err := n.operator.readQueue(master(), name, q)
			return cmp.Or(err, n.ledger.CheckQueue(name, q, found, began, n.master.logStart()))
		})
	}
	base.ReachedIf(slip == "reserve.time", "reserve-time-corrected")
	n.startClients()
}

// restoreTopic undoes a purge or a deletion, between two possible restarts.
func (n *nemesis) restoreTopic(name, slip string) {
	slippedAt := n.master
	n.pause(5 * time.Second)
	n.restartMaster()
	var restored archivewire.Restored
	err := n.operator.exchangeWithin(time.Minute, n.master.Addr, remoting.NewRequest(remoting.ReqRestoreTopic, &remoting.ArchiveRequest{Topic: name}), &restored)
	if err != nil && (slip == "deleteTopic" || !strings.Contains(err.Error(), "nothing to bring back")) {
		n.must(tools, fmt.Errorf("restoreTopic: %w", err))
	}
	n.note("the operator restores", name+":", describeRanges(restored.Back)+"; it lacks", describeRanges(restored.Gaps))
	base.ReachedIf(len(restored.Back) > 0 && n.master != slippedAt, "slip-undone-by-successor")
	n.excuse(model.NotArchived, name, restored.Gaps)
	n.restartMaster()
}

// restartMaster does so half of the time. Under controllers that is a failover.
func (n *nemesis) restartMaster() {
	if n.chance(2) {
		n.master.stop()
		n.master.start()
	}
	n.awaitHealth()
}
