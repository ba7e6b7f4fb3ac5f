package drain

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/message"
)

// An Item is something that a broker would take with it, and what to do about it.
//
// Whatever its kind, it is of one of three sorts. It waits and ends by itself; or it is stuck, and ends
// by one of its commands; or it is only here, and force gives it up. Force does nothing else.
// An item that Warns is none of these: it changes what clients get, but loses nothing and stops nothing.
type Item struct {
	drainwire.Item
	What phrase.Phrase `json:"what"`
	// Waits is set for messages that are still owed to somebody, and not for what only this broker has.
	Waits bool `json:"waits"`
	// Stuck says of such messages that they stay for ever, or for longer than drainwire.Far.
	Stuck bool `json:"stuck"`
	// Blocks says that the item keeps the drain from beginning or from ending. It then has a Remedy.
	Blocks   bool          `json:"blocks"`
	Warns    bool          `json:"warns,omitempty"`
	Remedy   phrase.Phrase `json:"remedy,omitzero"`
	Commands []string      `json:"commands,omitempty"` // of which the operator chooses one; see also Status.WaysOn
}

// EndsByItself reports whether the drain only has to wait for the item.
func (i Item) EndsByItself() bool { return i.Waits && !i.Stuck }

// kinds has the kinds in the order in which they are shown.
var kinds = []drainwire.Kind{
	drainwire.Sends, drainwire.Lag, drainwire.NoReader, drainwire.Retries, drainwire.InFlight, drainwire.Timers, drainwire.Transactions, drainwire.Unsettled,
	drainwire.LastBroker, drainwire.SoleTopic, drainwire.KeyedTopic, drainwire.DeadLetters, drainwire.Archive, drainwire.Broadcast, drainwire.SealedPart,
	drainwire.Uncounted, drainwire.GRPCClients,
}

// isObstacle reports whether a kind is lost when the drain begins. The others are lost with the broker.
func isObstacle(k drainwire.Kind) bool {
	return k == drainwire.LastBroker || k == drainwire.SoleTopic || k == drainwire.KeyedTopic || stopsBeginning(k)
}

// isLostAlready reports whether the beginning of a drain has given up an item, so that nothing is left to decide.
func isLostAlready(k drainwire.Kind, mode drainwire.Mode) bool {
	return isObstacle(k) && mode == drainwire.Forced || k == drainwire.KeyedTopic && mode != drainwire.Off
}

// judge says what an item means for the drain of a broker.
func judge(item drainwire.Item, master admin.Broker, mode drainwire.Mode, force bool) Item {
	i := Item{Item: item}
	if item.Kind == drainwire.GRPCClients { // only they know whether they have another endpoint
		i.What = phrase.Of("gRPC clients")
		i.advise(phrase.Of("This broker is the endpoint of gRPC clients. Check that they have another before it is switched off."))
		return i
	}
	if i.describeOnlyHere(master) {
		i.Blocks = !force && !isLostAlready(item.Kind, mode)
	} else {
		i.describeWaiting(master)
		i.Waits, i.Blocks = true, true
	}
	switch {
	case !i.Blocks:
		i.advise(phrase.Phrase{})
	case item.Topic == "" && item.Level == 0 && item.Count > 0:
		i.Stuck = false
		i.advise(phrase.Of("The list is incomplete. It shows the rest when the items above are finished."))
	}
	return i
}

func (i *Item) advise(remedy phrase.Phrase, commands ...string) {
	i.Remedy, i.Commands = remedy, commands
}

// stick is advise for messages that do not end by themselves.
func (i *Item) stick(remedy phrase.Phrase, commands ...string) {
	i.Stuck = true
	i.advise(remedy, commands...)
}

func (i *Item) wait() time.Duration {
	return (time.Duration(i.WaitMs) * time.Millisecond).Round(time.Second)
}

