package membership

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Version is one of the subscriptions that a group has, or lately had, to a topic.
type Version struct {
	*Subscription
	// Left is when its last member left it. It is zero while a member has it.
	Left time.Time
	// Asked is when a request has last brought it, in a group with the default policy; see Members.Asked.
	Asked time.Time
	// LogEnd is where the log ended when the version stopped counting, and NoLogEnd until then. It tells
	// which messages the version may have wanted even if a wrong clock has made their store times too late.
	LogEnd message.PhysicalOffset
	// OfWorker says that an HTTP worker has, or has had, the version.
	OfWorker bool
}

// Counts reports whether a member has the version, or has left it less than wait ago.
func (v Version) Counts(wait time.Duration) bool { return v.Left.IsZero() || time.Since(v.Left) < wait }

// askInterval is the longest time between two requests of a consumer that runs.
const askInterval = 30 * time.Second

// IsInUse reports whether a member has the version, or a consumer keeps asking with it.
func (v Version) IsInUse() bool {
	return v.Left.IsZero() || v.Left.After(time.Now()) || time.Since(v.Asked) < askInterval
}

// IsWanted reports whether a message that only this version matches must not be skipped.
//
// Members of other protocols differ during a deployment, so a version that they have left is over, and
// the dead letters of a dropped tag would be a flood. HTTP workers differ for good, so the version of one
// that is away is wanted for the group's whole wait, although no queue waits for that long.
func (v Version) IsWanted(p metadata.ConflictPolicy) bool {
	return v.IsInUse() || (v.OfWorker && v.Counts(p.Wait))
}

// Versions are what the members of a group want of one topic.
type Versions struct {
	All []Version
	// Unknown says that there is also a member whose subscriptions are not known yet.
	Unknown bool
	// DoubtedTo says that a message before this position may be wanted by a version that
	// only another broker knows. Members never sets it.
	DoubtedTo message.PhysicalOffset
}

// ownSubs are the subscriptions of one member, by topic.
type ownSubs struct {
	subs map[string]*Subscription
	// since has the subVersion with which the member has changed its expression for a topic.
	since map[string]int64
	cost  int64 // part of the member's cost
}

// TrackVersions makes ms keep the subscriptions of each member, in the groups whose policy is to wait.
// logEnd returns the end of the commit log. Both functions are called with the lock of ms held.
func (ms *Members) TrackVersions(policyOf func(group string) metadata.ConflictPolicy, logEnd func() message.PhysicalOffset) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	ms.policyOf, ms.logEnd = policyOf, logEnd
}

// selectsSame reports whether s and o choose the same messages, in whatever order they name tags.
func (s *Subscription) selectsSame(o *Subscription) bool {
	switch {
	case s.all || o.all:
		return s.all == o.all
	case !s.IsTag() || !o.IsTag():
		return s.data.ExpressionType == o.data.ExpressionType && strings.TrimSpace(s.data.SubString) == strings.TrimSpace(o.data.SubString)
	}
	return s.byCode == o.byCode && slices.Equal(s.data.Codes, o.data.Codes) &&
		(slices.Equal(s.data.Tags, o.data.Tags) || slices.Equal(slices.Sorted(slices.Values(s.data.Tags)), slices.Sorted(slices.Values(o.data.Tags))))
}

// Selects reports whether a version chooses the same messages as a subscription to its topic.
func (v Version) Selects(data remoting.Subscription) bool { return v.selectsSame(subscribed(&data)) }

func indexOfVersion(all []Version, sub *Subscription) int {
	return slices.IndexFunc(all, func(v Version) bool { return v.selectsSame(sub) })
}

// onlyNames reports whether a member's subscription names a topic without saying what the member
// wants of it. Java's pull consumer, and a proxy that has not seen a receive yet, send "*" with
// subVersion 0. Their requests have the real expression. For other pull consumers see NoteFilteredPull.
func onlyNames(m *member, sub *Subscription) bool {
	info := &m.group.info
	return sub.all && (info.filtersInPulls || (sub.Version() == 0 && (m.GRPC || info.kind == remoting.ConsumeActively)))
}

// NoteFilteredPull is called when a member whose heartbeats have "*" pulls with a filter. Otherwise the
// group would wait for a subscription to every message, with which nobody reads.
func (ms *Members) NoteFilteredPull(groupName string) {
	ms.mu.Lock()
	defer ms.mu.Unlock()
	if g := ms.mu.groups[groupName]; g != nil {
		g.info.filtersInPulls = true
	}
}

func costOfSubs(subs map[string]*Subscription) (cost int64) {
	for _, sub := range subs {
		cost += sub.cost
	}
	return cost
}

// moreForOwnLocked returns how many bytes a heartbeat adds to its member's own subscriptions.
func (ms *Members) moreForOwnLocked(conn Conn, b *consumerBeat) int64 {
	policy := ms.policyOf(b.GroupName)
	if !policy.Waits() {
		return 0
	}
	more := costOfSubs(b.subs)
	if g := ms.mu.groups[b.GroupName]; policy.IsDefault() && (g == nil || (!g.info.differs && g.members[0].wants == b.wants)) {
		more = sharedCost * int64(len(b.subs)) // see settleLocked
	}
	if h := ms.mu.holders[conn]; h != nil && h.members[b.GroupName] != nil && h.members[b.GroupName].own != nil {
		more -= h.members[b.GroupName].own.cost
	}
	return max(more, 0)
}

