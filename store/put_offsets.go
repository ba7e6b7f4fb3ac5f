package store

import (
	"errors"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/storage/dispatch"
	"github.com/gantrymq/gantry/message"
)

// errCarriesOffsets says that a message has to go through putWithOffsets.
var errCarriesOffsets = errors.New("the properties carry queue offsets")

// putWithOffsets is putSome for one message whose properties carry queue offsets: an
// inner batch, or one for light queues. The offsets have to be known before it is
// encoded, so such puts exclude each other, and each is an append of its own.
func (s *Store) putWithOffsets(p *pendingRun, item []PutItem) (done int) {
	s.offsetsMu.Lock()
	p.holdsOffsets = true
	_ = s.encode(p, item, 0) // the item has the error
	if q := p.lightQueueInRemoval(); q != nil {
		s.offsetsMu.Unlock() // puts to other light queues continue meanwhile
		q.AwaitUsable()
		return 0
	}
	defer s.offsetsMu.Unlock()
	return s.append(p, item, 1)
}

// lightQueueInRemoval returns a light queue of p whose former files are being removed, or nil.
func (p *pendingRun) lightQueueInRemoval() *dispatch.Queue {
	for i := range p.Items {
		for _, l := range p.Items[i].Light {
			if !l.Queue.Usable() {
				return l.Queue
			}
		}
	}
	return nil
}

// encodeWithOffsets adds such a message to p.
func (s *Store) encodeWithOffsets(p *pendingRun, m *message.Message, batchTopic bool, names string) error {
	if !p.holdsOffsets {
		return errCarriesOffsets
	}
	mm := *m
	if names != "" && (!m.SysFlag.Queued() || !message.EntersLightQueues(m.Topic)) {
		mm, names = *withoutLightOffsets(m), ""
	}
	count := int16(1)
	tq := p.queue(m)
	if m.SysFlag&message.InnerBatch != 0 {
		n, err := m.Properties.InnerNum()
		if err != nil {
			return err
		}
		count = n
		// Nothing else moves the offset of a batch topic: all its puts hold
		// s.offsetsMu.
		mm.Properties = mm.Properties.Set(message.PropInnerBase, strconv.FormatInt(int64(tq.Next()), 10))
	} else if batchTopic {
		if _, ok := m.Properties.Get(message.PropInnerNum); ok {
			return illegal(message.PropInnerNum, "stands in a message that is not marked as an inner batch")
		}
	}
	var light []dispatch.Light
	if names != "" {
		var err error
		if light, err = s.lightTargets(names, message.HashTags(m.Tags())); err != nil {
			return err
		}
		names, offsets := make([]string, len(light)), make([]message.QueueOffset, len(light))
		for i, l := range light {
			names[i], offsets[i] = l.Queue.Topic, l.Offset
		}
		mm.Properties = mm.Properties.
			Set(message.PropInnerMultiDispatch, strings.Join(names, string(message.LightQueueSep))).
			Set(message.PropInnerMultiQueueOffset, message.JoinOffsets(offsets))
	}
	props := mm.Properties.Reserved()
	if err := p.add(tq, &mm, &props, count); err != nil {
		return err
	}
	p.Items[0].Light = light
	return nil
}

// lightTargets assigns the next offset of each light queue in names. A name
// given twice counts once: the second unit would have no offset of its own
// (RocketMQ 5.4.0 shifts the queue there). The caller holds s.offsetsMu, which
// guards the next offsets of light queues together with the append lock.
func (s *Store) lightTargets(names string, tags message.TagsCode) ([]dispatch.Light, error) {
	var targets []dispatch.Light
	seen := make(map[string]bool)
	for name := range message.Split(names, message.LightQueueSep) {
		if err := checkLightName(name); err != nil {
			return nil, err
		}
		if seen[name] {
			continue
		}
		seen[name] = true
		q := s.dispatcher.Table.Get(name, 0)
		targets = append(targets, dispatch.Light{Queue: q, Offset: q.Next(), Tags: tags})
	}
	return targets, nil
}
