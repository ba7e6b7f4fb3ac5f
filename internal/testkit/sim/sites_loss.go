package sim

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/admin/sites"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A disaster is the loss of the home, the promotion of the standby, and the return of the old site.
type disaster struct {
	*nemesis
	isAlive        bool   // the old site is only cut off
	site           string // that is promoted
	servers        []*host
	former         *host // the master of the old site
	lostAt         time.Time
	confirmers     []*host // its in-sync set
	reconnect      func()  // the old site to the other servers
	readmitClients func()
	lost           []*model.Message // acknowledged, and lacked by the elected member
}

// noticeTime is how long a master needs to notice that it does not reach the controllers.
const noticeTime = 5500 * time.Millisecond

func loseSite(isAlive bool) func(*nemesis, *host) {
	return func(n *nemesis, _ *host) {
		if !n.survives(n.home) { // no promotion could follow
			n.home = ""
			n.eventually(tools, func() error { return n.move(sites.Switch, east) })
			n.awaitHealth()
			n.settleAt(east)
		}
		n.awaitCalm()
		n.count(nil, n.home)
		d := &disaster{nemesis: n, isAlive: isAlive, site: otherSite(n.home), servers: hostsAt(n.home, n.hosts()), confirmers: n.electable()}
		if n.move(sites.Promote, d.site) == nil {
			n.must(standing, errors.New("a standby is promoted beside a healthy home"))
		}
		for _, h := range d.confirmers { // a run's log lasts for seconds, which is less than a site needs to notice its loss
			h.keepsLog.Store(true)
		}
		d.awaitCopiedOffsets()
		d.leaveStandbyBehind()
		d.begin()
		d.promoteStandby()
		d.goOnAlone()
		d.bringBack()
	}
}

// awaitCopiedOffsets makes copiedAt true of the consumer offsets too. A member copies them after the change that shows
// its health, and before any later change.
func (d *disaster) awaitCopiedOffsets() {
	copiedAt := d.copiedAt
	d.awaitHealth()
	d.copiedAt = copiedAt
}

// leaveStandbyBehind mostly stops the copying some time before the disaster, at one member after the other.
func (d *disaster) leaveStandbyBehind() {
	if d.chance(4) {
		return
	}
	for _, h := range shuffled(hostsAt(d.site, d.brokers)) {
		d.note(h.name, "no longer reaches the home's brokers")
		d.impair(h, link, func() func() { return h.machine.Sever(ipsOf(d.confirmers), BothWays) })
		d.sendProbes()
		d.pause(pick(d.random, 100*time.Millisecond, 2*time.Second))
	}
	for range d.random.IntN(3) {
		pick(d.random, d.failOverAtHome, func() { d.rollLog(nil) }, func() { d.remakeTopic(nil) }, func() { d.pause(15 * time.Second) })()
	}
}

// begin takes the home away. The workloads are the clients of a site that is alive for some seconds more.
func (d *disaster) begin() {
	d.former, d.lostAt = d.master, time.Now()
	d.note("site", d.home, "is lost; alive:", d.isAlive)
	d.reconnect = sever(d.servers, ipsOf(d.machinesAt(d.site, thirdPlace)), BothWays)
	for _, h := range d.servers {
		h.isLost = true
		switch {
		case d.isAlive:
		case d.plan.syncs():
			d.pullPlug(h)
		default:
			h.kill()
		}
	}
	d.endOutages()
	d.allowUncleanElections(true)
	d.pause(6 * time.Second)
	d.stopClients()
	d.allowUncleanElections(false)
	d.shutOutClients()
}

func (d *disaster) shutOutClients() {
	d.readmitClients = sever(d.servers, append(ipsOf(d.proxies), ""), pick(d.random, BothWays, WithResets))
}

