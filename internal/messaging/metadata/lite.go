package metadata

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// Results of MessageType.
const (
	TypeFIFO     = "FIFO"
	TypePriority = "PRIORITY"
	TypeLite     = "LITE"
)

// The attributes of priority and lite topics, and of their groups.
const (
	attrMessageType        = "message.type"
	attrLiteExpiration     = "lite.topic.expiration"
	attrPriorityFactor     = "priority.factor"
	attrLiteParent         = "lite.bind.topic"
	attrLiteModel          = "lite.sub.model"
	attrResetOnExclusive   = "lite.sub.reset.offset.exclusive"
	attrResetOnUnsubscribe = "lite.sub.reset.offset.unsubscribe"
	attrLiteQuota          = "lite.sub.client.quota"
	attrLiteMaxEvents      = "lite.sub.client.max.event.cnt"
	attrLiteWildcard       = "lite.sub.wildcard"
)

// MessageType returns the attribute message.type of a topic, or "".
func MessageType(c *remoting.TopicConfig) string { return c.Attributes[attrMessageType] }

// LiteExpiration returns how long the lite topics of a parent outlive their newest message.
// It returns 0 if they never expire.
func LiteExpiration(c *remoting.TopicConfig) time.Duration {
	return time.Duration(max(intAttribute(topicAttributes, c.Attributes, attrLiteExpiration, 0), 0)) * time.Minute
}

// ShortensLiteExpiration reports whether changes of attributes, as an update of a topic has them, make
// its lite topics expire earlier.
func ShortensLiteExpiration(c *remoting.TopicConfig, changes map[string]string) bool {
	asked := LiteExpiration(&remoting.TopicConfig{Attributes: map[string]string{attrLiteExpiration: changes["+"+attrLiteExpiration]}})
	present := LiteExpiration(c)
	return asked > 0 && (present == 0 || asked < present)
}

// PriorityFactor returns the percentage of a group's pops that go by priority.
func PriorityFactor(g *remoting.GroupConfig) int {
	return intAttribute(groupAttributes, g.Attributes, attrPriorityFactor, 100)
}

// LiteGroup has the attributes of a group that consumes lite topics.
type LiteGroup struct {
	Parent    string
	Exclusive bool // a lite topic has one client at a time
	// A lite topic begins again at 0 when it is taken from a client, or when a client leaves it.
	ResetOnExclusive, ResetOnUnsubscribe bool
	Wildcard                             bool // every client gets all lite topics of the parent
	Quota                                int  // lite topics of one client
	MaxEvents                            int  // 0 if the attribute is absent
}

// LiteGroupOf returns the lite attributes of a group, and whether it is bound to a parent.
func LiteGroupOf(g *remoting.GroupConfig) (LiteGroup, bool) {
	a := g.Attributes
	if a[attrLiteParent] == "" {
		return LiteGroup{}, false
	}
	_, wildcard := a[attrLiteWildcard]
	return LiteGroup{
		Parent: a[attrLiteParent], Exclusive: a[attrLiteModel] == "Exclusive", Wildcard: wildcard,
		ResetOnExclusive:   strings.EqualFold(a[attrResetOnExclusive], "true"),
		ResetOnUnsubscribe: strings.EqualFold(a[attrResetOnUnsubscribe], "true"),
		Quota:              intAttribute(groupAttributes, a, attrLiteQuota, 2000),
		MaxEvents:          intAttribute(groupAttributes, a, attrLiteMaxEvents, 0),
	}, true
}

// intAttribute returns otherwise for an attribute that is absent, or invalid in an edited file.
func intAttribute(known map[string]attribute, values map[string]string, name string, otherwise int) int {
	value, ok := values[name]
	if !ok || known[name].verify(name, value) != nil {
		return otherwise
	}
	n, _ := strconv.ParseInt(value, 10, 64) // verify has parsed it
	return int(min(n, math.MaxInt32))
}

// BoundTo returns the lite groups of a parent topic, sorted.
func (g *Groups) BoundTo(parent string) (names []string) {
	for name, e := range g.table.all() {
		if parent != "" && e.config.Attributes[attrLiteParent] == parent {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// LiteParents returns the topics of the type LITE, sorted.
func (t *Topics) LiteParents() (names []string) {
	for name, e := range t.table.all() {
		if MessageType(&e.config) == TypeLite {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// CheckResettable rejects a reset of a lite group in its parent topic. The group reads the lite
// topics, each of which has an offset of its own, so the reset would move nothing.
func CheckResettable(g *remoting.GroupConfig, topic string) error {
	if l, ok := LiteGroupOf(g); ok && l.Parent == topic {
		return invalid("group ", g.GroupName, " reads the lite topics of ", topic, ", and a seek in the parent cannot move them: name one as the topic '",
			message.LiteQueue(topic, "NAME"), "', or end the messages of all with \"gantry topic purge\"")
	}
	return nil
}
