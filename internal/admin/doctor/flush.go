package doctor

import (
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/settings"
)

// These causes are notes, because one is a user's choice and the other a property of the disk.
const (
	// AsyncFlush are the brokers that acknowledge messages before they are on the disk.
	AsyncFlush Cause = "async-flush"
	// SlowDisk is a broker whose senders spend their time waiting for syncs.
	SlowDisk Cause = "slow-disk"
)

// busySyncing is the share of the time that a disk must spend in syncs to limit senders. Below it,
// they pause between their sends for reasons of their own.
const busySyncing = 0.5

// asyncFlush leaves out RocketMQ's brokers, where that mode is the default and cannot change at run time.
func asyncFlush(e *exam) {
	servers := only(e.described(), func(s *server) bool { return s.isGantry() && s.config["flushDiskType"] == "ASYNC_FLUSH" })
	if len(servers) == 0 {
		return
	}
	addrs := admin.Map(servers, func(s *server) string { return s.Addr })
	f := Finding{
		Severity: Note,
		Summary:  textf("With ASYNC_FLUSH, a power loss can lose messages that were acknowledged."),
		Evidence: []Text{textf("These brokers acknowledge a message before it is on their disk: %s.", list(addrs))},
		Harm:     textf("The messages of the last seconds are lost if all brokers that have them lose their power."),
		Remedy:   textf("If you have not meant to accept that, remove flushDiskType from the settings. The commands change it without a restart."),
	}
	for _, s := range servers {
		e.offerSetting(&f, s, "flushDiskType", "SYNC_FLUSH")
	}
	e.add(f)
}

func slowDisk(e *exam, s *server) {
	grown := func(name string) float64 { return s.runtime[1].Number(name) - s.runtime[0].Number(name) }
	syncs, busy, window := grown(ownfield.Syncs), time.Duration(grown(ownfield.SyncTime))*time.Microsecond, s.at[1].Sub(s.at[0])
	if s.runtime[0] == nil || syncs < 1 || !e.sendersWaitForDisk(s) {
		return
	}
	each := busy / time.Duration(syncs)
	if each < ownfield.SlowSync || busy.Seconds() < busySyncing*window.Seconds() {
		return
	}
	e.add(Finding{
		Severity: Note, Broker: s.Name,
		Summary: textf("Senders wait for the disk of broker %s at %s, where a sync takes %.1f ms.", s.Name, s.Addr, each.Seconds()*1000),
		// A note is printed without its harm and fix.
		Evidence: []Text{
			textf("Syncs a second: %.0f. Messages for each sync: %.1f.", syncs/window.Seconds(), grown("putMessageTimesTotal")/syncs),
			textf("Each send waits for a sync, but a batch and parallel sends share one."),
		},
		Harm:     textf("A sender that waits for each response gets at most %.0f sends a second.", 1/each.Seconds()),
		Remedy:   textf("Send in batches, asynchronously or from more threads, or use a disk that syncs faster. The command shows the disk's load on the broker's machine."),
		Commands: []string{"iostat -x 1"},
	})
}

// sendersWaitForDisk reports whether a send is acknowledged only after s has synced it.
func (e *exam) sendersWaitForDisk(s *server) bool {
	isAwaitedSlave := settings.WaitsForSlave(e.leader(s.Name).config) && !e.isStandby(s.Name, s.Addr) && !s.enabled("asyncLearner")
	return (s.ID == 0 || isAwaitedSlave) && s.config["flushDiskType"] == "SYNC_FLUSH"
}
