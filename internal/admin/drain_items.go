package admin

import (
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
)

// A DrainItem is something that a broker would take with it, and what to do about it.
type DrainItem struct {
	drainwire.Item
	What phrase.Phrase `json:"what"`
	// Waits is set for messages that are still owed to somebody, and not for what only this broker has.
	Waits bool `json:"waits"`
	// Blocks says that the item keeps the drain from beginning or from ending.
	Blocks bool `json:"blocks"`
	// Remedy is empty for an item that ends by itself.
	Remedy   phrase.Phrase `json:"remedy,omitzero"`
	Commands []string      `json:"commands,omitempty"` // of which the operator chooses one
}

// drainKinds has the kinds in the order in which they are shown.
var drainKinds = []drainwire.Kind{
	drainwire.Sends, drainwire.Lag, drainwire.NoReader, drainwire.Retries, drainwire.InFlight, drainwire.Timers, drainwire.Transactions, drainwire.Unsettled,
	drainwire.LastBroker, drainwire.SoleTopic, drainwire.KeyedTopic, drainwire.DeadLetters, drainwire.Archive, drainwire.Broadcast, drainwire.SealedPart,
	drainwire.GRPCClients,
}

// farTimer is the time beyond which a timer is more than a short wait.
const farTimer = 10 * time.Minute

func isObstacle(k drainwire.Kind) bool {
	return k == drainwire.LastBroker || k == drainwire.SoleTopic || k == drainwire.KeyedTopic
}

// judgeDrainItem says what an item means for the drain of a broker. A kind of a later release waits.
func judgeDrainItem(item drainwire.Item, master Broker, mode drainwire.Mode, force bool) DrainItem {
	i := DrainItem{Item: item, What: phrase.Verbatim(string(item.Kind))}
	i.describe(master)
	switch item.Kind {
	case drainwire.KeyedTopic: // once the drain has begun, its keys have moved
		i.Blocks = !force && mode == drainwire.Off
	case drainwire.SoleTopic, drainwire.LastBroker:
		i.Blocks = !force && mode != drainwire.Forced
	case drainwire.DeadLetters, drainwire.Archive, drainwire.Broadcast, drainwire.SealedPart:
		i.Blocks = !force
	case drainwire.GRPCClients:
		return i
	default:
		i.Waits, i.Blocks = true, true
	}
	if !i.Blocks {
		i.Remedy, i.Commands = phrase.Phrase{}, nil
	}
	if item.Topic == "" { // it sums up the rest of its kind
		i.Commands = nil
	}
	return i
}

