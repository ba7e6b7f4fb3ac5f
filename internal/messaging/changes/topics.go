package changes

import (
	"context"
	"errors"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Topic returns the configuration of a topic. The caller must not change it.
func (e *Editor) Topic(name string) (*remoting.TopicConfig, error) {
	if t, ok := e.env.Topics.Get(name); ok {
		return t, nil
	}
	return nil, opserr.Errorf(opserr.ErrNoTopic, "No topic in this broker. topic: %s", name)
}

// UpdateTopics creates or changes topics; see metadata.Topics.Update. It stops at
// the first that is rejected and keeps those before it, as RocketMQ does.
func (e *Editor) UpdateTopics(ctx context.Context, topics ...remoting.TopicConfig) error {
	return e.administerTopics(ctx, false, topics)
}

// ForceTopics is UpdateTopics for an administrator who accepts that queues without readers hide messages.
func (e *Editor) ForceTopics(ctx context.Context, topics ...remoting.TopicConfig) error {
	return e.administerTopics(ctx, true, topics)
}

func (e *Editor) administerTopics(ctx context.Context, mayHide bool, topics []remoting.TopicConfig) error {
	names := make([]string, len(topics))
	for i, t := range topics {
		names[i] = t.TopicName
	}
	return e.administerClaimed(ctx, names, func() error {
		if i := slices.IndexFunc(topics, e.resizesStatic); i >= 0 {
			return errors.Join(e.updateTopics(mayHide, topics[:i]...), opserr.Errorf(opserr.ErrInvalid,
				"topic %s is static, so its mapping decides its queues: change them with updateStaticTopic, and give their present numbers here", topics[i].TopicName))
		}
		return e.updateTopics(mayHide, topics...)
	})
}

// resizesStatic reports whether t changes the number of queues of a static topic. Clients would see
// no added queue, and could not use a dropped one.
func (e *Editor) resizesStatic(t remoting.TopicConfig) bool {
	old, ok := e.env.Topics.Get(t.TopicName)
	return ok && e.env.Static.Get(t.TopicName) != nil && (t.ReadQueueNums != old.ReadQueueNums || t.WriteQueueNums != old.WriteQueueNums)
}

func (e *Editor) updateTopics(mayHide bool, topics ...remoting.TopicConfig) error {
	e.beginListed(topics)
	var refused error
	var updates []undo.Update
	for _, t := range topics {
		if refused = e.checkArchivable(&t); refused != nil {
			break
		}
		if refused = e.checkWindow(&t, e.env.Static.Get(t.TopicName) != nil); refused != nil {
			break
		}
		if !mayHide {
			if refused = e.checkHiddenQueues(&t); refused != nil {
				break
			}
		}
		before, existed := e.env.Topics.Get(t.TopicName)
		var after *remoting.TopicConfig
		if after, refused = e.env.Topics.Update(t); refused != nil {
			break
		}
		if existed {
			updates = append(updates, undo.Update{Before: before, After: after})
		}
	}
	e.env.Undo.NoteUpdates(updates...)
	defer e.env.Archive.TopicsChanged()
	return errors.Join(opserr.InvalidParameter(refused), e.env.Topics.Commit())
}

// RemoveUnusedTopics removes the queues of topics that are no longer configured.
func (e *Editor) RemoveUnusedTopics() error {
	return e.env.Publisher.Administer(context.Background(), e.removeUnusedTopics)
}

func (e *Editor) removeUnusedTopics() error {
	for _, topic := range e.storedTopics() {
		// Check each topic just before its removal: removals take time, and a topic may be created
		// meanwhile.
		if message.IsLight(topic) || !e.env.Topics.IsUnused(topic) { // an LMQ is never configured
			continue
		}
		if err := e.removeQueues(topic); err != nil {
			return err
		}
	}
	return nil
}

// removeQueues removes the queues of deleted topics and wakes their held pulls. It
// takes no context, so a client that disconnects does not interrupt it.
func (e *Editor) removeQueues(topics ...string) error {
	err := e.removeKeepingEnds(topics)
	if errors.Is(err, store.ErrMessageIllegal) { // an illegal name has no queues, but the others may
		err = nil
		if half := len(topics) / 2; half > 0 {
			return errors.Join(e.removeQueues(topics[:half]...), e.removeQueues(topics[half:]...))
		}
	}
	e.env.QueuesRemoved(topics)
	return errors.Join(err, e.env.Archive.RemoveJavaLogs(topics))
}

// saveTopics saves the topics and only logs a failure; the next Save tries again.
func (e *Editor) saveTopics() {
	if err := e.env.Topics.Commit(); err != nil {
		e.env.Log.Error("cannot save the topics", "err", err)
	}
}

// TopicsChanged saves and registers topics that the broker changed on its own, and waits for both.
// Otherwise a crash could keep a message but lose its topic, and a client that asks for the route
// right away would not find it.
func (e *Editor) TopicsChanged(ctx context.Context) {
	e.saveTopics()
	e.publishBeginnings()
	e.env.Register(ctx, e.env.Topics.Changes())
}

// checkWindow rejects an update that leaves a topic with a window for duplicates which could not be kept.
func (e *Editor) checkWindow(update *remoting.TopicConfig, isStatic bool) error {
	old, _ := e.env.Topics.Get(update.TopicName)
	window := metadata.DedupWindow(metadata.Updated(old, update))
	isNew := old == nil || window != metadata.DedupWindow(old)
	switch {
	case window == 0:
	case isStatic:
		return opserr.Errorf(opserr.ErrInvalid, "the queues of a static topic move between brokers, so topic %s cannot both be static and have a window for duplicates (%s)", update.TopicName, metadata.AttrDedup)
	case isNew && e.env.NoIndex:
		return opserr.Errorf(opserr.ErrInvalid, "a window for duplicates (%s) needs the key index; start this broker with messageIndexEnable=true", metadata.AttrDedup)
	}
	return nil
}

// checkArchivable rejects an update that asks for an archive which would not keep its promise. A
// tool may repeat what a topic already has.
func (e *Editor) checkArchivable(update *remoting.TopicConfig) error {
	old, exists := e.env.Topics.Get(update.TopicName)
	next := metadata.Updated(old, update)
	if !e.env.Archive.Copies(next) {
		return nil
	}
	isArchivedAlready := exists && e.env.Archive.Copies(old) && metadata.MessageType(old) == metadata.MessageType(next)
	if isArchivedAlready {
		return nil
	}
	switch {
	case metadata.MessageType(next) == metadata.TypeLite:
		return opserr.Errorf(opserr.ErrInvalid, "lite topics are not archived, so topic %s can be neither compacted nor kept for longer than fileReservedTime", update.TopicName)
	case lifetime.IsCompacted(next) && next.Attributes[metadata.AttrQueueType] == metadata.QueueTypeBatch:
		return opserr.Errorf(opserr.ErrInvalid, "a topic with batch queues cannot be compacted: a batch has one record for many keys")
	}
	return e.env.CheckArchiveIsShared()
}
