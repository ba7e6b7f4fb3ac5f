package metadata

import (
	"encoding/json"
	"reflect"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/remoting"
)

// This file keeps the cost of one new group independent of the number of groups: the file takes it
// into its room, and a replica copies only what has changed.

// maxJournal bounds the changes that Groups remembers. A replica that lags by more copies the table.
const maxJournal = 8192

// A groupChange is the creation, update or deletion of one group.
type groupChange struct {
	name  string
	isNew bool
}

// groupChangedLocked is changedLocked for a change of one entry.
func (g *Groups) groupChangedLocked(c groupChange) {
	journal := g.journal
	if len(journal) == maxJournal {
		journal = slices.Delete(journal, 0, maxJournal/2)
	}
	g.changedLocked()
	g.journal = append(journal, c)
}

// journalSinceLocked returns the changes since Changes returned change. ok is false if the journal lacks some.
func (g *Groups) journalSinceLocked(change uint64) (_ []groupChange, ok bool) {
	n := g.Changes() - change
	if n > uint64(len(g.journal)) {
		return nil, false
	}
	return g.journal[len(g.journal)-int(n):], true
}

// A GroupsDelta has the groups that have changed between two results of Groups.Changes.
type GroupsDelta struct {
	// Table is a remoting.GroupConfigTable with the groups that were created or updated.
	Table   json.RawMessage `json:"table"`
	Deleted []string        `json:"deleted,omitempty"`
}

// ChangedSince returns the changes since Changes returned change, and its result after them. The
// delta is nil if the caller has to copy the whole table.
func (g *Groups) ChangedSince(change uint64) (_ *GroupsDelta, now uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	journal, ok := g.journalSinceLocked(change)
	if !ok {
		return nil, g.Changes()
	}
	d := new(GroupsDelta)
	table := remoting.GroupConfigTable{Groups: make(map[string]remoting.GroupConfig), DataVersion: g.version}
	for _, c := range journal {
		if e, exists := g.table.get(c.name); exists {
			table.Groups[c.name] = e.config
		} else {
			d.Deleted = append(d.Deleted, c.name)
		}
	}
	if d.Table = remoting.EncodeBody(&table); len(d.Table) > remoting.MaxFrameSize/4 {
		return nil, g.Changes()
	}
	return d, g.Changes()
}

// MirrorDelta takes over the changes of another replica, whose table was equal to this one when
// Changes returned equalAt. It reports false, and changes nothing, if a group has changed here since
// that the delta does not name; heartbeats create groups at a slave too. Otherwise the tables are
// equal again, and now is the new result of Changes.
func (g *Groups) MirrorDelta(d *GroupsDelta, equalAt uint64) (now uint64, ok bool, err error) {
	var theirs groupsContent
	if err := javajson.Unmarshal(d.Table, &theirs); err != nil {
		return 0, false, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	own, ok := g.journalSinceLocked(equalAt)
	isOnlyHere := func(c groupChange) bool { return theirs.entries[c.name] == nil }
	if !ok || slices.ContainsFunc(own, isOnlyHere) {
		return 0, false, nil
	}
	for _, name := range d.Deleted {
		if !IsSystemGroup(name) {
			g.deleteLocked(name)
		}
	}
	for _, name := range sortedKeys(theirs.entries) {
		e := theirs.entries[name]
		if old, exists := g.table.get(name); !exists || !reflect.DeepEqual(old.config, e.config) {
			g.putLocked(e)
		}
	}
	return g.Changes(), true, nil
}

// groupsOnDisk describes the subscriptionGroup.json that this process wrote last.
type groupsOnDisk struct {
	changes  uint64 // the changes that it has, those in the room included
	room     room
	filledAt time.Time // when the room got its first group; zero while it has none
}

// maxTimeInRoom is how long new groups stay in the room of the file. The file's version and its .bak
// lack them until the file is replaced.
const maxTimeInRoom = 10 * time.Minute

// roomForGroups returns the size of the room after groups that take size bytes.
func roomForGroups(groups, size int) int {
	if groups < ManyTopics || size > javajson.MaxSize/2 {
		return 0
	}
	return size / 8
}

// Save makes all changes durable. Callers that come while the file is written share the next write.
// New groups of a large table go into the room of the file, at a cost that does not depend on the table.
func (g *Groups) Save() error {
	want := g.Changes()
	g.saving.Lock()
	defer g.saving.Unlock()
	isDue := !g.onDisk.filledAt.IsZero() && time.Since(g.onDisk.filledAt) >= maxTimeInRoom
	if !isDue && (g.onDisk.changes >= want || g.fillRoomLocked()) {
		return nil
	}
	return g.replaceFileLocked()
}

func (g *Groups) replaceFileLocked() error {
	err := g.file.save(func() (data []byte) {
		data, g.onDisk = g.encode()
		return data
	})
	if err != nil {
		g.onDisk = groupsOnDisk{}
	}
	return err
}

// fillRoomLocked writes the new groups into the room, and reports whether that has made all changes durable.
func (g *Groups) fillRoomLocked() bool {
	added, ok := g.addedSince(g.onDisk.changes)
	if !ok || len(added) == 0 {
		return false
	}
	var text []byte
	for _, c := range added {
		member := roomMember(c.GroupName, remoting.EncodeBody(c))
		if text, ok = g.onDisk.room.place(text, member); !ok {
			return false
		}
	}
	if !g.onDisk.room.fill(g.file.FS, g.file.Path, text) {
		return false
	}
	g.onDisk.changes += uint64(len(added))
	if g.onDisk.filledAt.IsZero() {
		g.onDisk.filledAt = time.Now()
	}
	return true
}

// addedSince is Topics.AddedSince for groups.
func (g *Groups) addedSince(change uint64) (added []*remoting.GroupConfig, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	journal, ok := g.journalSinceLocked(change)
	for _, c := range journal {
		e, exists := g.table.get(c.name)
		if !c.isNew || !exists {
			return nil, false
		}
		added = append(added, &e.config)
	}
	return added, ok
}