func (i *DrainItem) describe(master Broker) {
	broker := ShellWord(master.Name)
	topic, group, wait := ShellWord(i.Topic), ShellWord(i.Group), (time.Duration(i.WaitMs) * time.Millisecond).Round(time.Second)
	advise := func(remedy phrase.Phrase, commands ...string) { i.Remedy, i.Commands = remedy, commands }
	switch i.Kind {
	case drainwire.Sends:
		i.What = phrase.Of("sends, for %v more", wait)
	case drainwire.Lag, drainwire.Retries:
		i.What = phrase.Of("lag")
		if i.Kind == drainwire.Retries {
			i.What = phrase.Of("retries")
		}
		if i.Paused {
			advise(phrase.Of("Group %s is paused, so it does not read %s. Resume it.", i.Group, i.Topic), "gantry group resume "+group)
		} else if i.Missing {
			advise(phrase.Of("Group %s has offsets in %s, but the broker does not have the group. If it is still needed, start its consumer. Otherwise delete its offsets too.", i.Group, i.Topic),
				"gantry admin deleteSubGroup -b "+ShellWord(master.Addr)+" -g "+group+" -r true")
		} else if i.Stranded {
			advise(phrase.Of("The members of group %s do not read its retries in %s. Resend them; those that no member can get become dead letters.", i.Group, i.Topic),
				"gantry group resend-retries "+group+" --topic "+topic)
		} else if i.Abandoned {
			advise(phrase.Of("No member of group %s reads %s now. Start its consumer. Only if nobody needs these messages any more, skip them or delete the group.", i.Group, i.Topic),
				"gantry group seek "+group+" --topic "+topic+" --to latest --broker "+broker+" --force", "gantry group delete "+group+" --force")
		}
	case drainwire.NoReader:
		i.What = phrase.Of("unread, no group")
		advise(phrase.Of("No group is known to read %s. Start its consumers, or end its messages on this broker.", i.Topic),
			"gantry topic purge "+topic+" --broker "+broker+" --force")
	case drainwire.InFlight:
		i.What = phrase.Of("in flight")
	case drainwire.Timers:
		i.describeTimers(wait)
		if wait > farTimer && i.Level > 0 {
			advise(phrase.Of("The last message of delay level %d is due in %v. Leave the broker running until then.", i.Level, wait))
		} else if wait > farTimer {
			advise(phrase.Of("The next timer of %s is due in %v. Leave the broker running until its last one, or have the application send these messages again and recall them here.", i.Topic, wait),
				"gantry admin delayed -t "+topic, "gantry admin delayed") // the first leaves out a broker on which the topic is deleted
		}
	case drainwire.Transactions:
		i.What = phrase.Of("open transactions")
		if i.Abandoned {
			advise(phrase.Of("No producer of group %s is connected to end its transactions in %s. Start one.", i.Group, i.Topic), "gantry admin transactions -t "+topic)
		}
	case drainwire.Unsettled:
		i.What = phrase.Of("writes under way")
	case drainwire.LastBroker:
		i.What = phrase.Of("last broker")
		advise(phrase.Of("No other broker takes sends. Add one, or accept with --force that all sends fail."))
	case drainwire.SoleTopic:
		i.What = phrase.Of("topic only here")
		advise(phrase.Of("No other broker takes %s. Create it on another broker, delete it, or accept with --force that its sends fail.", i.Topic), "gantry topic create "+topic)
	case drainwire.KeyedTopic:
		i.What = phrase.Of("keyed topic (%s)", i.Why)
		if i.Why == "static" {
			advise(phrase.Of("The queues of %s stay where they are mapped. Move them with remappingStaticTopic, or accept with --force that their sends fail.", i.Topic))
		} else {
			advise(phrase.Of("The keys of %s would change their queues, so new messages could overtake older ones. Stop its producers until its groups have caught up, then use --force.", i.Topic))
		}
	case drainwire.DeadLetters:
		i.What = phrase.Of("dead letters")
		advise(phrase.Of("Only this broker has these messages of %s. Resend or export them, then leave them behind with --force.", i.Topic))
		if i.Group != "" {
			i.Commands = []string{"gantry deadletter resend " + group + " --broker " + broker, "gantry deadletter export " + group + " --broker " + broker}
		}
	case drainwire.Archive:
		i.What = phrase.Of("archive")
		advise(phrase.Of("Only this broker serves these kept messages of %s. Export what is still needed from the archive and from the store, which has the newest ones. Then leave them behind with --force.", i.Topic))
	case drainwire.Broadcast:
		i.What = phrase.Of("broadcast")
		advise(phrase.Of("The members of group %s keep their own offsets in %s. See that they have caught up, then use --force.", i.Group, i.Topic))
	case drainwire.SealedPart:
		i.What = phrase.Of("older part of a static topic")
		advise(phrase.Of("The moved queues of %s still need this broker, and their consumers may stall without it. Purge its messages here once they are read; the need ends within an hour after that.", i.Topic),
			"gantry topic purge "+topic+" --broker "+broker+" --force")
	case drainwire.GRPCClients:
		i.What = phrase.Of("gRPC clients")
		advise(phrase.Of("This broker is the endpoint of gRPC clients. See that they have another before it is switched off."))
	}
}

// nameOrderedReaders adds to the remedy of an ordered topic the groups that make it one.
func (i *DrainItem) nameOrderedReaders(groups []string) {
	if len(groups) > 0 {
		i.Remedy = phrase.Of("%s counts as ordered because these groups read it in order: %s. If that is only a running gantry receive, end it and repeat the drain. %s",
			i.Topic, strings.Join(groups, ", "), i.Remedy)
	}
}

func (i *DrainItem) describeTimers(wait time.Duration) {
	switch {
	case i.Level > 0:
		i.What = phrase.Of("timers of level %d, last in %v", i.Level, wait)
	case wait > 0:
		i.What = phrase.Of("timers, next in %v", wait)
	default:
		i.What = phrase.Of("timers")
	}
}
