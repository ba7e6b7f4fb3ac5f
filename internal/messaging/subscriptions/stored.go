package subscriptions

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// SetMaster is called when the broker begins or ceases to serve as a master.
func (t *Tracker) SetMaster(master bool) {
	t.read()
	t.inquiries.restart()
	t.writes.Store(master)
	// It may have heard of a member as a slave, and other brokers ask for the table before the next Save.
	changes := t.env.Stored.Changes()
	t.writeEach(t.env.Groups.WaitingStrictly())
	base.ReachedIf(t.env.Stored.Changes() != changes, "subscription-heard-as-slave")
}

func (t *Tracker) read() {
	for group, versions := range t.env.Stored.Table() {
		if err := t.remember(group, versions); err != nil {
			t.lines.Note(t.env.Log, slog.LevelError, group, "a stored subscription cannot be used", "group", group, "err", err)
		}
	}
}

// Learn adds the versions of a broker of another name; see remember. One that has counted there at a
// time unknown here may have wanted any message so far.
func (t *Tracker) Learn(group string, versions []metadata.Version) error {
	versions = slices.Clone(versions)
	for i := range versions {
		versions[i].LogEnd = int64(membership.NoLogEnd)
	}
	return t.remember(group, versions)
}

// remember adds versions to those of a group's members. One that counts does so for a whole
// absence from now, because its members may have been unable to reach this broker.
func (t *Tracker) remember(group string, versions []metadata.Version) (err error) {
	for _, v := range versions {
		err = errors.Join(err, t.env.Members.Remember(group, v))
	}
	return err
}

// Write brings the versions of a group up to date in the table, if this broker is the master. It does not save the file.
func (t *Tracker) Write(group string) error {
	t.writing.Lock()
	defer t.writing.Unlock()
	if !t.writes.Load() {
		return nil
	}
	return t.env.Stored.Set(group, t.listOf(group))
}

// listOf returns the versions of a group in an order that depends on nothing else. If they are too
// many, as with a consumer that changes its expression all the time, those that were left first are dropped.
func (t *Tracker) listOf(group string) (versions []metadata.Version) {
	policy := t.Policy(group)
	if !policy.Waits() {
		return nil
	}
	absence := policy.Absence()
	all, never := t.env.Members.AllVersions(group), time.Now().Add(24*time.Hour)
	hasFilter := slices.ContainsFunc(all, func(v membership.Version) bool { return !v.All() })
	if !hasFilter && !t.NeedsVersions(group) {
		return nil
	}
	left := func(v membership.Version) time.Time { return cmp.Or(v.Left, never) }
	slices.SortStableFunc(all, func(a, b membership.Version) int { return left(b).Compare(left(a)) })
	size := 0
	for _, known := range all {
		v := metadata.VersionOf(known.Data())
		v.OfWorker = known.OfWorker
		if size += v.Size(); size > metadata.MaxGroupVersionBytes {
			t.lines.Note(t.env.Log, slog.LevelWarn, group, "a group has too many subscriptions to store; a restart forgets those that were left first", "group", group, "subscriptions", len(all))
			break
		}
		if !known.Counts(absence) && known.LogEnd != membership.NoLogEnd {
			v.Left, v.LogEnd = known.Left.UnixMilli(), int64(known.LogEnd)
		}
		versions = append(versions, v)
	}
	slices.SortStableFunc(versions, func(a, b metadata.Version) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Expression, b.Expression))
	})
	return versions
}

// SaveGroup is called when a group may have got a new version. A failure must not reject its member.
func (t *Tracker) SaveGroup(group string) {
	t.report(group, errors.Join(t.Write(group), t.env.Stored.Save()))
}

// NoteFilters follows the heartbeat of a group whose members agree, and leaves its filters to the next Save.
//
// After a restart, the first heartbeat may be that of a deployment's first new member. Without the stored
// filter the group would seem to agree. The old members would then pull with the new filter, and their
// clients would drop what it adds.
func (t *Tracker) NoteFilters(group string) {
	if len(t.env.Stored.Table()[group]) == 0 && len(t.env.Members.FilteredTopics(group)) > 0 {
		t.report(group, t.Write(group))
	}
}

func (t *Tracker) report(group string, err error) {
	if err != nil {
		t.lines.Note(t.env.Log, slog.LevelError, group, "cannot store the subscriptions of a group; a restart may forget one that has no member", "group", group, "err", err)
	}
}

// Asked notes the subscription that a request has brought; see membership.Members.Asked. It leaves a new
// one to the next save if the request must not wait for the disk, or the group has very many.
func (t *Tracker) Asked(group string, sub *membership.Subscription, wait time.Duration, mayBlock bool) {
	isNew := t.env.Members.Asked(group, sub, wait)
	if !mayBlock {
		return
	}
	if isNew && len(t.env.Stored.Table()[group]) < metadata.ManyVersions && t.NeedsVersions(group) {
		t.SaveGroup(group)
	}
	if sub.All() && !t.Policy(group).IsStrict { // it skips nothing
		return
	}
	if _, isOpen := t.inquiries.begin(group, sub.Topic()); isOpen {
		t.AwaitInquiries()
	}
}

// Save brings a master's table up to date, and writes the file.
func (t *Tracker) Save() error {
	table := t.env.Stored
	if t.writes.Load() && (len(table.Table()) > 0 || t.anyIsStrict.Load()) {
		groups := t.env.Groups.WaitingStrictly()
		for group := range table.Table() {
			groups[group] = true
		}
		t.writeEach(groups)
	}
	return table.Save()
}

func (t *Tracker) writeEach(groups map[string]bool) {
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		t.report(group, t.Write(group))
	}
}

// Take takes over the stored subscriptions of another member, unless theirs is nil. They count
// at once, because a slave may serve pulls. Call it after the groups were copied. Only the table of a
// master says that a version is forgotten; that of a slave may just lack it.
func (t *Tracker) Take(theirs metadata.VersionTable, ofMaster bool) error {
	if theirs != nil {
		if ofMaster {
			t.forgetDropped(t.env.Stored.Table(), theirs)
		}
		t.env.Stored.Replace(theirs)
		t.read()
	}
	return t.env.Stored.Save()
}
