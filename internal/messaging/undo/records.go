package undo

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// recentFor is how long a record stays although the log has none of its messages, and how long
	// a shortened retention counts as a mistake.
	recentFor = 24 * time.Hour
	// maxBytes bounds the file, which is saved and copied whole. That is enough for some 2000 deleted topics.
	maxBytes = 1 << 20
)

// content is the file. The JSON keys are its format.
type content struct {
	Topics map[string]record `json:"topics"`
}

// A record has what a restore of a topic needs. Its maps and pointers are replaced, and never changed.
type record struct {
	Time int64 `json:"time"` // of the last change, in ms
	// Version orders the records that two members have of a topic. It is at least the time in ms.
	Version int64 `json:"version,omitempty"`
	// The messages before a position, and those before a store time, are erased.
	ErasedTo     message.PhysicalOffset `json:"erasedTo,omitempty"`
	ErasedBefore int64                  `json:"erasedBefore,omitempty"`
	// Removal and Purge are the positions up to which deletions and purges are recorded. A restore moves
	// them back. The other two are those of the last deletion and the last purge that were not recorded.
	Removal           message.PhysicalOffset `json:"removal,omitempty"`
	Purge             message.PhysicalOffset `json:"purge,omitempty"`
	UnrecordedRemoval message.PhysicalOffset `json:"unrecordedRemoval,omitempty"`
	UnrecordedPurge   message.PhysicalOffset `json:"unrecordedPurge,omitempty"`

	Deletion   *deletion   `json:"deletion,omitempty"`
	Shortening *shortening `json:"shortening,omitempty"`
	// Unread has the first message of each queue that has ended before a group had consumed it.
	Unread groupOffsets `json:"unread,omitempty"`
	// Retrying has the groups, sorted, whose Unread includes messages that waited for a retry.
	Retrying []string `json:"retrying,omitempty"`

	// RestoredTo is the highest position that a restore has begun to move back. IsUnfinished is set until it has ended.
	RestoredTo   message.PhysicalOffset `json:"restoredTo,omitempty"`
	IsUnfinished bool                   `json:"unfinished,omitempty"`
}

// recordedTo returns the highest position of a purge that the record accounts for. A topic that continues
// a deleted one gets a purge at the position of that deletion.
func (r record) recordedTo() message.PhysicalOffset { return max(r.Purge, r.Removal) }

// groupOffsets is by group and queue id.
type groupOffsets map[string]map[int32]int64

// with returns a copy of o that has the offsets of other too. Of two, it has the one that choose returns.
func (o groupOffsets) with(other groupOffsets, choose func(own, other int64) int64) groupOffsets {
	all := make(groupOffsets)
	maps.Copy(all, o)
	for group, queues := range other {
		all[group] = maps.Clone(queues)
		for id, own := range o[group] {
			if theirs, ok := queues[id]; ok {
				own = choose(own, theirs)
			}
			all[group][id] = own
		}
	}
	return all
}

// A deletion is a deleted topic, together with the earlier ones whose offsets it has continued.
type deletion struct {
	Time    int64                         `json:"time"`
	Config  remoting.TopicConfig          `json:"config"`
	Ends    map[int32]message.QueueOffset `json:"ends,omitempty"`
	Offsets groupOffsets                  `json:"offsets,omitempty"`
	// Began has the offsets at which those groups have begun a newer topic, if that is after its first message.
	Began groupOffsets `json:"began,omitempty"`
	// Retries are the POP retry topics that were deleted with the topic, and had unconsumed messages.
	Retries  []string `json:"retries,omitempty"`
	IsStatic bool     `json:"static,omitempty"`
	// IsGuessed says that the deletion was not recorded, so Config has only what the log tells.
	IsGuessed bool `json:"guessed,omitempty"`
}

// A shortening is a change of a topic's retention from one value to a shorter one.
type shortening struct {
	Time int64              `json:"time"`
	From metadata.Retention `json:"from"`
	To   metadata.Retention `json:"to"`
}

func (k *Keeper) isRecent(ms int64) bool { return k.env.Now()-ms <= recentFor.Milliseconds() }

// recordOf returns a topic's record, with the removal or the purge that has been made without one.
func (k *Keeper) recordOf(topic string) record {
	removed, purged := k.env.Replication.Ended(topic)
	k.mu.Lock()
	defer k.mu.Unlock()
	r := k.records[topic]
	if purged > r.recordedTo() {
		r.UnrecordedPurge = purged
	}
	if removed > r.Removal {
		r.UnrecordedRemoval, r.Deletion = removed, nil
	}
	return r
}

