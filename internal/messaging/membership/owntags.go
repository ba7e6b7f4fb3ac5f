package membership

import (
	"net/netip"
	"slices"
	"strings"
	"unique"
)

// ownTags are the tag expressions of one member, as lines of a topic, a space and its expression.
// The group has one subscription for each topic, but a client drops what lacks its own tags. Members
// that agree share the text.
type ownTags struct{ text unique.Handle[string] }

// maxOwnTags bounds that text, which no account pays for. A member with more counts as having none.
const maxOwnTags = 2 << 10

func ownTagsOf(subs map[string]*Subscription) ownTags {
	var lines []string
	size := 0
	for topic, sub := range subs {
		if !sub.IsTag() || sub.All() {
			continue
		}
		size += len(topic) + len(sub.data.SubString) + 2
		if size > maxOwnTags {
			return ownTags{}
		}
		lines = append(lines, topic+" "+strings.ReplaceAll(sub.data.SubString, "\n", " ")+"\n")
	}
	slices.Sort(lines)
	return ownTags{unique.Make(strings.Join(lines, ""))}
}

func (o ownTags) of(topic string) string {
	if o == (ownTags{}) {
		return ""
	}
	for line := range strings.Lines(o.text.Value()) {
		if expression, ok := strings.CutPrefix(line, topic+" "); ok {
			return strings.TrimSpace(expression)
		}
	}
	return ""
}

// MemberAt returns the id of the member of a group at an address, and the tag expression with which
// that member itself subscribes to a topic. Each is "" if there is none.
func (ms *Members) MemberAt(groupName, topic string, addr netip.AddrPort) (clientID, tags string) {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	if g := ms.mu.groups[groupName]; g != nil {
		for _, m := range g.members {
			if m.Conn.RemoteAddr() == addr {
				return m.ID, m.tags.of(topic)
			}
		}
	}
	return "", ""
}
