package pop

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/message"
)

// The disk format; see docs/format/pop.md.
const (
	orderFile = "config/consumerOrderInfo.json"

	// Tags of RocketMQ's notes.
	tagCheckPoint = "ck"
	tagAck        = "ack"
	tagBatchAck   = "bAck"
	// Tags of notes that a Java broker skips.
	tagProgress = "progress"
	tagReset    = "reset"

	// Properties of a copy in a retry topic.
	propFirstPop    = "1ST_POP_TIME"
	propOriginGroup = "ORIGIN_GROUP"
	propSentBack    = "RETRY_TOPIC" // of retries of consumers that pull

	// checkPointLead is how long before the end of the invisible time, in ms, the
	// timer of a check point is due. So it arrives before its acks.
	checkPointLead = 1000
)

// popID names one pop of one queue. It joins acks to their check point.
type popID struct {
	Topic   string              `json:"t"` // that holds the messages
	Group   string              `json:"c"`
	QueueID int32               `json:"q"`
	Start   message.QueueOffset `json:"so"`
	Time    int64               `json:"pt"`
}

// note is the body of a record for the revive topic.
type note struct {
	tag string
	popID
	Broker string `json:"bn"`

	// Of a check point.
	Invisible int64                 `json:"it"`
	Count     int                   `json:"n"`
	Distances []message.QueueOffset `json:"d"`
	AckedBits int32                 `json:"bm"`
	// Of an ack or a batch ack.
	Acked     message.QueueOffset   `json:"ao"`
	AckedList []message.QueueOffset `json:"aol"`

	// Gantry's additions.
	Since int64               `json:"since"` // time of the pop, in a check point that a change made
	Next  message.QueueOffset `json:"next"`  // the consumer offset from this note on
	Exact bool                `json:"exact"` // of a reset: Next counts even if it is 0 or below the saved offset
	Order *orderedPop         `json:"order"`
}

func appendList(b []byte, before string, list []message.QueueOffset) []byte {
	for _, n := range list {
		b, before = base.AppendInt(b, before, n), ","
	}
	return b
}

// appendTo appends the JSON of the fields that belong to the note's tag.
func (n *note) appendTo(b []byte) []byte {
	b = jsonscan.AppendQuoted(append(b, `{"t":`...), n.Topic)
	b = jsonscan.AppendQuoted(append(b, `,"c":`...), n.Group)
	b = base.AppendInt(b, `,"q":`, n.QueueID)
	if n.tag != tagProgress && n.tag != tagReset {
		b = base.AppendInt(base.AppendInt(b, `,"so":`, n.Start), `,"pt":`, n.Time)
		b = jsonscan.AppendQuoted(append(b, `,"bn":`...), n.Broker)
	}
	switch n.tag {
	case tagCheckPoint:
		b = base.AppendInt(base.AppendInt(b, `,"it":`, n.Invisible), `,"bm":`, n.AckedBits)
		b = append(appendList(base.AppendInt(b, `,"n":`, len(n.Distances)), `,"d":[`, n.Distances), ']')
	case tagAck:
		b = base.AppendInt(b, `,"ao":`, n.AckedList[0])
	case tagBatchAck:
		b = append(appendList(b, `,"ao":-1,"aol":[`, n.AckedList), ']')
	}
	if n.Since != 0 {
		b = base.AppendInt(b, `,"since":`, n.Since)
	}
	if n.Next != 0 {
		b = base.AppendInt(b, `,"next":`, n.Next)
	}
	if n.Exact {
		b = append(b, `,"exact":true`...)
	}
	if n.Order != nil {
		order, _ := json.Marshal(n.Order) // it has only numbers and text
		b = append(append(b, `,"order":`...), order...)
	}
	return append(b, '}')
}

// uniqKey returns the key that RocketMQ gives the timer of a check point or an ack.
func (n *note) uniqKey() string {
	off := n.Start
	if n.tag != tagCheckPoint {
		off = n.AckedList[0]
	}
	return fmt.Sprintf("%s@%d@%d@%s@%d@%s@%s", n.Topic, n.QueueID, off, n.Group, n.Time, n.Broker, n.tag)
}

// decodeNote reads a note. A check point then has a distance for each message, and
// AckedList has the offsets that the note acknowledges in any way.
func decodeNote(tag string, body []byte) (*note, error) {
	n := &note{tag: tag}
	if err := javajson.Unmarshal(body, n); err != nil {
		return nil, err
	}
	switch {
	case n.Topic == "" || n.Group == "":
		return nil, errors.New("a note without topic or group")
	case n.Count < 0 || n.Count > popwire.MaxMessages:
		return nil, fmt.Errorf("a check point of %d messages", n.Count)
	case tag == tagAck:
		n.AckedList = []message.QueueOffset{n.Acked}
	}
	for i := range n.Count {
		if i == len(n.Distances) {
			n.Distances = append(n.Distances, message.QueueOffset(i))
		}
		if n.AckedBits>>i&1 != 0 {
			n.AckedList = append(n.AckedList, n.Start+n.Distances[i])
		}
	}
	n.Distances = n.Distances[:n.Count]
	return n, nil
}

// Popped returns the group and the first message of a check point; ok is false for any
// other record.
func Popped(m *message.Ext) (group, topic string, queueID int32, start message.QueueOffset, ok bool) {
	if m.Tags() != tagCheckPoint || m.Topic != message.TimerTopic && !strings.HasPrefix(m.Topic, metadata.RevivePrefix) {
		return "", "", 0, 0, false
	}
	n, err := decodeNote(tagCheckPoint, m.Body)
	if err != nil {
		return "", "", 0, 0, false
	}
	return n.Group, n.Topic, n.QueueID, n.Start, true
}

// orders is the content of orderFile.
type orders struct {
	Table map[string]map[int32]*orderedPop `json:"table"` // by topic@group and queue id
}

// orderedPop is the last pop of a queue by an ordered group. A value that a queue
// refers to is not changed, only replaced.
type orderedPop struct {
	Time      int64                         `json:"popTime"`
	Invisible int64                         `json:"i"`
	Written   int64                         `json:"l"`
	Offsets   []message.QueueOffset         `json:"o"` // the first, then distances from it
	AckedBits int64                         `json:"cm"`
	VisibleAt map[message.QueueOffset]int64 `json:"ot,omitempty"` // where it is not Time+Invisible
	Repeats   map[message.QueueOffset]int32 `json:"oc,omitempty"`
	Attempt   string                        `json:"a,omitempty"`
	// End is Gantry's addition: the offset at which reading goes on.
	End message.QueueOffset `json:"end,omitempty"`
}
