package metadata

import (
	"maps"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// The mark of a draining broker is in the attributes of a topic that every broker has and no request
// changes. So it is saved and replicated with the topics, and a Java broker keeps it without reading it.
const (
	drainTopic      = SelfTestTopic
	attrDrainSince  = "drain.since" // ms since 1970
	attrDrainForced = "drain.forced"
	// attrDrainClosed repeats attrDrainSince. It counts only then, since it may be left from another drain.
	attrDrainClosed = "drain.closed"
)

// A Drain is the mark of a broker that is being taken out of its cluster. It is immutable.
type Drain struct {
	Since  int64 // ms since 1970, by the clock of the master that set it
	Forced bool
	Closed bool      // the broker takes no more sends, whatever the time
	Seen   time.Time // when this process first had the mark
}

// Drain returns the mark, or nil. It takes no lock.
func (t *Topics) Drain() *Drain { return t.drain.Load() }

// HasDrainMark reports whether a broker's table of topics has the mark, whether or not the broker enforces it.
func HasDrainMark(topics map[string]remoting.TopicConfig) bool {
	return topics[drainTopic].Attributes[attrDrainSince] != ""
}

// BeginDrain sets the mark. One that is there keeps its time, and stays forced if it is.
func (t *Topics) BeginDrain(now int64, forced bool) {
	t.changeDrain(func(attributes map[string]string) {
		if attributes[attrDrainSince] == "" {
			attributes[attrDrainSince] = strconv.FormatInt(now, 10)
		}
		if forced {
			attributes[attrDrainForced] = "true"
		}
	})
}

// CloseDrain sets Closed, if the mark is still that of the drain which began at since.
func (t *Topics) CloseDrain(since int64) {
	t.changeDrain(func(attributes map[string]string) {
		if d := t.Drain(); d != nil && d.Since == since {
			attributes[attrDrainClosed] = attributes[attrDrainSince]
		}
	})
}

// EndDrain removes the mark.
func (t *Topics) EndDrain() { t.changeDrain(deleteDrain) }

func deleteDrain(attributes map[string]string) {
	delete(attributes, attrDrainSince)
	delete(attributes, attrDrainForced)
	delete(attributes, attrDrainClosed)
}

func (t *Topics) changeDrain(change func(attributes map[string]string)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	old, _ := t.table.get(drainTopic) // built-in topics are never removed
	attributes := make(map[string]string)
	maps.Copy(attributes, old.config.Attributes)
	change(attributes)
	if !maps.Equal(attributes, old.config.Attributes) {
		t.putLocked(old.with(func(c *remoting.TopicConfig) { c.Attributes = attributes }))
	}
}

// readDrainLocked makes Drain agree with the table.
func (t *Topics) readDrainLocked() {
	e, ok := t.table.get(drainTopic)
	if !ok || e.config.Attributes[attrDrainSince] == "" {
		t.drain.Store(nil)
		return
	}
	d := &Drain{Forced: e.config.Attributes[attrDrainForced] == "true", Seen: time.Now()}
	d.Closed = e.config.Attributes[attrDrainClosed] == e.config.Attributes[attrDrainSince]
	d.Since, _ = strconv.ParseInt(e.config.Attributes[attrDrainSince], 10, 64) // a corrupt time counts as long ago
	if old := t.drain.Load(); old != nil && old.Since == d.Since {
		d.Seen = old.Seen
	}
	t.drain.Store(d)
}

// withoutDrain returns the attributes of a topic but for those of the mark.
func withoutDrain(c *remoting.TopicConfig) map[string]string {
	if c.TopicName != drainTopic {
		return c.Attributes
	}
	others := maps.Clone(c.Attributes)
	deleteDrain(others)
	return others
}