// promoteStandby repeats the command until it succeeds, and accepts the loss of what the elected member lacked.
func (d *disaster) promoteStandby() {
	candidates, copied := d.electableAt(d.site), map[*host]records{}
	for _, h := range candidates {
		copied[h] = h.recordsBelow("commitlog")
	}
	d.home, d.firstMaster = "", nil
	isInterrupted := d.chance(2)
	if isInterrupted {
		left := slices.DeleteFunc(d.hosts(), func(h *host) bool { return h.isLost })
		// The lost site is the first fault, so only one more server may fail.
		strike := sync.OnceFunc(d.strike(pick(d.random, candidates, candidates, left)...))
		d.interruptMove(sites.Promote, d.site, strike, strike, strike)
		d.endOutages()
	}
	d.eventually(tools, func() error { return cmp.Or(d.move(sites.Promote, d.site), d.hasMaster()) })
	if d.isAlive {
		time.Sleep(time.Until(d.lostAt.Add(noticeTime)))
	}
	for _, h := range d.confirmers {
		h.keepsLog.Store(false)
	}
	if d.isAlive { // it has clients of its own
		d.readmitClients()
		c := d.newClient(root, nil)
		_ = d.send(c, d.former.Addr, d.newFaultsMessage(0, c.name), "", 0) // the ledger gets the result
		for range d.former.logFiles() {
			_ = c.ask(d.former.Addr, remoting.ReqDeleteExpiredCommitLog, nil, "", nil) // checkSetAside notices a deletion
		}
		c.close()
		d.shutOutClients()
	}
	d.settleAt(d.site)
	elected := cmp.Or(d.firstMaster, d.master)
	for _, h := range candidates {
		if !isInterrupted && copied[h].last() > copied[elected].last() {
			d.must(standing, fmt.Errorf("%s is promoted, although %s has a longer log", elected.name, h.name))
		}
	}
	maps.Copy(copied[elected], d.master.recordsBelow("commitlog")) // after a crash it fetches what its slave has more
	d.acceptLacked(copied[elected])
	d.note(elected.name, "has lacked", len(d.lost), "acknowledged messages")
	d.givenUp, d.undone = nil, append(d.undone, d.givenUp...)
	d.isFragile = true
	d.resumeClients()
}

// acceptLacked excuses the messages whose records the old master has, and the elected member had not copied.
// A message has more records if it is a timer, a transaction or a retry. Those must be written again.
func (d *disaster) acceptLacked(copied records) {
	hasAny, lacksAny, lacked := map[string]bool{}, map[string]bool{}, map[record]bool{}
	first := copied.last()
	for r := range copied {
		hasAny[r.id], first = true, min(first, r.at)
	}
	for r, data := range d.former.recordsBelow("commitlog") {
		if r.at >= first && !bytes.Equal(copied[r], data) { // the last one may have come in part
			lacksAny[r.id], lacked[r] = true, true
		}
	}
	d.acceptLossOf(model.Promotion, d.copiedAt, func(m *model.Message) bool {
		isLacked := lacked[record{m.ID, m.At}] || lacksAny[m.ID] && !hasAny[m.ID]
		if isLacked && m.Acknowledged {
			d.lost = append(d.lost, m)
		}
		return isLacked || !m.Acknowledged
	}, func(m *model.Message) bool { return d.isSentBack(m) && lacksAny[m.ID] })
}

// goOnAlone checks the promoted site before the old one could help it. Its log may then leave that of the old site behind.
func (d *disaster) goOnAlone() {
	d.eventually(healing, d.takesSends)
	d.eventually(beginning, d.checkLostGroup)
	d.pause(4 * time.Second)
	if d.chance(2) {
		now := time.Now()
		d.isAwaitingDelivery.Store(true)
		d.eventually(model.Delivery, func() error { return cmp.Or(d.giveUpLeftOut(), d.ledger.CheckDeliveredBefore(now)) })
		d.isAwaitingDelivery.Store(false)
		d.checkTopicsAt(d.electable(), d.workloadQueues())
	}
	switch lot := d.random.IntN(4); {
	case lot == 0 && (!d.plan.has(ByAge) || d.passed < farDelay/2):
		if err := d.expireAll(5*time.Second, d.electable()); err != nil { // a reader that is behind may keep a file
			d.note(err)
		}
	case lot == 1:
		d.eventually(healing, d.takesSends)
		d.elect(d.peersOf(d.master)[0])
	}
}

