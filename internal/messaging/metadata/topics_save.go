package metadata

import (
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/remoting"
)

// ManyTopics is the size from which a table takes new topics one by one, in its file
// and at name servers. A smaller table is always written and registered as a whole.
const ManyTopics = 256

// topicsOnDisk describes the topics.json that this process wrote last.
type topicsOnDisk struct {
	changes uint64 // the changes that it has, those in the room included
	room    room
}

// Save replaces topics.json if there were changes since it was last replaced.
func (t *Topics) Save() error {
	want := t.Changes()
	t.saving.Lock()
	defer t.saving.Unlock()
	if t.file.has(want) { // the write for which this call has waited
		return nil
	}
	return t.saveLocked()
}

// Commit makes all changes durable. New topics of a large table go into the room of
// topics.json, at a cost that does not depend on the table. The file's version and its
// .bak follow with the next Save.
func (t *Topics) Commit() error {
	want := t.Changes()
	t.saving.Lock()
	defer t.saving.Unlock()
	if t.onDisk.changes >= want || t.fillRoomLocked() {
		return nil
	}
	return t.saveLocked()
}

// fillRoomLocked writes the new topics into the room, and reports whether that has made
// all changes durable.
func (t *Topics) fillRoomLocked() bool {
	added, ok := t.AddedSince(t.onDisk.changes)
	if !ok {
		return false
	}
	var text []byte
	for _, c := range added {
		member := roomMember(c.TopicName, remoting.EncodeBody(c))
		if text, ok = t.onDisk.room.place(text, member); !ok {
			return false
		}
	}
	if !t.onDisk.room.fill(t.file.FS, t.file.Path, text) {
		return false
	}
	t.onDisk.changes += uint64(len(added))
	return true
}

func (t *Topics) saveLocked() error {
	err := t.file.save(func() (data []byte) {
		data, t.onDisk = t.encode()
		return data
	})
	if err != nil {
		t.onDisk = topicsOnDisk{}
	}
	return err
}

// roomFor returns the size of the room behind topics that take size bytes. It grows
// with the file, which keeps the cost of replacing constant per topic.
func roomFor(topics, size int) int {
	if topics < ManyTopics || size > javajson.MaxSize/2 {
		return 0
	}
	return size / 2
}
