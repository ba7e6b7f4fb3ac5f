package sim

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin/seeking"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// soughtRetries are the retries of a group that pulls, and that a seek has moved forward in one of its two topics.
type soughtRetries struct {
	group, otherTopic string
	ended, remaining  []*model.Message
}

// seekPastRetries lets a new group send back the messages of a topic and of another one. It then moves the group
// to the end of the first topic, or to the time middle, which lies between the earlier and the later messages.
// That ends the retries of the messages that the seek passes, whether they are due or still wait for their delay.
func (n *nemesis) seekPastRetries(topic string, earlier, later []*model.Message, middle int64) soughtRetries {
	s := soughtRetries{group: topic + "-retrying", otherTopic: topic + "-other"}
	n.eventually(tools, func() error {
		c, addr, config := n.operator, n.operator.master(), remoting.GroupConfig{RetryMaxTimes: endlessRetries}
		return errors.Join(c.updateTopic(addr, s.otherTopic, queues, ""), c.createGroup(addr, reader{Topic: topic, Group: s.group}, config))
	})
	failsAfterSeek := earlier[0]
	s.ended = n.sendBackAll(s.group, earlier[1:])
	s.remaining = n.sendBackAll(s.group, n.sendUnread(s.otherTopic, 1))

	seek, laterRetries := seeking.Reset{Group: s.group, Topic: topic}, n.sendBackAll(s.group, later)
	if n.ledger.ClockError() == 0 && n.chance(2) {
		seek.To, s.remaining = time.UnixMilli(middle), append(s.remaining, laterRetries...)
	} else {
		s.ended = append(s.ended, laterRetries...)
	}
	n.pause(2 * levelDelays[1])
	a, closeAdmin := n.admin()
	defer closeAdmin()
	n.eventually(tools, func() error {
		_, err := seeking.ResetOffsets(context.Background(), a, seek)
		return err
	})

	// This retry has the longest delay, so it comes after all that should have ended.
	n.eventually(healing, func() error { return n.sendBack(s.group, failsAfterSeek, 2) })
	s.remaining = append(s.remaining, failsAfterSeek)
	return s
}

// sendBackAll sends messages back with the delay levels 1 and 2, and returns those for which that was confirmed.
func (n *nemesis) sendBackAll(group string, messages []*model.Message) (confirmed []*model.Message) {
	for _, m := range messages {
		if n.sendBack(group, m, 1+n.random.Int32N(2)) == nil {
			confirmed = append(confirmed, m)
		}
	}
	return confirmed
}

func (n *nemesis) sendBack(group string, m *model.Message, level int32) error {
	h := remoting.SendBackRequest{Offset: m.At, Group: group, DelayLevel: level, OriginTopic: m.Topic, MaxReconsumeTimes: -1}
	return n.operator.ask(n.operator.master(), remoting.ReqConsumerSendMsgBack, &h, "", nil)
}

// checkEndedRetries pulls the retry topic until all remaining retries have come. None that has ended may come.
// It then deletes the group and its other topic.
func (n *nemesis) checkEndedRetries(s soughtRetries) {
	r := reader{Topic: message.RetryPrefix + s.group, Group: s.group}
	got, offset := map[string]bool{}, int64(0)
	hasCome := func(m *model.Message) bool { return got[m.ID] }
	n.eventually(model.Delivery, func() error {
		found, next, err := n.operator.pull(n.operator.master(), r, offset)
		if err != nil {
			return err
		}
		offset = next
		for _, m := range found {
			got[idOf(m)] = true
		}
		if i := slices.IndexFunc(s.ended, hasCome); i >= 0 {
			n.must("", &model.Violation{Promise: changes, Text: s.group + " was moved past, and has got the retry of", Message: s.ended[i]})
		}
		for _, m := range s.remaining {
			if !hasCome(m) {
				return &model.Violation{Promise: model.Delivery, Text: s.group + " has not got a retry that its seek does not cover", Message: m}
			}
		}
		return nil
	})
	n.deleteEverywhere(r)
	n.deleteEverywhere(reader{Topic: s.otherTopic, Group: s.group})
}
