package admin

import (
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
)

// A Hold is a broker's hold on its commit log, with texts that the console can translate.
type Hold struct {
	lifetime.Hold
	// Name says who keeps the log, and WayOut what lifts the hold.
	Name   phrase.Phrase `json:"name"`
	WayOut phrase.Phrase `json:"wayOut"`
}

// holdTexts has, for each kind, the name and the usual way out.
var holdTexts = map[lifetime.Kind]struct{ name, wayOut phrase.Phrase }{
	lifetime.Archive: {phrase.Of("the archive"),
		phrase.Of("It is lifted when the master has copied the messages. See that archiveLocation can be written, and is the same on all replicas.")},
	lifetime.Backup: {phrase.Of("the back-up"),
		phrase.Of("It is lifted by the master's next restore point. See that backupLocation can be written and is the same on all replicas, or restart without that setting.")},
	lifetime.Delayed: {phrase.Of("delayed messages"),
		phrase.Of("It is lifted when the master has delivered them. Keep fileReservedTime above the longest delay of messageDelayLevel.")},
	lifetime.Dispatch: {phrase.Of("messages that are not confirmed or not in their queues yet"),
		phrase.Of("It is lifted when the slaves have them. Start the replicas that are missing. On a lone broker, look for write errors in its log.")},
	lifetime.InFlight: {phrase.Of("popped messages without an ack"),
		phrase.Of("It is lifted by their acks, or when their invisible time ends. Repair the consumer, move the group on with a seek, or delete the group.")},
	lifetime.Master: {phrase.Of("the master's unread or popped messages"),
		phrase.Of("It is lifted when the master's hold is, and this slave has heard of that. See that the master runs, and look at its holds.")},
	lifetime.Program: {phrase.Of("the program that embeds the broker"),
		phrase.Of("It is lifted when the program's KeepFrom returns a later position.")},
	lifetime.Promotion: {phrase.Of("messages that a promoted standby site may lack"),
		phrase.Of("It is lifted when this broker reaches the controllers, and has followed the master after any promotion. Start the controllers, or repair the link.")},
	lifetime.Replicas: {phrase.Of("timers whose copies another replica lacks"),
		phrase.Of("It is lifted when all replicas that may become the master have the copies. Start the replica that is missing, or retire it.")},
	lifetime.Standby: {phrase.Of("the standby site"),
		phrase.Of("Compaction and deletion in the archive wait until all replicas of the standby site have caught up. Start them, or repair the link. Remove each one that is gone for good with gantry cluster retire.")},
	lifetime.Timers: {phrase.Of("pending timers"),
		phrase.Of("The master copies them to the end of the log, unless they fill more than half of the files that this would free. Otherwise it is lifted when they are delivered. A Java master copies none. A full disk does not overrule this hold, so enlarge the disk if need be.")},
	lifetime.Transactions: {phrase.Of("open transactions"),
		phrase.Of("It is lifted when they end or the master checks them. Start a producer of their group, and see that the master can write.")},
	lifetime.Unread: {phrase.Of("a group with keep.unread"),
		phrase.Of("It is lifted when the group has consumed the messages. Start its consumers, move it on with a seek, give it keep.unread=false, or delete it.")},
}

// Holds returns what keeps a broker's commit log, the oldest first. Only a FullRuntime has them, and
// not that of every broker.
func (r Runtime) Holds() ([]Hold, error) {
	var told []lifetime.Hold
	if err := r.Decode(ownfield.Holds, &told); err != nil {
		return nil, fmt.Errorf("%s in the broker's statistics: %w", ownfield.Holds, err)
	}
	return Map(told, describeHold), nil
}

func describeHold(h lifetime.Hold) Hold {
	texts, known := holdTexts[h.Kind]
	if !known { // the broker is of a later release
		texts.name, texts.wayOut = phrase.Verbatim(string(h.Kind)), phrase.Of("See the manual of the broker's release.")
	}
	if who := strings.Trim(h.Group+", "+h.Who, ", "); who != "" {
		texts.name = phrase.Of("%v (%s)", texts.name, who)
	}
	if h.Lift != "" {
		texts.wayOut = phrase.Verbatim(h.Lift)
	}
	return Hold{h, texts.name, texts.wayOut}
}
