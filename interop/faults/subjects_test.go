//go:build interop && linux

package faults

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/remoting"
)

// A subjectKind says how the subjects of one table are changed and read.
type subjectKind struct {
	name string
	// change draws a change of a subject whose state is e, and asks for it.
	change func(l *load, rpc *remoting.Client, addr, name string, e entry) (what string, after entry, err error)
	read   func(t *tables, name string) entry
}

var (
	topicKind     = &subjectKind{"topic", (*load).changeTopic, (*tables).topic}
	groupKind     = &subjectKind{"group", (*load).changeGroup, (*tables).group}
	staticKind    = &subjectKind{"static", (*load).changeStaticTopic, (*tables).staticTopic}
	modeKind      = &subjectKind{"mode", (*load).changeMode, (*tables).mode}
	forbiddenKind = &subjectKind{"forbidden", (*load).changeForbidden, (*tables).forbiddenGroup}
	userKind      = &subjectKind{"user", (*load).changeUser, (*tables).user}
)

// changeTopic creates, updates, deletes, purges or sends to a topic.
func (l *load) changeTopic(rpc *remoting.Client, addr, name string, e entry) (what string, after entry, err error) {
	switch lot := rand.IntN(6); {
	case e == entry{} || lot == 0:
		e.number, e.kind = queues+rand.Int32N(6), []string{"NORMAL", "FIFO", "MIXED"}[rand.IntN(3)]
		return "update", e, updateTopic(rpc, addr, name, e.number, strings.TrimSuffix("+message.type="+e.kind+","+l.attributesOf(name), ","))
	case lot <= 2:
		return "delete", entry{}, deleteTopic(rpc, addr, name)
	}
	queue := rand.IntN(queues)
	e.offsets[queue]++
	sent, err := send(rpc, addr, name, queue, "", name)
	if err != nil || rand.IntN(3) > 0 {
		return "send", e, err
	}
	if err = ask(rpc, addr, remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: name, Before: math.MaxInt64}, "", nil); err == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.history.purged = append(l.history.purged, purgedMessage{name, sent.at})
	}
	return "send and purge", e, err
}

// A purgedMessage is the last message of a topic before a purge that was reported as done.
type purgedMessage struct {
	topic string
	at    position
}

// findLostPurge looks for a purged message that a broker with these purges would show.
func (l *load) findLostPurge(purges map[string]position, expired position) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.history.purged {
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
func (l *load) changeGroup(rpc *remoting.Client, addr, name string, e entry) (what string, after entry, err error) {
	target, ok := l.resetTarget()
	switch lot := rand.IntN(6); {
	case e == entry{} || lot == 0 || !ok:
		ordered := rand.IntN(2) == 0
		e.number, e.kind = 1+rand.Int32N(100), fmt.Sprint(ordered)
		return "update", e, updateGroup(rpc, addr, name, e.number, ordered)
	case lot == 1:
		return "delete", entry{}, ask(rpc, addr, remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: name, CleanOffset: true}, "", nil)
	}
	e.offsets[target.queue] = int64(target.offset)
	return "reset", e, resetOffset(rpc, addr, reader{topic, name, target.queue}, target.offset)
}

// resetTarget returns a message that is too old for a power cut to take it. A broker that
// has lost the end of a queue rightly lowers the offsets in it.
func (l *load) resetTarget() (ack, bool) {
	const newer, choices = 200, 1000
	l.mu.Lock()
	defer l.mu.Unlock()
	old := len(l.history.acks) - newer
	if old <= 0 {
		return ack{}, false
	}
	return l.history.acks[old-1-rand.IntN(min(old, choices))], true
}

func (t *tables) group(name string) (e entry) {
	if g, ok := t.groups[name]; ok {
		e.number, e.kind = g.RetryMaxTimes, fmt.Sprint(g.ConsumeMessageOrderly)
	}
	for q := range e.offsets {
		e.offsets[q] = t.offsets[topic+"@"+name][int32(q)]
	}
	return e
}

// changeStaticTopic creates, grows or deletes a static topic.
func (l *load) changeStaticTopic(rpc *remoting.Client, addr, name string, e entry) (what string, after entry, err error) {
	if e.number > 0 && rand.IntN(3) == 0 {
		return "delete", entry{}, deleteTopic(rpc, addr, name)
	}
	e.number++
	layout := statictopic.NewLayout(name)
	layout.NextEpoch(time.Now().UnixMilli())
	if err := layout.Grow(int(e.number), []string{brokerName}); err != nil {
		return "grow", e, err
	}
	return "grow", e, ask(rpc, addr, remoting.ReqUpdateAndCreateStaticTopic, topicRequest(name, e.number, ""), string(layout.Mapping(brokerName).Encode()), nil)
}

func (t *tables) staticTopic(name string) entry { return entry{number: t.mappings[name].Total} }

// changeMode sets how a group consumes Faults. A slave accepts that for itself, because tools
// send it to every member. So the change is done only if the broker is the master meanwhile.
func (l *load) changeMode(rpc *remoting.Client, addr, name string, e entry) (what string, after entry, err error) {
	e.number, e.kind = e.number+1, []string{remoting.ModePull, remoting.ModePop}[rand.IntN(2)]
	if _, err := masterStatus(rpc, addr); err != nil {
		return "set", e, err
	}
	mode := remoting.RequestMode{Topic: topic, ConsumerGroup: name, Mode: e.kind, PopShareQueueNum: e.number}
	if err = ask(rpc, addr, remoting.ReqSetMessageRequestMode, nil, encode(&mode), nil); err == nil {
		_, err = masterStatus(rpc, addr)
	}
	return "set", e, err
}

func (t *tables) mode(name string) entry {
	m := t.modes[topic][name]
	return entry{number: m.Share, kind: m.Mode}
}

// changeForbidden forbids a group to read Faults, or allows it again.
func (l *load) changeForbidden(rpc *remoting.Client, addr, name string, e entry) (what string, after entry, err error) {
	e.number ^= remoting.PermRead
	h := remoting.GroupForbiddenRequest{Group: name, Topic: topic, Readable: fmt.Sprint(e.number == 0)}
	return "readable=" + h.Readable, e, ask(rpc, addr, remoting.ReqUpdateAndGetGroupForbidden, &h, "", nil)
}

func (t *tables) forbiddenGroup(name string) entry { return entry{number: t.forbidden[name][topic]} }