// change lets f change the record of a topic in memory. A topic that has none begins with first.
func (k *Keeper) change(topic string, first record, f func(*record)) {
	k.changeKeepingTime(topic, first, func(r *record) {
		f(r)
		r.Time = k.env.Now()
	})
}

// changeKeepingTime is change for what a retention does every minute, which must not keep a record recent.
func (k *Keeper) changeKeepingTime(topic string, first record, f func(*record)) {
	k.mu.Lock()
	defer k.mu.Unlock()
	r, isKnown := k.records[topic]
	if !isKnown {
		r = first
	}
	f(&r)
	r.Time, r.Version = cmp.Or(r.Time, k.env.Now()), max(r.Version+1, k.env.Now())
	k.records[topic] = r
}

// save drops what is not needed, and writes the file.
func (k *Keeper) save() error {
	k.saving.Lock()
	defer k.saving.Unlock()
	k.mu.Lock()
	k.pruneLocked()
	data := encode(k.records)
	k.mu.Unlock()
	return k.writeLocked(data)
}

func encode(records map[string]record) []byte {
	data, _ := json.Marshal(content{records}) // it has only numbers and text
	return data
}

// decode returns the records of another member, or none for nil.
func decode(data []byte) (map[string]record, error) {
	if data == nil {
		return nil, nil
	}
	var c content
	if err := json.Unmarshal(data, &c); err != nil {
		return nil, fmt.Errorf("the %s of another replica: %w", statefile.Undo.Rel(), err)
	}
	return c.Topics, nil
}

// pruneLocked drops the records of which the log has no message. Beyond maxBytes, the oldest keep only
// what is erased or restored. Their deletions then count as unrecorded.
func (k *Keeper) pruneLocked() {
	start, _ := k.env.Store.Range()
	newestFirst := func(a, b string) int {
		return cmp.Or(cmp.Compare(k.records[b].Time, k.records[a].Time), cmp.Compare(a, b))
	}
	size := 0
	for _, topic := range slices.SortedFunc(maps.Keys(k.records), newestFirst) {
		r := k.records[topic]
		_, exists := k.env.Topics.Get(topic)
		// A slave may have a longer log, or may not have repeated the restore yet.
		wasRestored := exists && r.RestoredTo > 0
		slavesMayNeed := k.env.Store.HasPurged(topic) || wasRestored
		if !k.isRecent(r.Time) && max(r.recordedTo(), r.ErasedTo) <= start && !slavesMayNeed {
			delete(k.records, topic)
			continue
		}
		data, _ := json.Marshal(r)
		if size+len(topic)+len(data) <= maxBytes {
			size += len(topic) + len(data)
		} else if r.ErasedTo > 0 || r.ErasedBefore > 0 || r.RestoredTo > 0 {
			r.Deletion, r.Shortening, r.UnrecordedRemoval = nil, nil, r.Removal
			r.Unread, r.Retrying = nil, nil
			k.records[topic] = r
		} else {
			delete(k.records, topic)
		}
	}
}

// encoded is the content of the file, and its digest.
type encoded struct {
	data   []byte
	digest string
}

func (k *Keeper) share(data []byte) {
	sum := sha256.Sum256(data)
	k.shared.Store(&encoded{data, hex.EncodeToString(sum[:16])})
}

// writeLocked needs k.saving. The slaves get the content also if this disk has no room for it.
func (k *Keeper) writeLocked(data []byte) error {
	if bytes.Equal(data, k.shared.Load().data) && !k.isUnsaved {
		return nil
	}
	k.share(data)
	err := k.file.Save(data)
	if k.isUnsaved = err != nil; err != nil {
		return fmt.Errorf("save %s: %w", statefile.Undo.Rel(), err)
	}
	return nil
}

// Records returns the records for another member, and their digest.
func (k *Keeper) Records() (data []byte, digest string) {
	shared := k.shared.Load()
	return shared.data, shared.digest
}

// Take replaces the records by those of another member, durably. data is nil if that has the same.
func (k *Keeper) Take(data []byte) error {
	k.saving.Lock()
	defer k.saving.Unlock()
	if data == nil {
		return k.writeLocked(k.shared.Load().data)
	}
	theirs, err := decode(data)
	if err != nil {
		return err
	}
	k.mu.Lock()
	clear(k.records)
	maps.Copy(k.records, theirs)
	k.mu.Unlock()
	return k.writeLocked(data)
}

// Restored returns the topics that were restored, each with the highest position that was moved back.
func (k *Keeper) Restored() map[string]message.PhysicalOffset {
	k.mu.Lock()
	defer k.mu.Unlock()
	restored := make(map[string]message.PhysicalOffset)
	for topic, r := range k.records {
		if r.RestoredTo > 0 {
			restored[topic] = r.RestoredTo
		}
	}
	return restored
}
