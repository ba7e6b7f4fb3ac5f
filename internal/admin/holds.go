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
		phrase.Of("The files are released when the master has copied their messages to the archive. Check that archiveLocation can be written, and is the same on all replicas.")},
	lifetime.Backup: {phrase.Of("the backup"),
		phrase.Of("The files are released when the master has added its next restore point. Check that backupLocation can be written and is the same on all replicas, or restart without that setting.")},
	lifetime.DeadLetters: {phrase.Of("dead letters"),
		phrase.Of("The files are released when the master has copied the dead letters forward, or when they are resent or purged.")},
	lifetime.Delayed: {phrase.Of("delayed messages"),
		phrase.Of("The files are released when the master has delivered the delayed messages. Keep fileReservedTime above the longest delay of messageDelayLevel.")},
	lifetime.Dispatch: {phrase.Of("messages that are not acknowledged or not in their queues yet"),
		phrase.Of("The files are released when the slaves have copied these messages. Start the replicas that are missing. On a standalone broker, look for write errors in its log.")},
	lifetime.Idle: {phrase.Of("an idle group"),
		phrase.Of("No action is needed. The files are deleted when the disk runs short of space. To release them now, delete the group.")},
	lifetime.InFlight: {phrase.Of("popped messages without an ack"),
		phrase.Of("The files are released when consumers acknowledge these messages, or when their invisible time ends. Repair the consumer, move the group on with a seek, or delete the group.")},
	lifetime.Master: {phrase.Of("messages that the master needs"),
		phrase.Of("This slave keeps the files as long as its master needs them. Check that the master is running, and see why it keeps its log.")},
	lifetime.Program: {phrase.Of("the program that embeds the broker"),
		phrase.Of("The files are released when the program's KeepFrom returns a later position.")},
	lifetime.Promotion: {phrase.Of("messages that a promoted standby site may be missing"),
		phrase.Of("The files are released when this broker reaches the controllers, and has followed the master after any promotion. Start the controllers, or repair the link.")},
	lifetime.Replicas: {phrase.Of("timers whose copies another replica is missing"),
		phrase.Of("The files are released when every replica that may become the master has copied these timers. Start the replica that is missing, or retire it.")},
	lifetime.Restored: {phrase.Of("a recent restore"),
		phrase.Of("No action is needed. The files are released when the retention has passed since the restore, or when the disk runs short of space.")},
	lifetime.SpareDeadLetters: {phrase.Of("dead letters that are not copied forward"),
		phrase.Of("The files are deleted when the disk runs short of space. Resend the dead letters that you need before then.")},
	lifetime.Standby: {phrase.Of("the standby site"),
		phrase.Of("Compaction and deletion in the archive wait until all replicas of the standby site have caught up. Start them, or repair the link. Remove each one that is gone for good with gantry cluster retire.")},
	lifetime.Timers: {phrase.Of("pending timers"),
		phrase.Of("Delayed messages keep these files. No action is needed while the disk has room. The files stay even on a full disk, so enlarge a disk that is filling up.")},
	lifetime.Transactions: {phrase.Of("open transactions"),
		phrase.Of("The files are released when the transactions end, or when the master has copied them to the end of the log. Check that the master can write, or end them: see gantry transaction list, commit and rollback.")},
	lifetime.Unexpired: {phrase.Of("unread messages that have not expired"),
		phrase.Of("The files are released when they expire. To release them now, consume or purge the topic.")},
	lifetime.Unread: {phrase.Of("a group's unread messages"),
		phrase.Of("The files are released when the group has consumed the messages. Start its consumers, move it on with a seek, or delete it.")},
}

// Holds returns what keeps a broker's commit log, the oldest first. Only a FullRuntime has them, and
// not that of every broker.
func (r Runtime) Holds() ([]Hold, error) {
	var told []lifetime.Hold
	if err := r.Decode(ownfield.Holds, &told); err != nil {
		return nil, fmt.Errorf("%s in the broker's statistics: %w", ownfield.Holds, err)
	}
	return Map(told, DescribeHold), nil
}

// DescribeHold adds the texts to a hold.
func DescribeHold(h lifetime.Hold) Hold {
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

// Fullness returns what fills a broker's disk. ok is false if the disk has room, or if the broker does not tell.
func (r Runtime) Fullness() (f lifetime.Fullness, ok bool) {
	ok = r[ownfield.Fullness] != "" && r.Decode(ownfield.Fullness, &f) == nil
	return f, ok
}
