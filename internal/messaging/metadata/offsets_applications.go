package metadata

import (
	"encoding/json"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
)

// This file records whether a group's last reader in a topic was an application or "gantry receive". The command
// asks for that, so that it takes no messages from an application that is stopped. The record is saved with the
// offsets, and copied to slaves.

// applicationsMember is the name of ReadByApplications in the file. RocketMQ ignores it.
const applicationsMember = "gantryReadByApplications"

// NoteReader records who has got messages of a topic for a group.
func (o *Offsets) NoteReader(group, topic string, isApplication bool) {
	p := pair{topic, group}
	s := o.shard(p)
	s.RLock()
	defer s.RUnlock()
	if g := s.pairs[p]; g != nil && g.isOfApplication.Load() != isApplication {
		g.isOfApplication.Store(isApplication)
		o.file.changes.Add(1)
	}
}

// WasReadByApplication reports whether a group's last reader in a topic is known to have been an application.
func (o *Offsets) WasReadByApplication(group, topic string) bool {
	p := pair{topic, group}
	s := o.shard(p)
	s.RLock()
	defer s.RUnlock()
	g := s.pairs[p]
	return g != nil && g.isOfApplication.Load()
}

// ReadByApplications returns each topic@group whose last reader was an application, as many as fit into a response.
func (o *Offsets) ReadByApplications() (keys []string) {
	size := 0
	eachIn(o.shards[:], func(p pair, g *groupOffsets) {
		if g.isOfApplication.Load() && size <= maxAbsencesSize {
			keys, size = append(keys, p.String()), size+len(p.topic)+len(p.group)+len(`"@",`)
		}
	})
	return keys
}

// SetReadByApplications replaces the record by that of the file or of the master.
func (o *Offsets) SetReadByApplications(keys []string) {
	listed := make(map[pair]bool, len(keys))
	for _, key := range keys {
		topic, group, _ := base.SplitOffsetKey(key)
		listed[pair{topic, group}] = true
	}
	eachIn(o.shards[:], func(p pair, g *groupOffsets) {
		if g.isOfApplication.Swap(listed[p]) != listed[p] {
			o.file.changes.Add(1)
		}
	})
}

// appendApplications appends the member of the file, unless it would be empty.
func (o *Offsets) appendApplications(dst []byte) []byte {
	keys := o.ReadByApplications()
	if len(keys) == 0 {
		return dst
	}
	if len(keys) <= maxSortedPairs {
		slices.Sort(keys)
	}
	encoded, _ := json.Marshal(keys) // strings cannot fail
	return append(appendName(dst, applicationsMember), encoded...)
}
