package changes

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/opserr"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

// DeleteTopic deletes topics with their queues, lite topics, consumer offsets and popped messages.
// The messages can be found by id and key until they expire; beginTopics decides where a new topic
// of such a name begins. If one name is rejected, nothing is deleted.
func (e *Editor) DeleteTopic(ctx context.Context, topics ...string) error {
	e.env.Archive.CopyBeforeDeletion(ctx, topics)
	return e.deleteMakingRoom(ctx, topics, false, func() {})
}

// EraseTopic is DeleteTopic that RestoreTopic cannot undo, and after which no message is found by id or key.
// It includes delayed messages, open transactions, retries and dead letters. The topic may have been deleted already.
func (e *Editor) EraseTopic(ctx context.Context, topic string) error {
	if !e.env.IsMaster() {
		return opserr.ErrChangeAtMaster
	}
	if err := e.checkDeletable([]string{topic}); err != nil {
		return err
	}
	if err := e.env.Archive.CheckErasable(ctx, topic); err != nil {
		return fmt.Errorf("topic %s is not deleted, because its archive cannot be erased now: %w", topic, err)
	}
	if err := e.env.CheckCopiesErasable(ctx, topic, math.MaxInt64); err != nil {
		return err
	}
	return e.eraseWithCopies(ctx, topic, math.MaxInt64, func(noteEnded func()) error {
		return e.deleteMakingRoom(ctx, []string{topic}, true, noteEnded)
	})
}

// deleteMakingRoom deletes topics, also if their archives have left no room for the tables that
// record a deletion. It then purges those archives first, which needs no room. That takes nothing
// from the operator, because a full disk erases the archive of a deleted topic at once anyway.
// noteEnded is called while the deleted topics cannot be created again.
func (e *Editor) deleteMakingRoom(ctx context.Context, topics []string, erase bool, noteEnded func()) error {
	attempt := func() error {
		return e.administerClaimed(ctx, topics, func() error { return e.deleteTopics(topics, erase, noteEnded) })
	}
	err := attempt()
	if !errors.Is(err, base.ErrDiskFull) || e.env.IsArchiveShared || !slices.ContainsFunc(topics, e.env.Archive.Covers) {
		return err
	}
	for _, topic := range topics {
		if _, purgeErr := e.env.Archive.PurgeArchive(ctx, archived.Purge{Topic: topic, Before: math.MaxInt64, Erase: erase}); purgeErr != nil {
			return errors.Join(err, purgeErr)
		}
	}
	if err := attempt(); err != nil {
		return fmt.Errorf("the archived messages are purged, but the deletion has failed: %w", err)
	}
	return nil
}

func (e *Editor) checkDeletable(topics []string) error {
	if len(topics) == 0 || slices.ContainsFunc(topics, isBlank) {
		return opserr.Errorf(opserr.ErrInvalid, "The specified topic is blank.")
	}
	if i := slices.IndexFunc(topics, e.env.Topics.IsSystem); i >= 0 {
		_, refusal := e.env.Topics.Delete(topics[i])
		return opserr.InvalidParameter(refusal)
	}
	return nil
}

func (e *Editor) deleteTopics(topics []string, erase bool, noteEnded func()) error {
	if err := e.checkDeletable(topics); err != nil {
		return err
	}
	if err := e.env.Replication.SaveExpiredEnds(topics); err != nil {
		return err
	}
	defer e.deleted.beginDeletion(topics)()
	defer noteEnded()
	err := e.env.Archive.NoteDeletion(topics, erase)
	if err != nil {
		return err
	}
	noteDeletion := e.env.Undo.BeginDeletion(topics, erase)
	for i, topic := range topics {
		if err = e.deleteConfig(topic); err != nil {
			topics = topics[:i]
			break
		}
	}
	err = errors.Join(err, e.deleteContents(topics), noteDeletion(), e.env.Offsets.Save(), e.env.Topics.Commit())
	if err != nil || !erase {
		return err
	}
	return e.env.Replication.PurgeRemoved(context.Background(), topics)
}

func isBlank(name string) bool { return strings.TrimSpace(name) == "" }

func (e *Editor) deleteConfig(topic string) error {
	if err := e.env.Static.Delete(topic); err != nil {
		return err
	}
	existed, err := e.env.Topics.Delete(topic)
	if existed {
		e.env.Log.Info("topic deleted", "topic", topic)
	}
	return opserr.InvalidParameter(err)
}

// deleteContents deletes all of the topics but their configurations.
func (e *Editor) deleteContents(topics []string) (err error) {
	deleted := base.SetOf(topics)
	var stored, retries []string
	owners := make(map[string]bool)
	for topic := range deleted {
		if group, ok := e.deletedOwnerOf(topic); ok {
			owners[group] = true
		}
	}
	// A message that is still in flight for a deleted group would create its retry topic again.
	e.env.DropReaders(func(group, topic string) bool { return deleted[topic] || owners[group] })
	for group := range owners {
		retries = append(retries, e.allPopRetries(group)...)
	}
	for topic := range deleted {
		groups := e.env.Offsets.Groups(topic)
		for _, group := range groups {
			retries = append(retries, e.popRetries(group, topic)...)
		}
		if !message.IsLight(topic) {
			e.noteDeleted(topic, groups)
			stored = append(stored, topic)
		}
	}
	err = e.deletePopRetries(retries)
	e.env.Offsets.DeleteTopics(topics)
	return errors.Join(err, e.removeQueues(stored...), e.removeLight(deleted))
}

