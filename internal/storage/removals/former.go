package removals

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/message"
)

// FormerKept is how long after its removal a topic may continue its offsets.
const FormerKept = 24 * time.Hour

// MaxOffset is far above any real queue offset, and below those that a queue has no file name for.
const MaxOffset = 1 << 56

// maxFormersCost bounds the bytes of all Formers, which are saved and copied whole. That is
// enough for some 4000 topics of eight queues.
const maxFormersCost = 1 << 20

// maxEarlier bounds Former.Earlier.
const maxEarlier = 256

// A Former says where the queues of a removed topic ended. It is never changed in place.
type Former struct {
	At   message.PhysicalOffset `json:"at"`   // of the removal
	Time int64                  `json:"time"` // of the removal, in ms since 1970
	// Ends is by queue id. It is empty once a new topic of that name has begun at 0.
	Ends map[int32]message.QueueOffset `json:"ends,omitempty"`
	// HadConsumers says that a consumer of the topic was connected at the removal.
	HadConsumers bool `json:"hadConsumers,omitempty"`
	// Continued says that a new topic continues from Ends, with batch queues if Batch is set.
	Continued bool `json:"continued,omitempty"`
	Batch     bool `json:"batch,omitempty"`
	// Restored says that the removal was taken back, wholly or in part. Ends then serves only the
	// queues that have no record left.
	Restored bool `json:"restored,omitempty"`
	// Earlier has the positions of the topic's removals before its last one, in order. A restore to a
	// moment between two removals needs them, because the log does not show where a topic was continued.
	Earlier []message.PhysicalOffset `json:"earlier,omitempty"`
}

// EarlierUpTo returns Earlier for the topic's next removal, which replaces the one at last. It leaves
// out the removals that cover no record of a log that begins at first, and those that were undone.
func (f Former) EarlierUpTo(last, first message.PhysicalOffset) (earlier []message.PhysicalOffset) {
	for _, at := range f.Earlier {
		if first < at && at < last {
			earlier = append(earlier, at)
		}
	}
	if first < last {
		earlier = append(earlier, last)
	}
	return earlier[max(len(earlier)-maxEarlier, 0):]
}

// Equal reports whether f and other say the same.
func (f Former) Equal(other Former) bool {
	return f.At == other.At && f.Time == other.Time && f.HadConsumers == other.HadConsumers &&
		f.Continued == other.Continued && f.Batch == other.Batch && f.Restored == other.Restored &&
		maps.Equal(f.Ends, other.Ends) && slices.Equal(f.Earlier, other.Earlier)
}

// IsRecent reports whether the removal is at most FormerKept before a time in ms.
func (f Former) IsRecent(now int64) bool { return now-f.Time <= FormerKept.Milliseconds() }

// Formers is by topic.
type Formers map[string]Former

// Valid returns a copy of t without the ends that no queue can have.
func (t Formers) Valid() Formers {
	valid := make(Formers, len(t))
	for topic, f := range t {
		f.Ends = maps.Clone(f.Ends)
		maps.DeleteFunc(f.Ends, func(id int32, end message.QueueOffset) bool { return id < 0 || end <= 0 || end > MaxOffset })
		valid[topic] = f
	}
	return valid
}

// Prune deletes the entries that are no longer needed at a time in ms, for a log that begins at
// first. If the rest is too large, the oldest go too.
//
// The entry of a continued topic stays while the log has the removal. A follower that copies that
// log repeats the removal, and would then begin an idle queue at 0. So does an entry with earlier removals.
func (t Formers) Prune(now int64, first message.PhysicalOffset) {
	newestFirst := func(a, b string) int { return cmp.Or(cmp.Compare(t[b].Time, t[a].Time), cmp.Compare(a, b)) }
	cost := 0
	for _, topic := range slices.SortedFunc(maps.Keys(t), newestFirst) {
		f := t[topic]
		explainsLog := f.At > first && (f.Continued || len(f.Earlier) > 0)
		needed := f.IsRecent(now) || explainsLog
		if needed {
			cost += len(topic) + 100 + 16*(len(f.Ends)+len(f.Earlier))
		}
		if !needed || cost > maxFormersCost {
			delete(t, topic)
		}
	}
}