// describeOnlyHere describes an item that force gives up, and reports whether it is one.
func (i *Item) describeOnlyHere(master admin.Broker) bool {
	switch i.Kind {
	case drainwire.LastBroker:
		i.What = phrase.Of("last broker")
		i.advise(phrase.Of("No other broker takes sends, so all would fail. Add one."))
	case drainwire.SoleTopic:
		i.What = phrase.Of("topic only here")
		i.advise(phrase.Of("No other broker takes %s, so its sends would fail. Give it to another broker with all of these commands, or delete it.", i.Topic))
	case drainwire.KeyedTopic:
		i.What = phrase.Of("keyed topic (%s)", i.Why)
		if i.Why == "static" {
			i.advise(phrase.Of("The queues of %s stay where they are mapped, so their sends would fail. Move them with remappingStaticTopic.", i.Topic))
		} else {
			i.advise(phrase.Of("The keys of %s would change their queues, so new messages could overtake older ones. Stop its producers until its groups have caught up, then use --force.", i.Topic))
		}
	case drainwire.DeadLetters:
		i.What = phrase.Of("dead letters")
		commands := []string{admin.CommandLine("message search", "--topic", i.Topic, "--broker", master.Name, "--limit", min(i.Count, maxSearched), "--json")}
		if i.Group != "" {
			commands = []string{admin.CommandLine("deadletter resend", i.Group, "--broker", master.Name), admin.CommandLine("deadletter export", i.Group, "--broker", master.Name)}
		}
		i.advise(phrase.Of("Only this broker has these messages of %s. Resend or export them, then leave them behind with --force.", i.Topic), commands...)
	case drainwire.Archive:
		i.What = phrase.Of("archive")
		i.advise(phrase.Of("Only this broker serves these kept messages of %s. Export what is still needed from the archive and from the store, which has the newest ones. Then leave them behind with --force.", i.Topic))
	case drainwire.Broadcast:
		i.What = phrase.Of("broadcast")
		i.advise(phrase.Of("The members of group %s keep their own offsets in %s. Check that they have caught up, then use --force.", i.Group, i.Topic))
	case drainwire.SealedPart:
		i.What = phrase.Of("older part of a static topic")
		i.advise(phrase.Of("The moved queues of %s still need this broker, and their consumers may stall without it. Purge its messages here once they are read; within an hour after that, the broker is no longer needed.", i.Topic),
			i.endCommand(master))
	case drainwire.Uncounted:
		i.What = phrase.Of("not counted (%s)", i.Why)
		i.advise(phrase.Of("A Java broker does not show these messages (%s). Check that their consumers have finished, then use --force.", i.Why))
	case drainwire.Timers:
		if i.Cause != drainwire.TopicDeleted {
			return false
		}
		i.What = phrase.Of("timers of a deleted topic")
		i.advise(phrase.Of("This broker does not have the topic %s, so nobody gets its timers. If they are needed, create the topic here again. Otherwise leave them behind with --force.", i.Topic),
			admin.CommandLine("topic create", i.Topic, "--broker", master.Name))
	default:
		return false
	}
	return true
}

// maxSearched is the most messages that "gantry message search" lists.
const maxSearched = 100_000

// describeWaiting describes messages that are owed to somebody. A kind of a later release counts as such.
func (i *Item) describeWaiting(master admin.Broker) {
	i.What = phrase.Verbatim(string(i.Kind))
	i.advise(phrase.Of("It ends by itself."))
	switch i.Kind {
	case drainwire.Sends:
		i.What = phrase.Of("sends, for %v more", i.wait())
	case drainwire.Unsettled:
		i.What = phrase.Of("writes under way")
	case drainwire.Lag, drainwire.Retries, drainwire.NoReader:
		i.What = phrase.Of("lag")
		i.adviseOnLag(master)
	case drainwire.InFlight:
		i.What = phrase.Of("in flight")
		if i.Cause == drainwire.LongHidden {
			i.stick(phrase.Of("Group %s has popped messages of %s that stay hidden for %v more. Release them, so that they are redelivered. A consumer that still works on one then gets a duplicate.", i.Group, i.Topic, i.wait()),
				admin.CommandLine("group release", i.Group, "--topic", i.Topic, "--broker", master.Name))
		} else if i.Abandoned {
			i.adviseOnLag(master)
		}
	case drainwire.Timers:
		i.describeTimers(master)
	case drainwire.Transactions:
		i.What = phrase.Of("open transactions")
		if i.Abandoned {
			i.stick(phrase.Of("No producer of group %s is connected to end its transactions in %s. Start one. Only if none will return, abandon them; their messages are then kept in %s.", i.Group, i.Topic, metadata.TransCheckMaxTimeTopic),
				admin.CommandLine("topic give-up-transactions", i.Topic, "--group", i.Group, "--broker", master.Name, "--force"))
		}
	}
}