// checkLostGroup starts the consumer of a group whose first offset only the old site has. It chooses the end of a
// queue, and must not skip what the new master has stored.
func (d *disaster) checkLostGroup() error {
	p, err := d.sendProbe(0)
	if err != nil {
		return err
	}
	c := d.newClientAt(d.master.virtual().Network(), root, nil) // the checks of health need the true end
	defer c.close()
	var start remoting.OffsetResponse
	err = c.ask(d.master.Addr, remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: "Lost", Topic: faultsTopic, SetZeroIfNotFound: true}, "", &start)
	if call.Code(err) == remoting.CodeQueryNotFound {
		err = c.ask(d.master.Addr, remoting.ReqGetMaxOffset, &remoting.QueueRequest{Topic: faultsTopic}, "", &start)
	}
	if err == nil && start.Offset > p.message.Offset {
		return fmt.Errorf("a group whose first offset the promotion has lost begins at %d, and skips %v", start.Offset, p.message)
	}
	return err
}

// sendAcrossTheLink is a client of the new home that still has the old route. What is confirmed to it must stay.
func (d *disaster) sendAcrossTheLink() {
	c := d.newClientAt(d.master.virtual().Network(), root, nil)
	defer c.close()
	_ = d.send(c, d.former.Addr, d.newFaultsMessage(0, c.name), "", 0) // the ledger gets the result
}

// bringBack returns the old site. The workloads were its own clients, whose sends its master confirms until it
// reaches a controller. So they come last.
func (d *disaster) bringBack() {
	d.note("site", otherSite(d.site), "returns")
	d.reconnect()
	if d.isAlive {
		d.sendAcrossTheLink()
		d.must(standing, d.poll(2*failOverTime, func() error {
			if d.former.isMaster {
				return fmt.Errorf("%s reaches the controllers again, and stays a master", d.former.name)
			}
			return nil
		}))
	}
	d.readmitClients()
	if !d.isAlive {
		d.startInAnyOrder(d.servers)
	}
	for _, h := range d.servers {
		h.isLost = false
	}
	if d.chance(3) {
		d.strike(d.brokers...)()
	}
	d.recover()
	d.must(standing, d.checkSetAside(d.former))
}

// checkSetAside returns an error unless a member of the old site has each lost message in diverged/.
func (d *disaster) checkSetAside(h *host) error {
	kept := map[string]bool{}
	for r := range h.recordsBelow("diverged") {
		kept[r.id] = true
	}
	for _, m := range d.lost {
		if !kept[m.ID] {
			return &model.Violation{Promise: standing, Text: h.name + " has not set aside what the promotion has lost", Message: m}
		}
	}
	return nil
}

// A record is a message at a position of a log.
type record struct {
	id string
	at int64
}

// records has the bytes of each.
type records map[record][]byte

func (all records) last() (at int64) {
	for r := range all {
		at = max(at, r.at)
	}
	return at
}

// recordsBelow returns those in the files of one of the store's directories. A file need not begin with a record.
func (h *host) recordsBelow(dir string) records {
	const magic, posMagic = "\xda\xa3\x20\xa7", 4
	v, all := h.volume(), records{}
	for _, path := range filesBelow(v.fs, filepath.Join(v.dir, dir)) {
		data, _ := vfs.ReadFile(v.fs, path, LogFileSize) // it has expired, or has no messages
		for len(data) > posMagic {
			at := bytes.Index(data[posMagic:], []byte(magic))
			if at < 0 {
				break
			}
			raw := data[at:min(at+int(binary.BigEndian.Uint32(data[at:])), len(data))]
			data = data[at+1:]
			if m, err := message.Decode(raw); err == nil {
				inner, _ := unpack(m, 0) // a batch that has come in part has no messages
				for _, one := range inner {
					all[record{idOf(one), int64(m.PhysicalOffset)}] = raw
				}
				data = data[len(raw)-1:]
			}
		}
	}
	return all
}
