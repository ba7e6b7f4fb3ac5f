package membership

import (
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
		var selects string
		switch {
		case !sub.IsTag():
			selects = sub.data.ExpressionType + " " + strings.TrimSpace(sub.data.SubString)
		case !sub.all:
			selects = fmt.Sprint(sub.data.Codes)
		}
		sum += maphash.Comparable(wantsSeed, [2]string{topic, selects})
	}
	return sum | 1
}

// dissenter returns a member of m's group that is known to subscribe differently from m, or nil.
func dissenter(m *member) *member {
	for _, other := range m.group.members {
		if other.wants != 0 && other.wants != m.wants {
			return other
		}
	}
	return nil
}

// compareLocked records what m subscribes to. It logs when the members of the group begin to
// differ, and not again until they have agreed.
func (ms *Members) compareLocked(m *member, wants uint64) {
	info := &m.group.info
	if m.wants == wants && !info.differs {
		return
	}
	m.wants = wants
	other := dissenter(m)
	switch {
	case other == nil || info.differs:
	case ms.waitOf(m.group.name) > 0:
		ms.log.Info("members of a group subscribe differently; messages wait for a member that wants them", "group", m.group.name, "client", m.ID, "otherClient", other.ID)
	default:
		ms.log.Warn(`members of a group subscribe differently, so messages are skipped or left waiting; "gantry admin doctor" shows how`,
			"group", m.group.name, "client", m.ID, "otherClient", other.ID)
	}
	info.differs = other != nil
}

// SubscribeDifferently reports whether the heartbeats of a group's members select different messages.
func (ms *Members) SubscribeDifferently(groupName string) bool {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	if g := ms.mu.groups[groupName]; g != nil {
		for _, m := range g.members {
			if m.wants != 0 {
				return dissenter(m) != nil
			}
		}
	}
	return false
}

// displacedLocked returns the member that a heartbeat over conn is about to replace, if that may be
// another process with the same client id. During a switch, one client arrives both directly and
// through the former master.
func (ms *Members) displacedLocked(conn Conn, clientID, groupName string) *Member {
	g := ms.mu.groups[groupName]
	if g == nil {
		return nil
	}
	i, found := g.find(clientID)
	if !found || g.members[i].Conn == conn || !isDirect(conn) || !isDirect(g.members[i].Conn) {
		return nil
	}
	return new(g.members[i].Member)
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
