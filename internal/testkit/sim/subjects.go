package sim

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A subjectKind says how the subjects of one table are changed and read.
type subjectKind struct {
	name string
	// change draws a change of a subject whose state is e, and asks for it.
	change func(g *group, c *client, addr, name string, e entry) (what string, after entry, err error)
	read   func(t *tables, name string) entry
}

var (
	topicKind     = &subjectKind{"topic", (*group).changeTopic, (*tables).topic}
	groupKind     = &subjectKind{"group", (*group).changeGroup, (*tables).group}
	staticKind    = &subjectKind{"static", (*group).changeStaticTopic, (*tables).staticTopic}
	modeKind      = &subjectKind{"mode", (*group).changeMode, (*tables).mode}
	forbiddenKind = &subjectKind{"forbidden", (*group).changeForbidden, (*tables).forbiddenGroup}
	userKind      = &subjectKind{"user", (*group).changeUser, (*tables).user}
)

const sendAndPurge = "send and purge"

// changeTopic creates, updates, deletes, purges or sends to a topic.
func (g *group) changeTopic(c *client, addr, name string, e entry) (what string, after entry, err error) {
	switch lot := rand.IntN(6); {
	case e == entry{} || lot == 0:
		return g.updateSubjectTopic(c, addr, name, e)
	case lot <= 2:
		return "delete", entry{}, c.deleteTopic(addr, name)
	}
	sent, e, err := g.sendToSubject(c, addr, name, e)
	if err != nil || rand.IntN(3) > 0 {
		return "send", e, err
	}
	if err = c.purgeTopic(addr, name, model.All); err == nil {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.purged = append(g.purged, purgedMessage{name, position(sent.At), time.Now()})
	}
	return sendAndPurge, e, err
}

func (g *group) updateSubjectTopic(c *client, addr, name string, e entry) (what string, after entry, err error) {
	isNew := e == entry{}
	e.number, e.kind = queues+rand.Int32N(3), []string{"NORMAL", "FIFO", "MIXED"}[rand.IntN(3)]
	attributes := "+message.type=" + e.kind + "," + g.declare(topic{name: name, followsPlan: true})
	err = c.updateTopic(addr, name, e.number, strings.TrimSuffix(attributes, ","))
	if former := g.offsetsBeforeDeletion(name); err == nil && isNew && former != e.offsets {
		// The topic continues the deleted one while that can be restored, which depends on retention and on the clock.
		var continues bool
		if continues, err = c.hasEnds(addr, name, former); continues {
			e.offsets = former
		}
	}
	return "update", e, err
}

// offsetsBeforeDeletion returns the ends that a topic had before its last change, or zeros.
func (g *group) offsetsBeforeDeletion(name string) (ends [queues]int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.subjects {
		if n := len(s.changes); s.name == name && n >= 2 {
			ends = s.changes[n-2].after.offsets
		}
	}
	return ends
}

// hasEnds reports whether the queues of a topic end at these offsets. It fails unless the broker is still the master.
func (c *client) hasEnds(addr, topic string, want [queues]int64) (bool, error) {
	var got [queues]int64
	for q := range got {
		var end remoting.OffsetResponse
		if err := c.ask(addr, remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: topic, QueueID: int32(q), Committed: true}, "", &end); err != nil {
			return false, err
		}
		got[q] = end.Offset
	}
	_, err := c.masterStatus(addr)
	return err == nil && got == want, err
}

func (g *group) sendToSubject(c *client, addr, name string, e entry) (m *model.Message, after entry, err error) {
	queue := rand.IntN(queues)
	e.offsets[queue]++
	m = &model.Message{ID: g.newID(name), Topic: name, Queue: queue, Producer: fmt.Sprint(queue)}
	return m, e, g.send(c, addr, m, "", 0)
}

// spareTopics is how many topics have a few old messages, for the nemesis to delete.
const spareTopics = 6

func prepareSpareTopics(g *group, addr string) error {
	for len(g.spares) < spareTopics {
		s := g.newSubject(topicKind)
		if !g.fillSpare(s, addr) {
			return fmt.Errorf("%s: %s", s.name, describeAll(s.changes, change.String))
		}
		g.spares = append(g.spares, s)
	}
	return nil
}

func (g *group) fillSpare(s *subject, addr string) bool {
	send := func(e entry) (string, entry, error) {
		_, e, err := g.sendToSubject(g.operator, addr, s.name, e)
		return "send", e, err
	}
	update := func(e entry) (string, entry, error) { return g.updateSubjectTopic(g.operator, addr, s.name, e) }
	return g.change(s, update) && g.change(s, send) && g.change(s, send)
}

// remakeTopic deletes a spare topic and creates it again. It asks the last master that it has seen,
// which may be cut off from the others. A topic whose change has failed stays as it is to the end.
func (n *nemesis) remakeTopic(*host) {
	if len(n.spares) == 0 {
		return
	}
	s, addr := n.spares[0], n.master.Addr
	n.spares = n.spares[1:]
	n.count(n.master, s.name)
	remove := func(entry) (string, entry, error) { return "delete", entry{}, n.operator.deleteTopic(addr, s.name) }
	if n.change(s, remove) && n.fillSpare(s, addr) {
		n.spares = append(n.spares, s)
	} else {
		n.note("a change of", s.name, "has failed")
	}
}

