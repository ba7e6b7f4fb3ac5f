// Package pop reads the account that a RocketMQ 5 broker keeps of POP
// consumption: which messages it handed out, and which were acknowledged
// (RocketMQ: PopReviveService, ConsumerOrderInfoManager).
//
// Each pop leaves a check point and each acknowledgement an ack. Both notes are
// timers, delivered to a revive topic when the message becomes visible again.
// The broker then copies messages without an ack to a retry topic of the group.
// Ordered groups have a file instead. docs/format/pop.md has the fields.
//
// The package keeps no state and writes nothing.
package pop

import (
	"errors"
	"strings"

	"github.com/gantrymq/gantry/internal/javajson"
	"github.com/gantrymq/gantry/message"
)

// OrderFile, below the root of a store, holds the last pop of ordered groups.
const OrderFile = "config/consumerOrderInfo.json"

const (
	revivePrefix = message.SystemPrefix + "REVIVE_LOG_"
	// reviveGroup reads the revive topic. Unlike other groups it commits the
	// offset of the last check point that it has judged, not of the next one.
	reviveGroup = "CID_RMQ_SYS_REVIVE_GROUP"

	tagCheckPoint = "ck"
	tagAck        = "ack"
	tagBatchAck   = "bAck"

	// Properties of a copy in a retry topic.
	propFirstPop    = "1ST_POP_TIME"
	propOriginGroup = "ORIGIN_GROUP" // since 5.4.0
	propSentBack    = "RETRY_TOPIC"  // of retries of consumers that pull
)

// IsReviveTopic reports whether topic is the revive topic of some cluster.
func IsReviveTopic(topic string) bool { return strings.HasPrefix(topic, revivePrefix) }

// originOf returns the topic whose retries for group go to retryTopic. If
// retryTopic is no POP retry topic of the group, it is returned itself.
func originOf(retryTopic, group string) (topic string, ok bool) {
	rest, ok := strings.CutPrefix(retryTopic, message.RetryPrefix+group)
	if !ok || len(rest) < 2 || rest[0] != '_' && rest[0] != '+' {
		return retryTopic, false
	}
	return rest[1:], true
}

// popID names one pop of one queue. It joins acks to their check point.
type popID struct {
	Topic   string              `json:"t"`
	Group   string              `json:"c"`
	QueueID int32               `json:"q"`
	Start   message.QueueOffset `json:"so"`
	Time    int64               `json:"pt"`
}

// note is what a check point or an ack says about the messages of a pop.
type note struct {
	pop           popID
	popped, acked []message.QueueOffset
}

// decodeNote reads the body of a record for the revive topic. Records with other
// tags than those of notes say nothing.
func decodeNote(tag string, body []byte) (note, error) {
	if tag != tagCheckPoint && tag != tagAck && tag != tagBatchAck {
		return note{}, nil
	}
	var b struct {
		popID
		Count     uint8                 `json:"n"`
		Distances []message.QueueOffset `json:"d"`
		AckedBits int32                 `json:"bm"`
		Acked     message.QueueOffset   `json:"ao"`
		AckedList []message.QueueOffset `json:"aol"`
	}
	if err := javajson.Unmarshal(body, &b); err != nil {
		return note{}, err
	}
	if b.Topic == "" || b.Group == "" {
		return note{}, errors.New("a note without topic or group")
	}
	n := note{pop: b.popID}
	switch tag {
	case tagAck:
		n.acked = []message.QueueOffset{b.Acked}
	case tagBatchAck:
		n.acked = b.AckedList
	case tagCheckPoint:
		for i := range int(b.Count) {
			off := b.Start + message.QueueOffset(i)
			if i < len(b.Distances) {
				off = b.Start + b.Distances[i]
			}
			n.popped = append(n.popped, off)
			if uint32(b.AckedBits)>>i&1 != 0 {
				n.acked = append(n.acked, off)
			}
		}
	}
	return n, nil
}

// Orders is the content of OrderFile.
type Orders struct {
	Table map[string]map[int32]orderedPop `json:"table"` // by topic@group and queue id
}

type orderedPop struct {
	Offsets   []message.QueueOffset `json:"o"` // the first, then distances from it
	AckedBits int64                 `json:"cm"`
}

func (p orderedPop) unacked() []message.QueueOffset {
	var list []message.QueueOffset
	for i, off := range p.Offsets {
		if i > 0 {
			off += p.Offsets[0]
		}
		if uint64(p.AckedBits)>>i&1 == 0 {
			list = append(list, off)
		}
	}
	return list
}
