package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// When a time is restored, the log goes beyond the moment of the tables. Its last records may then
// be of a topic that was created since, or deleted and created again. With the old tables such a
// topic would mix with the earlier one of its name, and its groups would skip the new messages.

const topicsMember = "topicConfigTable"

// laterTopics is what the records after the tables' moment say about their topics.
type laterTopics struct {
	used    map[string]bool
	renewed map[string]bool // deleted and created again
	removed removals.Table  // where, as far as that is known
	// deletedLater are the used topics whose last removal follows all their restored records.
	deletedLater []string
}

// followTopics adapts the tables to the records that are later than they.
func (r *restore) followTopics(ctx context.Context) error {
	if len(r.plan.parts) == 1 {
		return nil
	}
	later := r.plan.parts[len(r.plan.parts)-1].point
	var theirs removals.Content
	if err := r.parseTable(ctx, later, statefile.Removals.Name, &theirs); err != nil {
		return err
	}
	openOffsets := metadata.OpenOffsets
	if r.Tables.Shape.LightQueues {
		openOffsets = metadata.OpenLightOffsets
	}
	offsets, err := openOffsets(r.fs, filepath.Join(r.dir, statefile.Dir), nil)
	if err != nil {
		return err
	}
	topics, err := r.findLaterTopics(ctx, theirs, offsets)
	if err != nil {
		return err
	}
	if offsets.DeleteTopics(slices.Collect(maps.Keys(topics.renewed))) > 0 {
		if err := offsets.Save(); err != nil {
			return err
		}
	}
	if len(topics.removed) > 0 {
		own, err := removals.Load(r.fs, r.dir, r.files().dirs)
		if err != nil {
			return err
		}
		all := make(removals.Table)
		maps.Copy(all, own.Table)
		maps.Copy(all, topics.removed)
		if err := removals.Save(r.fs, r.dir, r.files().dirs, all); err != nil {
			return err
		}
	}
	return r.takeTopicEntries(ctx, later, topics)
}

// findLaterTopics reads the records after the tables' moment. theirs are the removals of a later restore point.
func (r *restore) findLaterTopics(ctx context.Context, theirs removals.Content, offsets *metadata.Offsets) (laterTopics, error) {
	t := laterTopics{used: make(map[string]bool), renewed: make(map[string]bool), removed: make(removals.Table)}
	var own removals.Content
	if err := r.parseTable(ctx, r.Tables, statefile.Removals.Name, &own); err != nil {
		return t, err
	}
	note := func(topic string, queueID int32, offset message.QueueOffset, at message.PhysicalOffset) {
		t.used[topic] = true
		// A removal that no record follows may be later than the time, and is not applied.
		if end := theirs.LastUpTo(topic, at); end > own.Table[topic] {
			t.renewed[topic], t.removed[topic] = true, end
		}
		// The later restore point may lack the earlier removals of a topic, and has none from a Java broker.
		if offset == 0 && !t.renewed[topic] {
			for _, group := range offsets.Groups(topic) {
				if consumed, _ := offsets.Query(group, topic, queueID); consumed > 0 {
					t.renewed[topic] = true
				}
			}
		}
	}
	err := walk(ctx, r.files(), r.shape().LogFileSize, r.Tables.LogEnd, r.LogEnd, func(_ logwalk.Item, v *message.View) bool {
		if v == nil || !v.SysFlag.Queued() {
			return true
		}
		note(v.Topic(), v.QueueID, v.QueueOffset, v.PhysicalOffset)
		for _, u := range derive.LightUnitsOf(v) {
			if !u.Doubtful {
				note(u.Name, u.QueueID, u.Base, v.PhysicalOffset)
			}
		}
		return true
	})
	if err != nil {
		return t, err
	}
	for topic := range t.used {
		if theirs.Table[topic] > max(own.Table[topic], t.removed[topic]) && !message.IsLight(topic) {
			t.deletedLater = append(t.deletedLater, topic)
		}
	}
	replaced, err := r.findReplacedRemovals(ctx, t.deletedLater, own.Table)
	for topic, at := range replaced {
		t.renewed[topic], t.removed[topic] = true, max(at, t.removed[topic])
	}
	return t, err
}

// takeTopicEntries gives new and renewed topics their entries from a later restore point.
func (r *restore) takeTopicEntries(ctx context.Context, later *Point, topics laterTopics) error {
	var file map[string]json.RawMessage
	var own, theirs struct {
		Topics map[string]json.RawMessage `json:"topicConfigTable"`
	}
	for _, read := range []struct {
		from *Point
		into any
	}{{r.Tables, &file}, {r.Tables, &own}, {later, &theirs}} {
		if err := r.parseTable(ctx, read.from, statefile.Topics.Name, read.into); err != nil {
			return err
		}
	}
	if own.Topics == nil {
		file, own.Topics = make(map[string]json.RawMessage), make(map[string]json.RawMessage)
	}
	changed := false
	for topic := range topics.used {
		if entry := theirs.Topics[topic]; entry != nil && (own.Topics[topic] == nil || topics.renewed[topic]) {
			own.Topics[topic], changed = entry, true
			r.newTopics = append(r.newTopics, topic)
		} else if topics.renewed[topic] && own.Topics[topic] != nil { // the broker rebuilds it from its queues
			delete(own.Topics, topic)
			changed = true
		}
	}
	for _, topic := range slices.Sorted(slices.Values(topics.deletedLater)) {
		if own.Topics[topic] == nil {
			r.Unconfigured = append(r.Unconfigured, topic)
		}
	}
	if !changed {
		return nil
	}
	var err error
	if file[topicsMember], err = json.Marshal(own.Topics); err != nil {
		return err
	}
	content, err := json.Marshal(file)
	if err != nil {
		return err
	}
	old := r.Tables.table(statefile.Topics.Name)
	return r.writeTable(statefile.Topics.Name, javajson.AddChecksum(content), old != nil && old.Private)
}

// parseTable decodes a table of a restore point into v, unless the restore point lacks it. A restore point has a .bak only in place of its file.
func (r *restore) parseTable(ctx context.Context, c *Point, name string, v any) error {
	t := c.table(name + bakSuffix)
	if t == nil {
		t = c.table(name)
	}
	if t == nil {
		return nil
	}
	content, found, err := r.readTable(ctx, c, *t)
	if !found {
		return err
	}
	if content, _, err = javajson.Verify(content); err == nil {
		err = javajson.Unmarshal(content, v)
	}
	if err != nil {
		return fmt.Errorf("%s of restore point %d: %w; name a restore point instead of a time", t.Name, c.Number, err)
	}
	return nil
}