// trackLocked takes the subscriptions of a heartbeat, which are nil if it has none, as those of m.
// It is called before they change the group's. It reports whether m has to send them again.
func (ms *Members) trackLocked(m *member, subs map[string]*Subscription) (unknown bool) {
	if !ms.policyOf(m.group.name).Waits() {
		ms.setOwnLocked(m, nil)
		return false
	}
	ms.adoptLocked(m.group)
	if subs == nil {
		return m.own == nil
	}
	own := &ownSubs{subs: subs, since: make(map[string]int64), cost: costOfSubs(subs)}
	if m.own != nil {
		for topic, old := range m.own.subs {
			switch sub := subs[topic]; {
			case sub == nil:
				ms.leaveVersionLocked(m, old)
			case !sub.selectsSame(old):
				// By default a subscription outlasts only a member that may be restarting, and this one has not left.
				// A member for HTTP stands for whichever worker at its address asks.
				if ms.policyOf(m.group.name).IsStrict || m.isWorker() {
					ms.leaveVersionLocked(m, old)
				}
				own.since[topic] = sub.Version()
			case m.own.since[topic] != 0:
				own.since[topic] = min(m.own.since[topic], sub.Version())
			}
		}
	}
	ms.setOwnLocked(m, own)
	return false
}

func (ms *Members) setOwnLocked(m *member, own *ownSubs) {
	var more int64
	if m.own != nil {
		more -= m.own.cost
	}
	if own != nil {
		more += own.cost
	}
	m.own, m.cost = own, m.cost+more
	ms.mu.charge(m.holder, more)
}

// adoptLocked serves a group that has just got the attribute. A member whose last heartbeat
// selected what the group's subscriptions select gets those, so that it need not wait for its next one.
func (ms *Members) adoptLocked(g *group) {
	var shared *ownSubs
	var wants uint64
	for _, m := range g.members {
		if m.own != nil || m.wants == 0 {
			continue
		}
		if shared == nil {
			shared, wants = &ownSubs{subs: maps.Clone(g.info.subs)}, hashWants(g.info.subs)
		}
		if m.wants == wants {
			m.own = shared
		}
	}
}

// leaveVersionsLocked remembers the subscriptions of a member that has left its group.
func (ms *Members) leaveVersionsLocked(m *member) {
	if !ms.policyOf(m.group.name).Waits() {
		return
	}
	subs := m.group.info.subs
	if m.own != nil {
		subs = m.own.subs
	} else if m.wants != hashWants(subs) { // otherwise it would have adopted them
		return
	}
	for _, sub := range subs {
		ms.leaveVersionLocked(m, sub)
	}
}

func (ms *Members) leaveVersionLocked(m *member, sub *Subscription) {
	if !onlyNames(m, sub) {
		ms.rememberLocked(m.group.name, Version{Subscription: sub, Left: ms.now(), LogEnd: NoLogEnd, OfWorker: m.isWorker()})
	}
}

func (m *member) isWorker() bool { return m.Language == remoting.LanguageHTTP }

// isNamedLocked reports whether a topic stays with a group although a heartbeat lacks it.
func (ms *Members) isNamedLocked(g *group, topic string) bool {
	policy := ms.policyOf(g.name)
	if !policy.Waits() {
		return false
	}
	mayName := func(m *member) bool {
		if m.own == nil {
			return policy.IsStrict
		}
		return m.own.subs[topic] != nil
	}
	if slices.ContainsFunc(g.members, mayName) {
		return true
	}
	f := ms.former[g.name]
	return policy.IsStrict && f != nil && slices.ContainsFunc(f.byTopic[topic], func(v Version) bool { return ms.now().Sub(v.Left) < policy.Absence() })
}

// rlockAdopted takes the lock for reading, after adoptLocked if that may have work. It returns the
// members of the group.
func (ms *Members) rlockAdopted(groupName string) []*member {
	ms.mu.RLock()
	if g := ms.mu.groups[groupName]; g != nil && slices.ContainsFunc(g.members, func(m *member) bool { return m.own == nil }) {
		ms.mu.RUnlock()
		ms.mu.Lock()
		ms.adoptLocked(g)
		ms.mu.Unlock()
		ms.mu.RLock()
	}
	if g := ms.mu.groups[groupName]; g != nil {
		return g.members
	}
	return nil
}

// Versions returns the different subscriptions to a topic in a group that TrackVersions has chosen.
func (ms *Members) Versions(groupName, topic string) Versions {
	members := ms.rlockAdopted(groupName)
	defer ms.mu.RUnlock()
	return ms.versionsLocked(groupName, members, topic)
}

