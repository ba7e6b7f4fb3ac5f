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

// The disk format; see docs/internals/format/pop.md.
const (
	// Tags of RocketMQ's revive records.
	tagCheckPoint = "ck"
	tagAck        = "ack"
	tagBatchAck   = "bAck"
	// Tags of Gantry's own revive records, which a Java broker skips.
	tagProgress  = "progress"
	tagReset     = "reset"
	tagShortened = "shortened"

	// Properties of a copy in a retry topic.
	propFirstPop    = "1ST_POP_TIME"
	propOriginGroup = "ORIGIN_GROUP"
	propSentBack    = "RETRY_TOPIC" // set when a pull consumer sends a message back

	// checkPointLead is how long before the end of the invisible time, in ms, the timer of a
	// checkpoint is due. The checkpoint thus reaches the revive queue before its acks.
	checkPointLead = 1000
)

// popID identifies one pop of one queue. An ack belongs to the checkpoint with its popID.
type popID struct {
	Topic   string              `json:"t"` // the topic or retry topic that stores the messages
	Group   string              `json:"c"`
	QueueID int32               `json:"q"`
	Start   message.QueueOffset `json:"so"`
	Time    int64               `json:"pt"`
}

// reviveRecord is the JSON body of a message in the revive topic. Its tag says what it is: a POP
// checkpoint, an ack or a batch ack (RocketMQ: PopCheckPoint, AckMsg, BatchAckMsg), the progress of
// a group in a queue, a reset of that progress, or a shortenedDelivery.
type reviveRecord struct {
	tag string
	popID
	Broker string `json:"bn"`

	// Fields of a checkpoint.
	Invisible int64                 `json:"it"`
	Count     int                   `json:"n"`
	Distances []message.QueueOffset `json:"d"`
	AckedBits int32                 `json:"bm"`
	Suspended bool                  `json:"sp"` // the redelivery does not count as an attempt
	// Fields of an ack or a batch ack.
	Acked     message.QueueOffset   `json:"ao"`
	AckedList []message.QueueOffset `json:"aol"`

	// Gantry's additions.
	claim
	Since   int64               `json:"since"`   // the original pop time, if a change of the invisible time created the checkpoint
	Until   int64               `json:"until"`   // when the earlier handles of the delivery expire, if that is after its invisible time
	Repeats int32               `json:"repeats"` // how often the message of a checkpoint was redelivered in place
	Renewed bool                `json:"renewed"` // with Since: Tracker.Renew created the checkpoint
	Back    bool                `json:"back"`    // with Since: the consumer has given the message back, so it waits for its retry
	Next    message.QueueOffset `json:"next"`    // the consumer offset as of this record; 0 if it has none
	Exact   bool                `json:"exact"`   // in a reset: Next applies even if it is 0 or below the saved offset
	Order   *orderedPop         `json:"order"`
	// These have the halves of a keyHash for each message of a checkpoint, if its group is ordered by key.
	// A record may have only the lower ones.
	Keys      []uint32 `json:"keys"`
	UpperKeys []uint32 `json:"upperKeys"`
}

func appendList(b []byte, before string, list []message.QueueOffset) []byte {
	for _, n := range list {
		b, before = base.AppendInt(b, before, n), ","
	}
	return b
}

// appendKeys appends nothing if there are no keys.
func appendKeys(b []byte, before string, keys []uint32) []byte {
	if len(keys) == 0 {
		return b
	}
	for _, key := range keys {
		b, before = base.AppendInt(b, before, int64(key)), ","
	}
	return append(b, ']')
}

// appendTo appends the record as JSON, with only the fields that belong to its tag.
func (rec *reviveRecord) appendTo(b []byte) []byte {
	b = jsonscan.AppendQuoted(append(b, `{"t":`...), rec.Topic)
	b = jsonscan.AppendQuoted(append(b, `,"c":`...), rec.Group)
	b = base.AppendInt(b, `,"q":`, rec.QueueID)
	if rec.tag != tagProgress && rec.tag != tagReset {
		b = base.AppendInt(base.AppendInt(b, `,"so":`, rec.Start), `,"pt":`, rec.Time)
		b = jsonscan.AppendQuoted(append(b, `,"bn":`...), rec.Broker)
	}
	switch rec.tag {
	case tagCheckPoint:
		b = base.AppendInt(base.AppendInt(b, `,"it":`, rec.Invisible), `,"bm":`, rec.AckedBits)
		b = append(appendList(base.AppendInt(b, `,"n":`, len(rec.Distances)), `,"d":[`, rec.Distances), ']')
	case tagAck:
		b = base.AppendInt(b, `,"ao":`, rec.AckedList[0])
	case tagBatchAck:
		b = append(appendList(b, `,"ao":-1,"aol":[`, rec.AckedList), ']')
	}
	if rec.Suspended {
		b = append(b, `,"sp":true`...)
	}
	if rec.Since != 0 {
		b = base.AppendInt(b, `,"since":`, rec.Since)
	}
	if rec.Until != 0 {
		b = base.AppendInt(b, `,"until":`, rec.Until)
	}
	if rec.Repeats != 0 {
		b = base.AppendInt(b, `,"repeats":`, rec.Repeats)
	}
	if rec.Renewed {
		b = append(b, `,"renewed":true`...)
	}
	if rec.Back {
		b = append(b, `,"back":true`...)
	}
	b = rec.claim.appendTo(b)
	if rec.Next != 0 {
		b = base.AppendInt(b, `,"next":`, rec.Next)
	}
	b = appendKeys(appendKeys(b, `,"keys":[`, rec.Keys), `,"upperKeys":[`, rec.UpperKeys)
	if rec.Exact {
		b = append(b, `,"exact":true`...)
	}
	if rec.Order != nil {
		order, _ := json.Marshal(rec.Order) // it has only numbers and text
		b = append(append(b, `,"order":`...), order...)
	}
	return append(b, '}')
}