// adviseOnLag names the first thing that keeps a group from reading. The next look names the next one.
func (i *Item) adviseOnLag(master admin.Broker) {
	here := func(command string, args ...any) string {
		return admin.CommandLine(command, append(args, "--broker", master.Name)...)
	}
	everywhere := func(command string, args ...any) string {
		return admin.CommandLine(command, append(args, "-c", master.Cluster)...)
	}
	switch {
	case i.Kind == drainwire.NoReader:
		i.stick(phrase.Of("No group is known to read %s. Start its consumers, or purge its messages on this broker.", i.Topic), i.endCommand(master))
	case i.Missing:
		i.stick(phrase.Of("Group %s has offsets in %s, but the broker does not have the group. If it is still needed, start its consumer. Otherwise delete its offsets too.", i.Group, i.Topic),
			admin.CommandLine("admin deleteSubGroup", "-b", master.Addr, "-g", i.Group, "-r", "true"))
	case i.Cause == drainwire.BrokerUnreadable:
		i.stick(phrase.Of("The brokerPermission of %s forbids reading. Allow it.", master.Name),
			admin.CommandLine("settings set", "brokerPermission=6", "-b", master.Addr))
	case i.Cause == drainwire.NoGroup:
		i.stick(phrase.Of("Group %s reads %s at other brokers, but this broker does not have the group. Create it here too.", i.Group, i.Topic), everywhere("group create", i.Group))
	case i.Cause == drainwire.GroupDisabled:
		i.stick(phrase.Of("Group %s may not consume. Allow it, or skip its messages of %s if nobody needs them.", i.Group, i.Topic), here("group update", i.Group, "--consume"), i.skipCommand(master))
	case i.Cause == drainwire.GroupForbidden:
		i.stick(phrase.Of("Group %s is forbidden to read %s at this broker. Lift that with the tool that has set it, or skip the messages if nobody needs them.", i.Group, i.Topic), i.skipCommand(master))
	case i.Cause == drainwire.TopicWriteOnly, i.Cause == drainwire.TopicClosed:
		permission := "read-only"
		if i.Cause == drainwire.TopicWriteOnly {
			permission = "read-write"
		}
		i.stick(phrase.Of("The permission of %s forbids reading. Allow it.", i.Topic), here("topic update", i.Topic, "--permission", permission))
	case i.Cause == drainwire.BeyondReadQueues:
		i.stick(phrase.Of("Messages of %s lie beyond its read queues, where group %s cannot get them. Raise that number.", i.Topic, i.Group), here("topic update", i.Topic, "--read-queues", i.Queues))
	case i.Paused:
		i.stick(phrase.Of("Group %s is paused, so it does not read %s. Resume it.", i.Group, i.Topic), everywhere("group resume", i.Group))
	case i.Stranded:
		i.stick(phrase.Of("The members of group %s do not read its retries in %s. Resend them; those that no member can get become dead letters.", i.Group, i.Topic),
			admin.CommandLine("group resend-retries", i.Group, "--topic", i.Topic))
	case i.Abandoned:
		i.stick(phrase.Of("No member of group %s reads %s now. Start its consumer. Only if nobody needs these messages any more, skip them. Deleting the group also deletes its backlog in all other topics, its retries and its dead letters, on all brokers.", i.Group, i.Topic),
			i.skipCommand(master), everywhere("group delete", i.Group, "--force"))
	case i.Cause == drainwire.GroupRate:
		i.stick(phrase.Of("At its rate, group %s needs %v for these messages of %s. Wait for that, or lift its rate at this broker.", i.Group, i.wait(), i.Topic), here("group update", i.Group, "--rate", "unlimited"))
	default:
		i.advise(phrase.Of("Group %s has members that read %s. If its lag does not fall, the doctor says why. Only if nobody needs these messages any more, skip them.", i.Group, i.Topic),
			admin.CommandLine("doctor", "-g", i.Group), i.skipCommand(master))
	}
	if i.NoSeek && slices.Contains(i.Commands, i.endCommand(master)) {
		i.Remedy = phrase.Of("%s A seek cannot skip them. The command deletes all messages of %s at this broker, also those that other groups have yet to read.", i.Remedy, i.Topic)
	}
}