// A position is a physical offset in the log.
type position = message.PhysicalOffset

// A purgedMessage is the last message of a topic before a purge that was reported as done.
type purgedMessage struct {
	topic    string
	at       position
	answered time.Time
}

// findLostPurge looks for a purged message that a broker with these purges would show.
func (g *group) findLostPurge(purges map[string]position, expired position) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range g.purged {
		if m.at >= expired && m.at >= purges[m.topic] {
			return fmt.Errorf("the purged message of %s at %d is back", m.topic, m.at)
		}
	}
	return nil
}

func (t *tables) topic(name string) entry {
	e := entry{number: t.topics[name].ReadQueueNums, kind: t.topics[name].Attributes["message.type"]}
	copy(e.offsets[:], t.ends[name])
	return e
}

// changeGroup creates, updates, deletes or resets a group.
func (g *group) changeGroup(c *client, addr, name string, e entry) (what string, after entry, err error) {
	target, ok := g.resetTarget()
	switch lot := rand.IntN(6); {
	case e == entry{} || lot == 0 || !ok:
		ordered := rand.IntN(2) == 0
		e.number, e.kind = 1+rand.Int32N(100), fmt.Sprint(ordered)
		return "update", e, c.updateGroup(addr, remoting.GroupConfig{GroupName: name, RetryMaxTimes: e.number, ConsumeMessageOrderly: ordered, Attributes: lettingExpire})
	case lot == 1:
		return "delete", entry{}, c.ask(addr, remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: name, CleanOffset: true}, "", nil)
	}
	e.offsets[target.Queue] = target.Offset
	return "reset", e, c.resetOffset(addr, reader{Topic: faultsTopic, Group: name, Queue: target.Queue}, target.Offset)
}

// resetTarget returns a message that is too old for a power loss to take it. A broker that
// has lost the end of a queue rightly lowers the offsets in it.
func (g *group) resetTarget() (*model.Message, bool) {
	const newer, choices = 200, 100
	all := g.ledger.Acknowledgements(faultsTopic)
	old := len(all) - newer
	if old <= 0 {
		return nil, false
	}
	return all[old-1-rand.IntN(min(old, choices))], true
}

func (t *tables) group(name string) (e entry) {
	if g, ok := t.groups[name]; ok {
		e.number, e.kind = g.RetryMaxTimes, fmt.Sprint(g.ConsumeMessageOrderly)
	}
	for q := range e.offsets {
		e.offsets[q] = t.offsets[faultsTopic+"@"+name][int32(q)]
	}
	return e
}

// changeStaticTopic creates, grows or deletes a static topic.
func (g *group) changeStaticTopic(c *client, addr, name string, e entry) (what string, after entry, err error) {
	if e.number > 0 && rand.IntN(3) == 0 {
		return "delete", entry{}, c.deleteTopic(addr, name)
	}
	e.number++
	layout := statictopic.NewLayout(name)
	layout.NextEpoch(time.Now().UnixMilli())
	if err := layout.Grow(int(e.number), []string{g.name}); err != nil {
		return "grow", e, err
	}
	return "grow", e, c.ask(addr, remoting.ReqUpdateAndCreateStaticTopic, topicRequest(name, e.number, ""), string(layout.Mapping(g.name).Encode()), nil)
}

func (t *tables) staticTopic(name string) entry { return entry{number: t.mappings[name].Total} }

// changeMode sets how a group consumes Faults. A slave accepts that for itself, because tools
// send it to every member. So the change is done only if the broker is the master meanwhile.
func (g *group) changeMode(c *client, addr, name string, e entry) (what string, after entry, err error) {
	e.number, e.kind = e.number+1, []string{remoting.ModePull, remoting.ModePop}[rand.IntN(2)]
	if _, err := c.masterStatus(addr); err != nil {
		return "set", e, err
	}
	mode := remoting.RequestMode{Topic: faultsTopic, ConsumerGroup: name, Mode: e.kind, PopShareQueueNum: e.number}
	if err = c.ask(addr, remoting.ReqSetMessageRequestMode, nil, encode(&mode), nil); err == nil {
		_, err = c.masterStatus(addr)
	}
	return "set", e, err
}

func (t *tables) mode(name string) entry {
	m := t.modes[faultsTopic][name]
	return entry{number: m.Share, kind: m.Mode}
}

// changeForbidden forbids a group to read Faults, or allows it again.
func (g *group) changeForbidden(c *client, addr, name string, e entry) (what string, after entry, err error) {
	e.number ^= remoting.PermRead
	h := remoting.GroupForbiddenRequest{Group: name, Topic: faultsTopic, Readable: fmt.Sprint(e.number == 0)}
	return "readable=" + h.Readable, e, c.ask(addr, remoting.ReqUpdateAndGetGroupForbidden, &h, "", nil)
}

func (t *tables) forbiddenGroup(name string) entry {
	return entry{number: t.forbidden[name][faultsTopic]}
}
