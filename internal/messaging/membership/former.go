package membership

import (
	"math"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// NoLogEnd is the LogEnd of a version that may want messages anywhere in the log.
const NoLogEnd = message.PhysicalOffset(math.MaxInt64)

// keptFor returns how long a version is remembered after its last member has left. A backlog may still
// have messages that it wanted, and their skips have to be reported. The reads of a group take a slower
// path meanwhile, so by default that time only suffices for the queues that have waited.
func keptFor(p metadata.ConflictPolicy) time.Duration {
	if p.IsStrict {
		return p.Absence() + 24*time.Hour
	}
	return p.Absence() + time.Minute
}

// isKept reports whether a version that members have left is still remembered.
func (v Version) isKept(p metadata.ConflictPolicy, now time.Time) bool {
	away := now.Sub(v.Left)
	return away < keptFor(p) || (v.OfWorker && away < p.Wait)
}

// maxFormerCost bounds the memory for the former versions of one group. Those that were left
// first are forgotten first.
const maxFormerCost = 4 << 20

// formerVersions are the versions of one group that members have left. They outlive the group.
type formerVersions struct {
	byTopic map[string][]Version
	cost    int64
	alarm   *time.Timer // calls reviewLocked at due
	due     time.Time   // zero if the alarm is not set
}

// Remember adds a version that this broker has not seen itself, if its group waits. A Left that is zero, or
// ahead, means now. Its LogEnd is NoLogEnd unless it is of this broker's log.
func (ms *Members) Remember(groupName string, stored metadata.Version) error {
	data, left := stored.Subscription(), time.UnixMilli(stored.Left)
	if err := checkSubscription(&data); err != nil {
		return err
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if now := ms.now(); stored.Left == 0 || left.After(now) {
		left = now
	}
	if ms.policyOf(groupName).Waits() {
		ms.rememberLocked(groupName, Version{Subscription: subscribed(&data), Left: left, LogEnd: message.PhysicalOffset(stored.LogEnd), OfWorker: stored.OfWorker})
	}
	return nil
}

func (ms *Members) rememberLocked(groupName string, v Version) {
	if v.Topic() == message.RetryPrefix+groupName {
		return
	}
	f := ms.former[groupName]
	if f == nil {
		f = &formerVersions{byTopic: make(map[string][]Version)}
		ms.former[groupName] = f
	}
	all, wait := f.byTopic[v.Topic()], ms.policyOf(groupName).Absence()
	i := indexOfVersion(all, v.Subscription)
	if i < 0 {
		i, all = len(all), append(all, v)
		f.byTopic[v.Topic()], f.cost = all, f.cost+v.cost
	}
	all[i].merge(v, wait)
	ms.noteLogEndLocked(groupName, f, &all[i], wait)
	for f.cost > maxFormerCost {
		first := f.firstLeft()
		f.keepOnly(func(v Version) bool { return v.Left.After(first) })
	}
}

// merge adds what is known of the same version from elsewhere. A member leaves each broker at a
// slightly different time, so only a leave after the wait makes the LogEnd out of date.
func (v *Version) merge(other Version, wait time.Duration) {
	if other.LogEnd != NoLogEnd || other.Left.After(v.Left.Add(wait)) {
		v.LogEnd = max(v.LogEnd, other.LogEnd)
	}
	if other.Left.After(v.Left) {
		v.Left = other.Left
	}
	if other.Asked.After(v.Asked) {
		v.Asked = other.Asked
	}
	v.OfWorker = v.OfWorker || other.OfWorker
}

// noteLogEndLocked gives a version that no longer counts its LogEnd, or sets the alarm for that moment.
func (ms *Members) noteLogEndLocked(groupName string, f *formerVersions, v *Version, wait time.Duration) {
	ends, now := v.Left.Add(wait), ms.now()
	if !ends.After(now) {
		v.LogEnd = min(v.LogEnd, ms.logEnd()) // a failover may also have shortened the log
		return
	}
	v.LogEnd = NoLogEnd
	if f.due.IsZero() || ends.Before(f.due) {
		f.stopAlarm()
		f.due, f.alarm = ends, time.AfterFunc(ends.Sub(now), func() {
			ms.mu.Lock()
			defer ms.mu.Unlock()
			ms.reviewLocked(groupName)
		})
	}
}

func (f *formerVersions) stopAlarm() {
	if f.alarm != nil {
		f.alarm.Stop()
	}
	f.due = time.Time{}
}

func (ms *Members) stopAlarms() {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for _, f := range ms.former {
		f.stopAlarm()
	}
}

// expireVersions reviews all groups. Their waits may have changed since their alarms were set.
func (ms *Members) expireVersions() {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	for name := range ms.former {
		ms.reviewLocked(name)
	}
}

// reviewLocked forgets a group's old versions, or all if it no longer asks for them, and notes the log ends of the others.
func (ms *Members) reviewLocked(groupName string) {
	f, policy := ms.former[groupName], ms.policyOf(groupName)
	if f == nil {
		return
	}
	f.stopAlarm()
	now := ms.now()
	f.keepOnly(func(v Version) bool { return v.isKept(policy, now) })
	if !policy.Waits() || len(f.byTopic) == 0 {
		delete(ms.former, groupName)
		return
	}
	for _, all := range f.byTopic {
		for i := range all {
			ms.noteLogEndLocked(groupName, f, &all[i], policy.Absence())
		}
	}
}

func (f *formerVersions) firstLeft() (first time.Time) {
	for _, all := range f.byTopic {
		for _, v := range all {
			if first.IsZero() || v.Left.Before(first) {
				first = v.Left
			}
		}
	}
	return first
}

// keepOnly forgets all other versions.
func (f *formerVersions) keepOnly(isKept func(Version) bool) {
	for topic, all := range f.byTopic {
		kept := all[:0]
		for _, v := range all {
			if isKept(v) {
				kept = append(kept, v)
			} else {
				f.cost -= v.cost
			}
		}
		clear(all[len(kept):])
		f.byTopic[topic] = kept
		if len(kept) == 0 {
			delete(f.byTopic, topic)
		}
	}
}

// ForgetVersion forgets a version that members have left. One that a member has continues counting.
func (ms *Members) ForgetVersion(groupName string, data remoting.Subscription) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	f := ms.former[groupName]
	if f == nil {
		return
	}
	all := f.byTopic[data.Topic]
	i := indexOfVersion(all, subscribed(&data))
	if i < 0 {
		return
	}
	f.cost -= all[i].cost
	if f.byTopic[data.Topic] = slices.Delete(all, i, i+1); len(all) == 1 {
		delete(f.byTopic, data.Topic)
	}
	ms.reviewLocked(groupName)
}
