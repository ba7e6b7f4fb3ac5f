// Package deletion deletes and purges topics and groups in a cluster, and restores topics. It weighs what
// a deletion would end, and finds the groups that are unused.
package deletion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/pending"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/remoting"
)

// WeighTopicDeletion returns the stakes of deleting a topic from some masters. As for the other
// changes whose purpose is to end or skip messages, only those count that somebody has yet to read.
func WeighTopicDeletion(ctx context.Context, a *admin.Admin, brokers []admin.Broker, topic string, erase bool) (stakes harms.Stakes) {
	for _, b := range brokers {
		stakes.AddUnread(b, phrase.Of("deleting topic %s would delete %s", topic), harms.StockAt(ctx, a, b, topic).Tally())
		groups, _ := a.GroupsAt(ctx, b.Addr, topic) // StockAt has reported an error
		for _, group := range groups {
			for _, retries := range popwire.RetryTopics(group, topic) {
				t := catalog.UnreadBy(ctx, a, b, group, retries)
				if admin.HasCode(t.Err, remoting.CodeNoPermission) { // the owner of a topic may have no right to its readers' retries
					continue
				}
				stakes.Add(b, phrase.Of("deleting topic %s would delete the retries of %s", topic), t)
			}
		}
	}
	// A Java broker tells only some of its delayed messages, so an error is no reason to reject.
	// Max also bounds the counts, of which each broker has one for its timers and one for each level.
	delayed, _ := pending.Delayed(ctx, a, waitwire.Query{Topic: topic, Max: waitwire.MaxMax})
	for _, c := range delayed.Counts {
		i := slices.IndexFunc(brokers, func(b admin.Broker) bool { return b.Name == c.BrokerName })
		if i < 0 || c.Topic != topic {
			continue
		}
		harm := phrase.Of("deleting topic %s would leave %s with a delay and no topic", topic)
		if erase {
			harm = erasesDelayed()
		} else if c.Level == 0 && delayed.AtMost {
			harm = phrase.Of(`deleting topic %[1]s would leave %[3]s with a delay and no topic; the count includes recalled ones, and "gantry admin delayed -t %[2]s" lists those that still wait`, topic, admin.ShellWord(topic))
		}
		stakes.Add(brokers[i], harm, harms.Tally{Messages: c.Count, Unread: c.Count, Err: nil})
	}
	return stakes
}

func erasesDelayed() phrase.Phrase {
	return phrase.Of("the erasure would also delete up to %s with a delay")
}

// RemoveTopic is DeleteTopic for some masters of one cluster. A name server can only forget a topic
// for a whole cluster, so the brokers that keep the topic are made to register it again.
func RemoveTopic(ctx context.Context, a *admin.Admin, brokers []admin.Broker, topic string) error {
	copies, err := catalog.TopicCopies(ctx, a.Everywhere(), topic)
	if admin.Failed(err) { // a broker that is down registers when it returns
		return err
	}
	others := slices.DeleteFunc(catalog.BrokersOf(catalog.Existing(copies)), func(other admin.Broker) bool {
		return slices.ContainsFunc(brokers, func(b admin.Broker) bool { return b.Name == other.Name || b.Cluster != other.Cluster })
	})
	if err := a.DeleteTopic(ctx, brokers, topic); err != nil {
		return err
	}
	return admin.OnMasters(others, func(b admin.Broker) error { return registerAgain(ctx, a, b, topic) })
}

// registerAgain makes a broker that has a topic register it, by an update that changes nothing.
func registerAgain(ctx context.Context, a *admin.Admin, b admin.Broker, topic string) error {
	t, ok, err := a.TopicConfigAt(ctx, b.Addr, topic)
	if t.Attributes = nil; ok {
		err = a.UpdateTopic(ctx, b.Addr, t)
	}
	if err != nil {
		return fmt.Errorf("topic %s has no route to broker %s until that registers again: %w", topic, b.Name, err)
	}
	return nil
}

// WeighPurge returns the stakes of a purge at some masters. It fails if one of them cannot purge.
func WeighPurge(ctx context.Context, a *admin.Admin, brokers []admin.Broker, req remoting.PurgeTopicRequest) (stakes harms.Stakes, err error) {
	req.DryRun = true
	for _, b := range brokers {
		ended, err := a.PurgeWithRetries(ctx, b.Addr, req)
		if err != nil {
			return nil, fmt.Errorf("nothing was purged: broker %s: %w", b.Name, err)
		}
		held := harms.StockAt(ctx, a, b, req.Topic)
		if req.Before != math.MaxInt64 {
			held = harms.StoredBefore(ctx, a, held, time.UnixMilli(req.Before))
		}
		stakes.AddUnread(b, phrase.Of("the purge would delete %s"), held.Tally())
		stakes.Add(b, phrase.Of("the purge would end the retries of %s"), harms.Tally{Messages: ended.Retries, Unread: ended.Retries})
	}
	if req.Erase {
		delayed, err := pending.Delayed(ctx, a, waitwire.Query{Topic: req.Topic, Max: waitwire.MaxMax})
		if admin.Failed(err) {
			return nil, fmt.Errorf("nothing was purged: count the delayed messages: %w", err)
		}
		for _, c := range delayed.Counts {
			i := slices.IndexFunc(brokers, func(b admin.Broker) bool { return b.Name == c.BrokerName })
			if i >= 0 && c.Topic == req.Topic { // with a time, the count includes the later ones
				stakes.Add(brokers[i], erasesDelayed(), harms.Tally{Messages: c.Count, Unread: c.Count})
			}
		}
	}
	return stakes, nil
}

// WeighGroupDeletion returns the stakes of deleting a group from some masters.
func WeighGroupDeletion(ctx context.Context, a *admin.Admin, brokers []admin.Broker, group string) (stakes harms.Stakes) {
	for _, b := range brokers {
		harm := phrase.Of("deleting group %s would drop its offsets and its backlog of %s", group)
		g, _, err := a.GroupConfigAt(ctx, b.Addr, group)
		named, _ := metadata.KeepsUnread(&g)
		backlog := harms.WaitingAt(ctx, a, b, group, func(topic string) bool { return !slices.Contains(named, topic) })
		backlog.Err = cmp.Or(backlog.Err, err)
		stakes.Add(b, harm, backlog)
		if l, isLite := metadata.LiteGroupOf(&g); isLite {
			named = append(named, l.Parent)
		}
		for _, topic := range named {
			stakes.Add(b, harm, catalog.UnreadBy(ctx, a, b, group, topic))
		}
		stakes.Add(b, phrase.Of("deleting group %s would delete %s among its dead letters", group), catalog.UnreadBy(ctx, a, b, group, metadata.DLQTopic(group)))
		if online, _ := a.ConsumersAt(ctx, b.Addr, group); len(online) > 0 { // WaitingAt has reported an error
			stakes.AddAlways(b, phrase.Of("group %s has members online, which would lose their place with a backlog of %s", group), backlog)
		}
	}
	return stakes
}

// RemoveGroup deletes a group from some masters of one cluster, with its offsets, retries and dead letters.
func RemoveGroup(ctx context.Context, a *admin.Admin, brokers []admin.Broker, group string) error {
	if err := admin.OnMasters(brokers, func(b admin.Broker) error { return a.DeleteGroupAt(ctx, b.Addr, group, true) }); err != nil {
		return err
	}
	return errors.Join(RemoveTopic(ctx, a, brokers, metadata.RetryTopic(group)), RemoveTopic(ctx, a, brokers, metadata.DLQTopic(group)))
}
