package retries

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Properties of retries.
const (
	propRetryTopic  = "RETRY_TOPIC"  // the original topic, in a pull retry topic
	propOriginGroup = "ORIGIN_GROUP" // the group, in a POP retry topic
	propFirstPop    = "1ST_POP_TIME"
)

// A Place is where a group had a retry before it was moved. The copy has it in popwire.PropCopyOf,
// as the four fields with spaces between them.
type Place struct {
	metadata.GroupQueue
	Offset message.QueueOffset
}

func (p Place) String() string {
	return fmt.Sprint(p.Group, " ", p.Topic, " ", p.ID, " ", int64(p.Offset))
}

// MovedFrom returns the place from which a mover has copied m. A client can send any property, so
// both topics must be named after the group.
func MovedFrom(m *message.Message) (Place, bool) {
	text, _ := m.Properties.Get(popwire.PropCopyOf)
	fields := strings.Split(text, " ")
	if len(fields) != 4 {
		return Place{}, false
	}
	id, idErr := strconv.ParseUint(fields[2], 10, 31)
	off, offErr := strconv.ParseUint(fields[3], 10, 63)
	p := Place{metadata.GroupQueueOf(fields[0], fields[1], int32(id)), message.QueueOffset(off)}
	return p, idErr == nil && offErr == nil && popwire.IsRetryTopicOf(p.Group, p.Topic) && popwire.IsRetryTopicOf(p.Group, m.Topic)
}

// copyOf returns a retry of a group without what would delay or redirect it. A move is no attempt, so
// ReconsumeTimes stays.
func copyOf(group string, old *message.Ext) message.Message {
	m := old.Message
	for _, name := range [...]string{message.PropDelay, message.PropRealTopic, message.PropRealQueueID, message.PropInnerMultiDispatch, message.PropInnerMultiQueueOffset} {
		m.Properties = m.Properties.Delete(name)
	}
	m.Properties = m.Properties.Set(popwire.PropCopyOf, Place{metadata.GroupQueueOf(group, old.Topic, old.QueueID), old.QueueOffset}.String())
	if m.Body == nil {
		m.Body = []byte{}
	}
	m.SysFlag &^= message.InnerBatch | message.TxRollback
	m.PreparedTransactionOffset = 0
	return m
}

// retriesIn returns the filter for the messages of a source, whose topic another group may share.
func (m *Mover) retriesIn(s source) store.Filter {
	if s.topic != "" {
		return pop.OwnRetries(s.group)
	}
	if sieve := m.env.Endings.Sieve(s.name, pullRetries{s.name}); sieve != nil {
		return sieve
	}
	return pullRetries{s.name}
}

// pullRetries selects all messages of a pull retry topic but those that another group has there as POP retries.
type pullRetries struct{ name string }

func (pullRetries) MatchUnit(message.TagsCode) bool { return true }

func (f pullRetries) MatchRecord(v *message.View) bool {
	return !isPopRetry(f.name, recordIn(f.name, v).property)
}

// PropOriginID is the property in which a retry or a dead letter has the id of the message that was sent.
const PropOriginID = "ORIGIN_MESSAGE_ID"