func (c *claim) appendTo(b []byte) []byte {
	if c.Consumer != "" {
		b = jsonscan.AppendQuoted(append(b, `,"holder":`...), c.Consumer)
	}
	if c.Push {
		b = append(b, `,"push":true`...)
	}
	if c.Keep != 0 {
		b = base.AppendInt(b, `,"keep":`, c.Keep)
	}
	if c.Losses != 0 {
		b = base.AppendInt(b, `,"losses":`, c.Losses)
	}
	if c.Leftover {
		b = append(b, `,"leftover":true`...)
	}
	return b
}

// uniqKey returns the UNIQ_KEY that RocketMQ gives the timer of a checkpoint or an ack.
func (rec *reviveRecord) uniqKey() string {
	off := rec.Start
	if rec.tag == tagAck || rec.tag == tagBatchAck {
		off = rec.AckedList[0]
	}
	return fmt.Sprintf("%s@%d@%d@%s@%d@%s@%s", rec.Topic, rec.QueueID, off, rec.Group, rec.Time, rec.Broker, rec.tag)
}

// decodeReviveRecord parses and normalises a revive record. In the result, Distances has an entry
// for each message of a checkpoint, and AckedList has every offset that the record acknowledges,
// whether by ao, by aol or by the bit map bm.
func decodeReviveRecord(tag string, body []byte) (*reviveRecord, error) {
	rec := &reviveRecord{tag: tag}
	if err := javajson.Unmarshal(body, rec); err != nil {
		return nil, err
	}
	switch {
	case rec.Topic == "" || rec.Group == "":
		return nil, errors.New("the revive record has no topic or no group")
	case rec.Count < 0 || rec.Count > popwire.MaxMessages:
		return nil, fmt.Errorf("the POP checkpoint has %d messages, the limit is %d", rec.Count, popwire.MaxMessages)
	case tag == tagAck:
		rec.AckedList = []message.QueueOffset{rec.Acked}
	}
	for i := range rec.Count {
		if i == len(rec.Distances) {
			rec.Distances = append(rec.Distances, message.QueueOffset(i))
		}
		if rec.AckedBits>>i&1 != 0 {
			rec.AckedList = append(rec.AckedList, rec.Start+rec.Distances[i])
		}
	}
	rec.Distances = rec.Distances[:rec.Count]
	return rec, nil
}

// Popped returns the group, the queue and the first offset of the POP checkpoint in m, which may be
// a direct record or a timer. ok is false for any other message.
func Popped(m *message.Ext) (group, topic string, queueID int32, start message.QueueOffset, ok bool) {
	if m.Tags() != tagCheckPoint || m.Topic != message.TimerTopic && !strings.HasPrefix(m.Topic, metadata.RevivePrefix) {
		return "", "", 0, 0, false
	}
	rec, err := decodeReviveRecord(tagCheckPoint, m.Body)
	if err != nil {
		return "", "", 0, 0, false
	}
	return rec.Group, rec.Topic, rec.QueueID, rec.Start, true
}

// orders is the content of orderFile.
type orders struct {
	Table map[string]map[int32]*orderedPop `json:"table"` // by topic@group and queue id
}

// orderedPop is the last ordered pop of a group in a queue (RocketMQ: OrderInfo). Once a queue
// points to an orderedPop, the value is replaced rather than changed, so saveOrders can encode it
// without the lock.
type orderedPop struct {
	Time      int64                         `json:"popTime"`
	Invisible int64                         `json:"i"`
	Written   int64                         `json:"l"`
	Offsets   []message.QueueOffset         `json:"o"` // the first offset, then the distances from it
	AckedBits int64                         `json:"cm"`
	VisibleAt map[message.QueueOffset]int64 `json:"ot,omitempty"` // where a change has replaced Time+Invisible
	Repeats   map[message.QueueOffset]int32 `json:"oc,omitempty"` // earlier deliveries
	Attempt   string                        `json:"a,omitempty"`
	// End is Gantry's addition: the offset after what the pop read, including messages that its
	// filter skipped.
	End message.QueueOffset `json:"end,omitempty"`
	// SuspendedBits is Gantry's too. It marks the messages whose next delivery is no new attempt.
	SuspendedBits int64 `json:"suspended,omitempty"`
	// BackBits is Gantry's too. It marks the messages that the consumer has given back.
	BackBits int64 `json:"back,omitempty"`
	// Done is Gantry's too. It has the later messages that were acknowledged in an earlier pop, and
	// are not delivered again.
	Done []message.QueueOffset `json:"done,omitempty"`
	// The claim of its custody is Gantry's too.
	custody

	holder Holder
}
