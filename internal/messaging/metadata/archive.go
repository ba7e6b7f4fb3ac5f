package metadata

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/remoting"
)

// AttrArchiveID is the attribute in which the broker names the generations of a topic's archive:
// the one that it writes, and then those that it only reads, the newest first.
const (
	AttrArchiveID      = "archive.id"
	ArchiveIDSeparator = ":"
)

// SplitArchiveID returns the parts of a value of AttrArchiveID. own may be "".
func SplitArchiveID(value string) (own string, inherited []string) {
	ids := strings.Split(value, ArchiveIDSeparator)
	return ids[0], slices.DeleteFunc(ids[1:], func(id string) bool { return checkArchiveID(id) != nil })
}

// NamesArchive reports whether a topic reads the generation with this id.
func NamesArchive(c *remoting.TopicConfig, id string) bool {
	return slices.Contains(strings.Split(c.Attributes[AttrArchiveID], ArchiveIDSeparator), id)
}

func checkArchiveID(value string) error {
	for id := range strings.SplitSeq(strings.TrimPrefix(value, ArchiveIDSeparator), ArchiveIDSeparator) {
		if _, err := strconv.ParseUint(id, 16, 64); err != nil || len(id) != 16 || id != strings.ToLower(id) {
			return invalid(strconv.Quote(id), " is not an id that gantry archive ls shows")
		}
	}
	return nil
}

// keepArchiveID limits what an update does to AttrArchiveID. Tools copy attributes between brokers
// and clusters. So an update never replaces the broker's value, and where there is none, the
// generations that it names are only read.
func keepArchiveID(updated, current map[string]string) {
	switch value, ok := updated[AttrArchiveID]; {
	case !ok:
	case current[AttrArchiveID] != "":
		updated[AttrArchiveID] = current[AttrArchiveID]
	default:
		updated[AttrArchiveID] = ArchiveIDSeparator + strings.TrimPrefix(value, ArchiveIDSeparator)
	}
}

// restoresPolicy reports whether a change gives a topic its cleanup policy back together with its
// archive. A topic that was made from its queues has lost both, and cannot be created again.
func restoresPolicy(change string, current, changes map[string]string) bool {
	return change == "+"+AttrCleanupPolicy && changes["+"+AttrArchiveID] != "" && current[AttrCleanupPolicy] == "" && current[AttrArchiveID] == ""
}

// ReplaceArchiveID sets a topic's AttrArchiveID if it still is old, and reports whether it was.
func (t *Topics) ReplaceArchiveID(name, old, value string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	e, ok := t.table.get(name)
	if ok = ok && len(e.config.Attributes) > 0 && e.config.Attributes[AttrArchiveID] == old; ok {
		t.putLocked(e.with(func(c *remoting.TopicConfig) {
			c.Attributes = maps.Clone(c.Attributes)
			c.Attributes[AttrArchiveID] = value
		}))
	}
	return ok
}

// Recreate creates a deleted topic exactly as it was, with the generations of its archive.
func (t *Topics) Recreate(config remoting.TopicConfig) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, exists := t.table.get(config.TopicName); exists {
		return invalid("topic ", config.TopicName, " exists")
	}
	return t.recreateLocked(config)
}

// Reinstate gives a topic exactly the configuration that next returns for the present one. That is nil
// if the topic does not exist. next must not call t.
func (t *Topics) Reinstate(name string, next func(now *remoting.TopicConfig) remoting.TopicConfig) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	old, exists := t.table.get(name)
	if !exists {
		return t.recreateLocked(next(nil))
	}
	t.putLocked(&topicEntry{config: next(&old.config), unknown: old.unknown, sizedAt: nowMillis()})
	return nil
}

// Plain returns the configuration of a topic of which only the name is known. It has one queue.
func Plain(name string) remoting.TopicConfig {
	return newTopic(name, 1, remoting.PermRead|remoting.PermWrite)
}

func (t *Topics) recreateLocked(config remoting.TopicConfig) error {
	name := config.TopicName
	if t.table.len() >= MaxTopics {
		return fmt.Errorf("topic %s: %w", name, ErrFull)
	}
	if err := cmp.Or(ValidTopic(name), t.claim(name)); err != nil {
		return err
	}
	t.putLocked(&topicEntry{config: config, sizedAt: nowMillis()})
	return nil
}

// WithRetention returns the topics that have an attribute about how long their messages are kept.
func (t *Topics) WithRetention() (names []string) {
	for name, e := range t.table.all() {
		if a := e.config.Attributes; a[AttrCleanupPolicy] == PolicyCompaction || a[AttrReserveTime] != "" || a[AttrArchiveID] != "" {
			names = append(names, name)
		}
	}
	return names
}

// Updated returns a topic with the attributes that Update would give it. old is nil for a new topic.
// If Update would reject the attributes, the result has none.
func Updated(old, update *remoting.TopicConfig) *remoting.TopicConfig {
	var current map[string]string
	if old != nil {
		current = old.Attributes
	}
	next := *update
	next.Attributes, _ = alter(topicAttributes, current, update.Attributes, old == nil)
	return &next
}
