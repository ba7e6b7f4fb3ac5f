package store

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/message"
)

// checkNames rejects a topic and queue id that cannot name a queue's directory.
// It is the rule for names that are already in the log.
func checkNames(topic string, queueID int32) error {
	switch {
	case topic == "" || topic == "." || topic == "..":
		return illegal("topic", "is %q", topic)
	case !utf8.ValidString(topic):
		return illegal("topic", "is not UTF-8")
	case strings.ContainsAny(topic, "/\\\x00"):
		return illegal("topic", "holds a separator or NUL: %q", topic)
	case queueID < 0:
		return illegal("queueId", "is %d", queueID)
	}
	return nil
}

// checkLightName is checkNames for a light queue. Its name comes from a
// property, so the record format does not bound its length.
func checkLightName(name string) error {
	switch {
	case !message.IsLight(name):
		return illegal(message.PropInnerMultiDispatch, "names %q, which is no light queue", name)
	case len(name) > consumequeue.MaxTopicBytes:
		return illegal(message.PropInnerMultiDispatch, "has a name of %d bytes, at most %d", len(name), consumequeue.MaxTopicBytes)
	}
	return checkNames(name, 0)
}

// checkNewNames is checkNames for a new message: it also rejects control
// characters. Stored topics that have them are still read, delivered to and
// removed.
func checkNewNames(topic string, queueID int32) error {
	if base.IsPlainName(topic) && queueID >= 0 {
		return checkNotCorrection(topic)
	}
	return cmp.Or(checkNames(topic, queueID), checkNoControl("topic", topic))
}

func checkNoControl(field, name string) error {
	if strings.ContainsFunc(name, unicode.IsControl) {
		return illegal(field, "holds a control character: %q", name)
	}
	return nil
}

// checkRemovable rejects the topics whose removal would lose delayed messages. A store that does not
// run timers respects those that an earlier opening has left.
func (s *Store) checkRemovable(topic string) error {
	holdsTimers := topic == message.TimerTopic && (s.opts.Timers || s.timers.HasCheckpoint())
	if topic == message.ScheduleTopic || holdsTimers {
		return illegal("topic", "is where delayed messages wait")
	}
	return checkNames(topic, 0)
}

func checkPurgeable(topic string) error {
	switch {
	case topic == message.ScheduleTopic || topic == message.TimerTopic:
		return illegal("topic", "is where delayed messages wait")
	case message.IsLight(topic):
		return illegal("topic", "is a light queue; purge the topic that its messages were sent to")
	}
	return checkNames(topic, 0)
}

// ClaimTopic reserves the name of a topic until the store is closed or the topic removed,
// as the first Put does. On a file system that ignores case it fails with
// ErrMessageIllegal if another topic differs from this one only in case.
func (s *Store) ClaimTopic(topic string) error {
	if !s.queues.Folders.IgnoresCase() {
		return nil
	}
	// A group's retries and dead letters have to be stored whatever the group is called.
	if strings.HasPrefix(topic, message.RetryPrefix) || strings.HasPrefix(topic, message.DLQPrefix) {
		return nil
	}
	if err := s.queues.Folders.Claim(topic); err != nil {
		return illegal("topic", "%v", err)
	}
	return nil
}

// checkDestinations checks the name of every queue that a message will reach, now or
// after its delay, when it could no longer be rejected. A new message claims the names.
func (s *Store) checkDestinations(m *message.Message, isNew bool) error {
	if err := checkNewNames(m.Topic, m.QueueID); err != nil {
		return err
	}
	claims := isNew && s.queues.Folders.IgnoresCase()
	if claims {
		if err := s.ClaimTopic(m.Topic); err != nil {
			return err
		}
	}
	if m.Topic == message.ScheduleTopic {
		topic, _ := m.Properties.Get(message.PropRealTopic)
		return checkNoControl(message.PropRealTopic, topic)
	}
	if !s.opts.LightQueues || !m.SysFlag.Queued() || !message.AllowsLightQueues(m.Topic) {
		return nil
	}
	if names, ok := m.Properties.Get(message.PropInnerMultiDispatch); ok {
		for name := range message.Split(names, message.LightQueueSep) {
			if err := cmp.Or(checkLightName(name), checkNoControl(message.PropInnerMultiDispatch, name)); err != nil {
				return err
			}
			if !claims {
				continue
			}
			if err := s.ClaimTopic(name); err != nil {
				return err
			}
		}
	}
	return nil
}
