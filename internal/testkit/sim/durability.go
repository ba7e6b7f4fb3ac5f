package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
)

// This file looks at the disks at the moment when a client gets a confirmation. One that comes too
// early would otherwise show only if the right crash followed within milliseconds.

// durability promises that a confirmed record is on the disks for which a send waits.
const durability model.Promise = "durability"

// A confirmation is what a client has just been told.
type confirmation struct {
	id      string         // is somewhere in the record
	asked   time.Time      // when the request began
	message *model.Message // nil for a send-back
}

func confirmationOf(m *model.Message) confirmation { return confirmation{m.ID, m.Sent, m} }

// checkDurableAt checks a confirmation that has the position of its record. The broker of a static
// topic may be in another group.
func (g *group) checkDurableAt(c confirmation, at int64) {
	if _, isVirtual := g.world.(VirtualWorld); !isVirtual {
		return
	}
	for _, owner := range g.withOthers() {
		if isFound, err := owner.judgeCopies(c, at); isFound {
			g.fail(durability, err)
			return
		}
	}
}

// checkDurable checks a confirmation without a position. A server may have stored the message more
// than once, so one of the records that match must be durable. recent are those in the last files.
func (g *group) checkDurable(c confirmation, recent []message.Ext, matches func(*message.Ext) bool) {
	if _, isVirtual := g.world.(VirtualWorld); !isVirtual {
		return
	}
	if len(recent) > 0 && g.judgeBest(c, recent) == nil {
		return
	}
	for _, owner := range g.withOthers() {
		if all := owner.recordsOf(c.id, allFiles, matches); len(all) > 0 {
			g.fail(durability, owner.judgeBest(c, all))
			return
		}
	}
}

// withOthers returns all groups, and this one first.
func (g *group) withOthers() []*group {
	i := slices.Index(g.groups, g)
	return slices.Concat(g.groups[i:], g.groups[:i])
}

func (g *group) judgeBest(c confirmation, records []message.Ext) (err error) {
	for _, r := range records {
		if _, err = g.judgeCopies(c, int64(r.PhysicalOffset)); err == nil {
			break
		}
	}
	return err
}

// judgeCopies returns an error if the record at a position is not as durable as the plan promises.
// It says nothing of a record that no member has: that may have expired, and other checks follow it.
//
// The response has been on its way for a while. A member that may have lost the record meanwhile
// counts as one that had it.
func (g *group) judgeCopies(c confirmation, at int64) (isFound bool, err error) {
	var holders, unsynced, lacking []*host
	var record []byte
	for _, h := range slices.Concat(g.machines, g.twins) {
		own := h.recordAt(at)
		has := bytes.Contains(own, []byte(c.id))
		if has {
			record = own
		}
		_, dir := h.machine.Disk()
		switch {
		case g.isKeptOut(h): // no failover would find its copy
		case h.mayHaveLostSince(c.asked):
			holders = append(holders, h)
		case !has:
			lacking = append(lacking, h)
		case g.syncsEachSend() && !h.virtual().IsSynced(LogFile(dir, at), at%LogFileSize, int64(len(own))):
			unsynced = append(unsynced, h)
		default:
			holders = append(holders, h)
		}
	}
	if record == nil {
		return false, nil
	}
	broken := func(format string, args ...any) error {
		return &model.Violation{Promise: durability, Message: c.message, Text: fmt.Sprintf("%s at %d is confirmed, but ", c.id, at) + fmt.Sprintf(format, args...)}
	}
	// A later master confirms a repeated send by the record of the old one, which may still hang before its sync.
	dropsRepeats := c.message != nil && (c.message.Topic == deduplicated.Topic || c.message.Topic == keyedByDefault.Topic)
	isAtSuccessor := dropsRepeats && slices.Contains(holders, g.lastElected.Load())
	for _, h := range unsynced {
		if m, err := message.Decode(record); err == nil && m.StoreHost.String() == h.Addr {
			if !isAtSuccessor {
				return true, broken("its master %s has not synced it", h.name)
			}
			base.Reached("repeat-confirmed-by-successor")
		}
	}
	required := g.requiredCopies(c.asked)
	for _, h := range lacking {
		if len(holders) < required && h.logStart() > at { // it has expired
			holders = append(holders, h)
		}
	}
	if len(holders) < required && required > 1 {
		name := func(h *host) string { return h.name }
		return true, broken("%d members must have it, and only %v do; not synced at %v", required, namesOf(holders, name), namesOf(unsynced, name))
	}
	return true, nil
}

// syncsEachSend reports whether all brokers run under SYNC_FLUSH.
func (g *group) syncsEachSend() bool { return g.plan.syncs() && !g.plan.sets("flushDiskType") }

// sets reports whether a plan has a setting whose name ends with a text.
func (p *Plan) sets(name string) bool {
	return slices.ContainsFunc(p.Settings, func(s string) bool { return strings.Contains(s, name+"=") })
}

// requiredCopies returns how many members must have a message whose send began at a time. Before
// the first fault all are in the in-sync set.
func (g *group) requiredCopies(asked time.Time) int {
	switch {
	case !g.plan.isRedundant(), g.plan.sets("SyncReplicas"), g.plan.sets("allAckInSyncStateSet"), g.mayConfirmAlone, !asked.After(g.confirmedAloneUntil):
		return 1
	case g.isUndisturbed.Load():
		return sizes[g.plan.Shape].brokers
	}
	return 2
}

// letConfirmAlone notes that a master may have settings by which it needs no slave, until undo is called.
func (g *group) letConfirmAlone() (undo func()) {
	g.mayConfirmAlone = true
	return func() { g.mayConfirmAlone, g.confirmedAloneUntil = false, time.Now() }
}

// mayHaveLostSince reports whether anything but retention may have taken records from the log since a time.
func (h *host) mayHaveLostSince(t time.Time) bool {
	h.cluster.mu.Lock()
	defer h.cluster.mu.Unlock()
	return !h.cutAt.Before(t) || !h.virtual().DiskResetAt().Before(t)
}

// recordAt returns the bytes of the record at a position, or nil. It reads no more than those.
func (h *host) recordAt(at int64) []byte {
	fsys, dir := h.machine.Disk()
	file, err := fsys.Open(LogFile(dir, at), vfs.ReadOnly)
	if err != nil {
		return nil
	}
	defer file.Close()
	var size [4]byte
	if _, err := file.ReadAt(size[:], at%LogFileSize); err != nil || binary.BigEndian.Uint32(size[:]) > LogFileSize {
		return nil
	}
	record := make([]byte, binary.BigEndian.Uint32(size[:]))
	if _, err := file.ReadAt(record, at%LogFileSize); err != nil {
		return nil
	}
	return record
}

// checkSentBack checks the copy of a message that a broker has taken back.
func (g *group) checkSentBack(m message.Ext, asked time.Time) {
	id := idOf(m)
	isCopy := func(r *message.Ext) bool { return r.ReconsumeTimes > m.ReconsumeTimes && idOf(*r) == id }
	g.checkDurable(confirmation{id: id, asked: asked}, g.recordsOf(id, recentFiles, isCopy), isCopy)
}
