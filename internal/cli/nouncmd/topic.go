package nouncmd

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/deletion"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/remoting"
)

var topicNoun = noun{name: "topic", summary: "List, describe, create, change, delete and restore topics", verbs: []verb{
	{"list", "List the topics\nThe figures are those of all brokers together; --queues of create and update is for each broker.", "\n--all", topicList},
	{"describe TOPIC", "Show a topic's settings, brokers, queues and groups", "Orders", topicDescribe},
	{"create TOPIC", `Create a topic
It is created on every broker of the cluster that does not have it. If another broker has it, the
settings that no flag names are taken from there.`, "Orders --queues 16 --type fifo --retention 30d\nPrices --compaction", topics.create},
	{"update TOPIC", `Change the settings that the flags name, and no others
It prints them before and after. A change that would hide or delete messages, or break their
order, is rejected without --force.`, "Orders --retention 7d\nOrders --queues 32 --dry-run\nOrders --send-rate 2000 --send-bytes 10MiB", topics.update},
	{"delete TOPIC...", "Delete topics with their messages\nA topic with unread messages is rejected without --force. \"gantry topic restore\" takes it back.", "Orders", topicDelete},
	{"purge TOPIC", `Delete a topic's messages, all or those before a time
The topic, its offsets and its groups stay. A purge of unread messages is rejected without --force.
"gantry topic restore" takes it back.`, "Orders --before -2h\nOrders --dry-run", topicPurge},
	{"restore TOPIC", `Take back a purge, a deletion or a shortened retention
All messages come back that the log or the archive still has, unless they were erased. Producers and
consumers may run. A topic that was created again keeps its newer messages.`, "Orders --dry-run\nOrders", topicRestore},
	{"move-timers TOPIC", moveTimersSummary, "Orders --from broker-b", topicMoveTimers},
	{"give-up-transactions TOPIC", giveUpSummary, "Orders --group order-service --force", topicGiveUpTransactions},
}}

var topics = kind[remoting.TopicConfig]{catalog.TopicKind}

const erasesCopies = "--erase also deletes the topic's delayed messages, open transactions, retries and dead letters"

func topicDelete(f flags) action {
	erase := f.Bool("erase", false, verbs.EraseHelp)
	var deleted []string
	var weighing *admin.Admin
	remove := topics.remove(f.guard(), func(ctx context.Context, a *admin.Admin, brokers []admin.Broker, topic string) (harms.Stakes, error) {
		if isSystem, err := a.SystemTopics(ctx, brokers[0].Addr); err == nil && isSystem(topic) { // else the broker rejects
			return nil, fmt.Errorf("%s is a system topic and cannot be deleted", topic)
		}
		return deletion.WeighTopicDeletion(ctx, weighing, brokers, topic, *erase), nil
	}, func(ctx context.Context, a *admin.Admin, brokers []admin.Broker, names []string) ([]string, error) {
		if *erase {
			return deletion.OneByOne(names, func(topic string) error {
				if err := a.EraseTopic(ctx, brokers, topic); err != nil {
					return err
				}
				return deletion.RemoveTopic(ctx, a, brokers, topic)
			})
		}
		removed, err := deletion.RemoveTopics(ctx, a, brokers, names)
		deleted = append(deleted, removed...)
		return removed, err
	})
	return func(ctx context.Context, s *session) error {
		if *erase && len(s.Args) == 1 {
			if isDeleted, err := s.eraseDeleted(ctx, f, s.Args[0]); isDeleted || err != nil {
				return err
			}
		}
		if *erase {
			s.Note(erasesCopies)
		}
		weighing = s.Remembering()
		err := remove(ctx, s)
		for _, topic := range deleted {
			s.NoteUndo(topic)
		}
		return err
	}
}

func topicPurge(f flags) action {
	before, g := f.moment("before", "keep the messages from this time on"), f.guard()
	erase := f.Bool("erase", false, verbs.EraseHelp)
	return func(ctx context.Context, s *session) error {
		topic := s.Args[0]
		req := remoting.PurgeTopicRequest{Topic: topic, Before: math.MaxInt64, DryRun: *g.dryRun, Erase: *erase}
		if f.Changed("before") {
			req.Before = before.UnixMilli()
			if err := s.checkCutoff(*before); err != nil {
				return err
			}
		}
		have, _, err := topics.existing(ctx, s, topic)
		if err != nil {
			return err
		}
		brokers := catalog.BrokersOf(have)
		stakes, err := deletion.WeighPurge(ctx, s.Admin, brokers, req)
		if err == nil {
			err = s.pass(g, stakes)
		}
		if err != nil {
			return err
		}
		if !req.DryRun {
			s.announce("purge topic "+topic, brokers)
		}
		if req.Erase {
			s.Note("--erase is final, also for the messages of earlier purges, which are not counted here")
			s.Note(erasesCopies)
		} else if !req.DryRun {
			defer s.NoteUndo(topic)
		}
		return admin.Each(brokers, func(b admin.Broker) error {
			n, err := s.PurgeWithRetries(ctx, b.Addr, req)
			return s.Report(err, object{"topic": topic, "brokerName": b.Name, "messages": n.Messages, "retries": n.Retries, "dryRun": req.DryRun},
				"%s: messages of %s that %s: %d%s\n", b.Name, topic, cmp.Or(when(req.DryRun, "would be purged"), "were purged"), n.Messages,
				when(n.Retries > 0, fmt.Sprintf(", and their retries: %d", n.Retries)))
		})
	}
}

// checkCutoff checks the flag --before of a purge, and says how it was understood.
func (s *session) checkCutoff(before time.Time) error {
	if err := base.CheckCutoff(before.UnixMilli(), s.Now()); err != nil {
		return verbs.Usagef("--before: %v; to purge all messages, leave --before out", err)
	}
	s.Note("--before is %s", before.In(s.Now().Location()).Format(time.RFC3339))
	return nil
}

// when returns text if a condition holds, and otherwise "".
func when(condition bool, text string) string {
	if condition {
		return text
	}
	return ""
}