// deletedOwnerOf returns the deleted group whose retry topic for pulls has this name. Tools delete that
// topic after the group, also if they keep its offsets, and mean all of its retries.
func (e *Editor) deletedOwnerOf(topic string) (group string, ok bool) {
	group, isRetry := strings.CutPrefix(topic, message.RetryPrefix)
	_, exists := e.env.Groups.Get(group)
	return group, isRetry && !exists
}

// allPopRetries is popRetries for all topics of a group.
func (e *Editor) allPopRetries(group string) (names []string) {
	for _, topic := range e.env.Offsets.Topics(group) {
		names = append(names, e.popRetries(group, topic)...)
	}
	return names
}

// removeLight removes the LMQs that are among the deleted topics, or are lite topics of those.
func (e *Editor) removeLight(deleted map[string]bool) error {
	if e.env.HasLightQueues {
		e.env.AwaitDispatch(context.Background())
	}
	var names []string
	for _, q := range e.env.Store.LightQueues("") {
		if deleted[q.Topic] || deleted[metadata.ParentOf(q.Topic)] {
			names = append(names, q.Topic)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return e.env.Store.RemoveTopics(context.Background(), names, e.ForgetLight)
}

// ForgetLight drops what the groups know of removed LMQs. The store calls it before it lets the
// next message create such an LMQ again, so no old offset can skip that message.
func (e *Editor) ForgetLight(names []string) error {
	removed := base.SetOf(names)
	e.env.DropReaders(func(_, topic string) bool { return removed[topic] })
	e.env.Offsets.DeleteTopics(names)
	e.env.LightRemoved(names)
	return e.env.Offsets.Save()
}

// DeleteGroup is DeleteGroups for one group.
func (e *Editor) DeleteGroup(name string, withOffsets bool) error {
	return e.deleteGroups([]string{name}, withOffsets)
}

// DeleteGroups deletes consumer groups. If withOffsets is set, and always for a lite group, it also
// deletes their offsets, popped messages in flight and POP retry topics. If one name is rejected,
// nothing is deleted.
func (e *Editor) DeleteGroups(names []string, withOffsets bool) error {
	if len(names) == 0 || slices.ContainsFunc(names, isBlank) {
		return opserr.Errorf(opserr.ErrInvalid, "The specified group is blank.")
	}
	return e.deleteGroups(names, withOffsets)
}

func (e *Editor) deleteGroups(names []string, withOffsets bool) error {
	ctx, before := context.Background(), e.env.Topics.Changes()
	return e.env.Publisher.AdministerThen(ctx, func() error {
		if i := slices.IndexFunc(names, metadata.HasOwnOffsets); i >= 0 {
			return opserr.OwnOffsets(names[i])
		}
		cleared := make(map[string]bool)
		for _, name := range names {
			if withOffsets || e.env.IsLiteGroup(name) {
				cleared[name] = true
			}
			e.env.Groups.Delete(name)
		}
		return errors.Join(e.clearGroups(cleared), e.env.Groups.Save(), e.env.Offsets.Save())
	}, func() {
		if e.env.Topics.Changes() != before {
			e.env.Publisher.registerTopics(ctx)
		}
	})
}

// clearGroups deletes the progress and the lite subscriptions of groups.
func (e *Editor) clearGroups(groups map[string]bool) (err error) {
	e.env.DropLiteClients(groups)
	e.env.DropReaders(func(group, _ string) bool { return groups[group] })
	before := e.env.Topics.Changes()
	var retries []string
	for name := range groups {
		retries = append(retries, e.allPopRetries(name)...)
	}
	err = e.deletePopRetries(retries)
	if e.env.Topics.Changes() != before {
		e.saveTopics()
	}
	for name := range groups {
		e.env.Offsets.DeleteGroup(name)
	}
	return err
}

// popRetries returns the retry topics of a group that pops a topic, unless another group uses a topic
// of the same name.
func (e *Editor) popRetries(group, topic string) (names []string) {
	for _, name := range popwire.RetryTopics(group, topic) {
		if t, exists := e.env.Topics.Get(name); !exists || t.ReadQueueNums == 0 {
			continue
		}
		_, pulled := e.env.Groups.Get(strings.TrimPrefix(name, message.RetryPrefix))
		if !pulled && !slices.ContainsFunc(e.env.Offsets.Groups(name), func(g string) bool { return g != group }) {
			names = append(names, name)
		}
	}
	return names
}

// deletePopRetries deletes results of popRetries. They are removed together, because each removal of
// queues writes files that grow with the number of removed topics.
func (e *Editor) deletePopRetries(names []string) error {
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	names = slices.Compact(names)
	errs := []error{e.env.Archive.NoteDeletion(names, false)}
	for _, name := range names {
		_, err := e.env.Topics.Delete(name)
		errs = append(errs, err)
		e.env.Offsets.DeleteTopic(name)
		e.env.Publisher.withdrawLater(name)
	}
	return errors.Join(append(errs, e.removeQueues(names...))...)
}
