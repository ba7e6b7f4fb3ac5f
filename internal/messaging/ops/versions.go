package ops

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
)

// storedVersions keeps the subscriptions of the groups with subscription.conflict=wait in a table.
//
// A subscription counts for some time after its last member has left. If the broker restarted or failed
// over in that time, nobody would tell it of that subscription, and its messages would be skipped
// uncounted. So a master writes what it knows to the table, and every other broker reads it.
type storedVersions struct {
	b     *Broker
	lines base.RefusalLog
	// writes says that this broker is the master, and has read the table since it became that.
	writes atomic.Bool
	// mu keeps an older list of a group's versions from replacing a newer one.
	mu sync.Mutex
}

// setMaster is called when the broker begins or ceases to serve as a master.
func (s *storedVersions) setMaster(master bool) {
	s.read()
	s.b.inquiries.restart()
	s.writes.Store(master)
}

func (s *storedVersions) read() {
	for group, versions := range s.b.env.Versions.Table() {
		if err := s.remember(group, versions); err != nil {
			s.lines.Note(s.b.env.Log, slog.LevelError, group, "a stored subscription cannot be used", "group", group, "err", err)
		}
	}
}

// learn is remember for the versions of a broker of another name. One that has counted there at a
// time unknown here may have wanted any message so far.
func (s *storedVersions) learn(group string, versions []metadata.Version) error {
	versions = slices.Clone(versions)
	for i := range versions {
		versions[i].LogEnd = int64(membership.NoLogEnd)
	}
	return s.remember(group, versions)
}

// remember adds versions to those of a group's members. One that counts does so for a whole
// subscription.wait from now, because its members may have been unable to reach this broker.
func (s *storedVersions) remember(group string, versions []metadata.Version) (err error) {
	for _, v := range versions {
		var left time.Time
		if v.Left != 0 {
			left = time.UnixMilli(v.Left)
		}
		err = errors.Join(err, s.b.env.Clients.Members.Remember(group, v.Subscription(), left, message.PhysicalOffset(v.LogEnd)))
	}
	return err
}

func (s *storedVersions) write(group string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.writes.Load() {
		return nil
	}
	return s.b.env.Versions.Set(group, s.listOf(group))
}

// listOf returns the versions of a group in an order that depends on nothing else. If they are too
// many, as with a consumer that changes its expression all the time, those that were left first are dropped.
func (s *storedVersions) listOf(group string) (versions []metadata.Version) {
	wait := s.b.subscriptionWait(group)
	if wait == 0 {
		return nil
	}
	all, never := s.b.env.Clients.Members.AllVersions(group), time.Now().Add(24*time.Hour)
	left := func(v membership.Version) time.Time { return cmp.Or(v.Left, never) }
	slices.SortStableFunc(all, func(a, b membership.Version) int { return left(b).Compare(left(a)) })
	size := 0
	for _, known := range all {
		v := metadata.VersionOf(known.Data())
		if size += v.Size(); size > metadata.MaxGroupVersionBytes {
			s.lines.Note(s.b.env.Log, slog.LevelWarn, group, "a group has too many subscriptions to store; a restart forgets those that were left first", "group", group, "subscriptions", len(all))
			break
		}
		if !known.Counts(wait) && known.LogEnd != membership.NoLogEnd {
			v.Left, v.LogEnd = known.Left.UnixMilli(), int64(known.LogEnd)
		}
		versions = append(versions, v)
	}
	slices.SortStableFunc(versions, func(a, b metadata.Version) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Expression, b.Expression))
	})
	return versions
}

// saveGroup is called when a group may have got a new version. A failure must not refuse its member.
func (s *storedVersions) saveGroup(group string) {
	s.report(group, errors.Join(s.write(group), s.b.env.Versions.Save()))
}

func (s *storedVersions) report(group string, err error) {
	if err != nil {
		s.lines.Note(s.b.env.Log, slog.LevelError, group, "cannot store the subscriptions of a group; a restart may forget one that has no member", "group", group, "err", err)
	}
}

// asked notes the subscription that a request has brought; see membership.Members.Asked. It leaves a new
// one to the next save if the request must not wait for the disk, or the group has very many.
func (s *storedVersions) asked(group string, sub *membership.Subscription, wait time.Duration, mayBlock bool) {
	if s.b.env.Clients.Members.Asked(group, sub, wait) && mayBlock && len(s.b.env.Versions.Table()[group]) < metadata.ManyVersions {
		s.saveGroup(group)
	}
	if !mayBlock {
		return
	}
	if _, isOpen := s.b.inquiries.begin(group, sub.Topic()); isOpen {
		s.b.AwaitInquiries()
	}
}

// save brings a master's table up to date, and writes the file.
func (s *storedVersions) save() error {
	table := s.b.env.Versions
	if s.writes.Load() && (len(table.Table()) > 0 || s.b.anyGroupWaits.Load()) {
		groups := s.b.env.Groups.WaitingForSubscribers()
		for group := range table.Table() {
			groups[group] = true
		}
		for _, group := range slices.Sorted(maps.Keys(groups)) {
			s.report(group, s.write(group))
		}
	}
	return table.Save()
}

// TakeVersions takes over the stored subscriptions of another member, unless theirs is nil. They count
// at once, because a slave may serve pulls. Call it after the groups were copied.
func (b *Broker) TakeVersions(theirs metadata.VersionTable) error {
	if theirs != nil {
		b.env.Versions.Replace(theirs)
		b.versions.read()
	}
	return b.env.Versions.Save()
}
