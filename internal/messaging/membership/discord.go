package membership

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"strings"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// twinExpiry is one and a half intervals between heartbeats. The old connection of a client that
// has reconnected may look open for minutes, but it sends no further heartbeat.
const twinExpiry = 45 * time.Second

var wantsSeed = maphash.MakeSeed()

// hashWants returns a hash, never 0, of the messages that subscriptions select. The order of
// tags does not count. Nor does the retry topic, which only some clients name.
func hashWants(subs map[string]*Subscription) uint64 {
	var sum uint64
	for topic, sub := range subs {
		if strings.HasPrefix(topic, message.RetryPrefix) {
			continue
		}
		sum += maphash.Comparable(wantsSeed, [2]string{topic, sub.selects()})
	}
	return sum | 1
}

// selects returns a text that is equal for subscriptions that select the same messages of a topic.
func (s *Subscription) selects() string {
	switch {
	case !s.IsTag():
		return s.data.ExpressionType + " " + strings.TrimSpace(s.data.SubString)
	case !s.all:
		return fmt.Sprint(s.data.Codes)
	}
	return ""
}

// A filterHash has the hashes of a topic and of what a member selects of it.
type filterHash struct{ topic, selects uint64 }

// maxFilters bounds those of a member, which no account pays for. A member with more is treated as having none.
const maxFilters = 128

func filtersOf(m *member, subs map[string]*Subscription) []filterHash {
	if len(subs) > maxFilters {
		return nil
	}
	var all []filterHash
	for topic, sub := range subs {
		if !onlyNames(m, sub) && !strings.HasPrefix(topic, message.RetryPrefix) {
			all = append(all, filterHash{maphash.String(wantsSeed, topic), maphash.String(wantsSeed, sub.selects())})
		}
	}
	return all
}

// findDiscord returns two members of a group that are known to subscribe differently, or nil.
//
// Remoting members divide the queues of all topics among themselves, so they must also agree on the
// topics. For a gRPC member only the filters of common topics count: it pops, and after a restart its
// server learns its subscriptions one by one from its calls.
func findDiscord(g *group) (a, b *member) {
	var first, firstRemoting *member
	allAgree := true
	for _, m := range g.members {
		if m.wants == 0 {
			continue
		}
		first = cmp.Or(first, m)
		allAgree = allAgree && m.wants == first.wants
		if m.GRPC {
			continue
		}
		firstRemoting = cmp.Or(firstRemoting, m)
		if m.wants != firstRemoting.wants {
			return m, firstRemoting
		}
	}
	if allAgree {
		return nil, nil
	}
	type choice struct {
		by      *member
		selects uint64
	}
	byTopic := make(map[uint64]choice)
	for _, m := range g.members {
		for _, f := range m.filters {
			if other, ok := byTopic[f.topic]; ok && other.selects != f.selects {
				return m, other.by
			}
			byTopic[f.topic] = choice{m, f.selects}
		}
	}
	return nil, nil
}

// compareLocked records what m subscribes to. It logs when the members of the group begin to
// differ, and not again until they have agreed.
func (ms *Members) compareLocked(m *member, b *consumerBeat) {
	info, filters := &m.group.info, filtersOf(m, b.subs)
	if m.wants == b.wants && len(m.filters) == len(filters) && !info.differs {
		return
	}
	m.wants, m.filters = b.wants, filters
	one, other := findDiscord(m.group)
	switch {
	case other == nil || info.differs:
	case ms.policyOf(m.group.name).Waits():
		ms.log.Info("members of a group subscribe differently; messages wait for a member that wants them", "group", m.group.name, "client", one.ID, "otherClient", other.ID)
	default:
		ms.log.Warn(`members of a group subscribe differently, so messages are skipped or left waiting; "gantry doctor" shows how`,
			"group", m.group.name, "client", one.ID, "otherClient", other.ID)
	}
	info.differs = other != nil
}

// SubscribeDifferently reports whether the heartbeats of a group's members select different messages.
func (ms *Members) SubscribeDifferently(groupName string) bool {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	if g := ms.mu.groups[groupName]; g != nil {
		one, _ := findDiscord(g)
		return one != nil
	}
	return false
}

// displacedLocked returns the member that a heartbeat over conn is about to replace, if that may be
// another process with the same client id. During a switch, one client arrives both directly and
// through the old master. A client with a pool sends its heartbeats over several connections.
func (ms *Members) displacedLocked(conn Conn, clientID string, b *consumerBeat, now time.Time) *Member {
	g := ms.mu.groups[b.GroupName]
	if g == nil {
		return nil
	}
	i, found := g.find(clientID)
	if !found || g.members[i].Conn == conn || !isDirect(conn) || !isDirect(g.members[i].Conn) {
		return nil
	}
	// Of two twins, only the heartbeats of the older one tell them from a pool.
	if m := g.members[i]; m.mayContinueOver(conn, b) && !m.hasTwin(now) {
		return nil
	}
	return new(g.members[i].Member)
}

// mayContinueOver reports whether a heartbeat over another connection looks like the next one of m's process.
// A process dates its subscriptions by its clock, so their version never falls. Two processes take
// turns, and so it falls with each heartbeat of the one that has subscribed first.
func (m *member) mayContinueOver(conn Conn, b *consumerBeat) bool {
	return conn.RemoteAddr().Addr() == m.Conn.RemoteAddr().Addr() && m.subVersion > 0 && b.subVersion >= m.subVersion
}

func isDirect(conn Conn) bool {
	if c, ok := conn.(*remoting.Conn); ok {
		return !c.Forwarded()
	}
	_, absent := conn.(*absentConn)
	return !absent
}

// hasTwin reports whether the connection that m has displaced is still in use.
func (m *member) hasTwin(now time.Time) bool {
	return m.twin != nil && !closed(m.twin.Conn) && now.Sub(m.twin.LastSeen) < twinExpiry
}