// AllVersions returns the known Versions of every topic but the group's retry topic, in the order of the topics.
func (ms *Members) AllVersions(groupName string) (all []Version) {
	members := ms.rlockAdopted(groupName)
	defer ms.mu.RUnlock()
	topics := make(map[string]bool)
	for _, m := range members {
		if m.own != nil {
			for topic := range m.own.subs {
				topics[topic] = true
			}
		}
	}
	if f := ms.former[groupName]; f != nil {
		for topic := range f.byTopic {
			topics[topic] = true
		}
	}
	delete(topics, message.RetryPrefix+groupName)
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		all = append(all, ms.versionsLocked(groupName, members, topic).All...)
	}
	return all
}

func (ms *Members) versionsLocked(groupName string, members []*member, topic string) (v Versions) {
	for _, m := range members {
		if m.own == nil {
			v.Unknown = true
		} else if sub := m.own.subs[topic]; sub != nil && !onlyNames(m, sub) && indexOfVersion(v.All, sub) < 0 {
			v.All = append(v.All, Version{Subscription: sub, LogEnd: NoLogEnd, OfWorker: m.isWorker()})
		}
	}
	if f := ms.former[groupName]; f != nil {
		present := len(v.All)
		for _, former := range f.byTopic[topic] {
			if indexOfVersion(v.All[:present], former.Subscription) < 0 {
				v.All = append(v.All, former)
			}
		}
	}
	return v
}

// PartlyNamed returns in order the topics whose queues some members divide among all, although others
// do not subscribe to them. It returns none unless the group begins a new queue at its last offset.
func (ms *Members) PartlyNamed(groupName string) (topics []string) {
	members := ms.rlockAdopted(groupName)
	defer ms.mu.RUnlock()
	if len(members) == 0 {
		return nil
	}
	info := &members[0].group.info
	if info.model != remoting.Clustering || info.from != remoting.FromLastOffset {
		return nil
	}
	for topic := range info.subs {
		var divided, lacked bool
		for _, m := range members {
			if m.own == nil || m.own.subs[topic] == nil {
				lacked = true
			} else if !m.GRPC && !onlyNames(m, m.own.subs[topic]) {
				divided = true
			}
		}
		if divided && lacked {
			topics = append(topics, topic)
		}
	}
	slices.Sort(topics)
	return topics
}

// Asked notes the subscription that a request has brought, which may wait for so long. Unless a
// member's heartbeats have it too, it counts as a version that is left when the request ends.
// Asked reports whether the version has not counted until now.
func (ms *Members) Asked(groupName string, sub *Subscription, wait time.Duration) (isNew bool) {
	all := ms.Versions(groupName, sub.Topic()).All
	i := indexOfVersion(all, sub)
	if i >= 0 && all[i].Left.IsZero() {
		return false
	}
	ms.mu.Lock()
	defer ms.mu.Unlock()
	now, policy := ms.now(), ms.policyOf(groupName)
	v := Version{Subscription: sub, Left: now.Add(wait), LogEnd: NoLogEnd}
	if policy.IsDefault() { // its absence is longer than a long poll, and must not grow by one
		v.Left, v.Asked = now, now
	}
	ms.rememberLocked(groupName, v)
	return i < 0 || !all[i].Counts(policy.Absence())
}

// Own are the subscriptions of one member. They never change.
type Own struct{ own *ownSubs }

// OwnAt returns the subscriptions of the member with a client id or, if that is empty, of the one that
// is connected from an address. It reports false if there is none, or if they are not known.
func (ms *Members) OwnAt(groupName, clientID string, addr netip.AddrPort) (Own, bool) {
	members := ms.rlockAdopted(groupName)
	defer ms.mu.RUnlock()
	var found *member
	for _, m := range members {
		switch {
		case clientID != "" && m.ID != clientID, clientID == "" && m.Conn.RemoteAddr() != addr:
		case m.own == nil || found != nil && found.wants != m.wants: // the address does not tell who asks
			return Own{}, false
		default:
			found = m
		}
	}
	if found == nil {
		return Own{}, false
	}
	return Own{found.own}, true
}

// To returns the member's subscription to a topic, or nil.
func (o Own) To(topic string) *Subscription { return o.own.subs[topic] }

// ForPull is Members.ForPull for one member. It also rejects a pull from before a change of the
// member's expression, because the client would drop what its earlier tags do not match.
func (o Own) ForPull(topic string, subVersion int64) (*Subscription, error) {
	switch sub := o.To(topic); {
	case sub == nil:
		return nil, fmt.Errorf("this member does not subscribe to topic %s: %w", topic, ErrNotSubscribed)
	case subVersion > sub.Version() || subVersion != 0 && subVersion < o.own.since[topic]:
		return nil, fmt.Errorf("subscription of this member to topic %s is of version %d, not %d: %w", topic, sub.Version(), subVersion, ErrOldSubscription)
	default:
		return sub, nil
	}
}

// handedSubsLocked returns the subscriptions that the next master is to take as those of m.
func (ms *Members) handedSubsLocked(m *member) map[string]*Subscription {
	switch subs := m.group.info.subs; {
	case !ms.policyOf(m.group.name).Waits():
		return subs
	case m.own != nil:
		return m.own.subs
	case m.wants == hashWants(subs):
		return subs
	}
	return nil
}