// skipCommand lets the group of an item skip its messages at a broker.
func (i *Item) skipCommand(master admin.Broker) string {
	if i.NoSeek {
		return i.endCommand(master)
	}
	return admin.CommandLine("group seek", i.Group, "--topic", i.Topic, "--to", "latest", "--broker", master.Name, "--force")
}

// endCommand ends the messages of an item's topic at a broker, for all groups.
func (i *Item) endCommand(master admin.Broker) string {
	if message.IsLight(i.Topic) { // an LMQ cannot be purged
		return admin.CommandLine("topic delete", i.Topic, "--broker", master.Name, "--force")
	}
	return admin.CommandLine("topic purge", i.Topic, "--broker", master.Name, "--force")
}

// nameOrderedReaders adds to the fix of an ordered topic the groups that make it one.
func (i *Item) nameOrderedReaders(groups []string) {
	if len(groups) > 0 {
		i.Remedy = phrase.Of("%s is treated as ordered because these groups read it in order: %s. If that is only a running gantry receive, end it and repeat the drain. %s",
			i.Topic, strings.Join(groups, ", "), i.Remedy)
	}
}

func (i *Item) describeTimers(master admin.Broker) {
	wait := i.wait()
	switch {
	case i.Level > 0:
		i.What = phrase.Of("timers of level %d, last in %v", i.Level, wait)
	case wait > 0:
		i.What = phrase.Of("timers, next in %v", wait)
	default:
		i.What = phrase.Of("timers")
	}
	i.Stuck = wait > drainwire.Far
	switch {
	case i.Level > 0:
		i.advise(phrase.Of("The last message of delay level %d is due in %v. Leave the broker running until then.", i.Level, wait))
	case wait == 0:
	case strings.HasPrefix(i.Topic, message.RetryPrefix):
		i.advise(phrase.Of("The next retry in %s is due in %v. Leave the broker running until its last one.", i.Topic, wait))
	default:
		i.advise(phrase.Of("The next timer of %s is due in %v. Leave the broker running until its last one, or move them to the other brokers. Their recall handles then no longer work.", i.Topic, wait),
			admin.CommandLine("topic move-timers", i.Topic, "--from", master.Name))
	}
}

// A WayOn is a command for all items of one sort.
type WayOn struct {
	Purpose phrase.Phrase
	Command string
}

// WaysOn returns the commands that wait for all that has an end, and that give up all that is only
// here. force is that of the look.
func (d Status) WaysOn(force bool) (ways []WayOn) {
	var ends, onlyHere bool
	var longest time.Duration
	for _, i := range d.Items {
		if i.EndsByItself() || i.Waits && i.WaitMs > 0 && !i.Abandoned {
			ends, longest = true, max(longest, i.wait())
		}
		onlyHere = onlyHere || i.Blocks && !i.Waits
	}
	if ends && d.Draining {
		command := admin.CommandLine("cluster drain", d.Broker, "--wait", fmt.Sprintf("%dh", (longest+drainwire.Far)/time.Hour+1))
		if force {
			command += " --force"
		}
		ways = append(ways, WayOn{phrase.Of("To wait for all that ends by itself:"), command})
	}
	if onlyHere {
		ways = append(ways, WayOn{phrase.Of("To abandon all that is only here:"), admin.CommandLine("cluster drain", d.Broker, "--force")})
	}
	return ways
}
