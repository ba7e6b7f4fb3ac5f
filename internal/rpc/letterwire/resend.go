package letterwire

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base/copyprops"
	"github.com/gantrymq/gantry/internal/base/malformed"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// PropFailure is the property in which the retry of a group that pulls says when its message has first failed.
const PropFailure = copyprops.Failure

var (
	deliveryPrefixes   = []string{"TIMER_", "INNER_", "DEAD_LETTER_"}
	deliveryProperties = []string{
		message.PropDelay, message.PropStartDeliverTime, message.PropRealTopic, message.PropRealQueueID,
		message.PropTransactionPrepared, message.PropProducerGroup, message.PropPopCheckPoint, message.PropCRC32, message.PropDupInfo,
		PropRetryTopic, PropFailure, "RECONSUME_TIME", "MAX_RECONSUME_TIMES", "1ST_POP_TIME", "TRANSACTION_CHECK_TIMES",
	}
)

// FreshCopy returns m as a new message for a topic. It keeps the unique key, and drops the properties that
// would delay it, redirect it, make it a half message, or tell of its failure.
func FreshCopy(m *message.Ext, topic string) *message.Message {
	c := &message.Message{Topic: topic, Flag: m.Flag, SysFlag: m.SysFlag, Body: m.Body}
	for name, value := range m.Properties.All() {
		hasPrefix := slices.ContainsFunc(deliveryPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
		if !hasPrefix && !slices.Contains(deliveryProperties, name) {
			c.Properties = c.Properties.Set(name, value)
		}
	}
	c.Properties = c.Properties.Set(message.PropWait, "true") // retries are stored without waiting
	return c
}

// RetryOf returns the message that gives a dead letter to its group again, through one of the group's
// retry topics. It has all of its attempts, or the limit that has ended it would end it again undelivered.
func RetryOf(letter *message.Ext, retryTopic string) *message.Message {
	group, _ := GroupOf(letter.Topic)
	c := FreshCopy(letter, retryTopic)
	c.BornTimestamp, c.BornHost = letter.BornTimestamp, letter.BornHost
	c.SysFlag &^= message.InnerBatch | message.TxRollback
	c.Properties = c.Properties.Delete(popwire.PropCopyOf).Delete(PropOriginGroup)
	if retryTopic == message.RetryPrefix+group {
		c.Properties = c.Properties.Set(PropRetryTopic, OriginTopic(letter))
	} else {
		c.Properties = c.Properties.Set(PropOriginGroup, group)
	}
	if c.Body == nil {
		c.Body = []byte{}
	}
	return c
}

// WasPopped reports whether a dead letter has died in a pop. One that a consumer has sent back, as those
// do that pull, has a delay level or is stored without waiting.
func WasPopped(letter *message.Ext) bool {
	_, hasLevel := letter.Properties.Get(message.PropDelay)
	wait, _ := letter.Properties.Get(message.PropWait)
	return !hasLevel && wait != "false"
}

// MarkTopic has a record for each resend of a dead letter, at the broker of that dead letter. The record follows
// the dead letter and its copy in the log. So it outlives the one, and no crash leaves it without the other.
// Unlike the copy it also stays when the retry topic is purged, or the copy is at another broker.
const MarkTopic = message.SystemPrefix + "resent_dead_letters"

// Mark returns the record which says that a dead letter, given as its Original, was resent. The key index
// finds it by the offset id of the dead letter.
func Mark(letter *message.Ext) *message.Message {
	m := &message.Message{Topic: MarkTopic, Body: []byte(letter.Topic), BornTimestamp: letter.StoreTimestamp, BornHost: letter.BornHost}
	m.Properties = m.Properties.Set(message.PropUniqKey, letter.MsgID())
	m.PreparedTransactionOffset = sealOf(letter.PhysicalOffset)
	return m
}

// IsMark reports whether a record of MarkTopic is the Mark of a dead letter.
func IsMark(m, letter *message.Ext) bool {
	return m.PreparedTransactionOffset == sealOf(letter.PhysicalOffset) && m.BornTimestamp == letter.StoreTimestamp
}

// MaxResend bounds the dead letters of a Resend.
const MaxResend = 1024

// A Resend asks a broker to give dead letters to their group again, in this order. One without dead letters
// says that the sender has stored a copy by other means, and the broker looks for such copies anew.
type Resend struct {
	Group   string       `json:"-"`
	Letters []LetterMove `json:"letters"`
	Again   bool         `json:"again,omitempty"` // also those that were resent before
	// Withholds, unless it is nil, chooses the dead letters that the sender may not resend. The broker's edge sets it.
	Withholds func(*message.Message) bool `json:"-"`
}

// A LetterMove is one dead letter of a Resend.
type LetterMove struct {
	At message.PhysicalOffset `json:"at"`
	// To is the retry topic for the copy. If it is "", the sender has sent the copy, and the broker only marks that.
	To string `json:"to,omitempty"`
}

// Encode puts r into a command. The group and its dead-letter topic are fields, because access control reads them.
func (r Resend) Encode(cmd *remoting.Command) {
	cmd.SetHeader(&remoting.GroupRequest{Group: r.Group})
	cmd.Ext.Set("topic", message.DLQPrefix+r.Group)
	cmd.Body, _ = json.Marshal(r) // numbers and strings cannot fail
}

// Decode is the inverse of Encode.
func (r *Resend) Decode(cmd *remoting.Command) error {
	var h remoting.GroupRequest
	if err := remoting.DecodeHeader(cmd.Ext, &h); err != nil {
		return err
	}
	if cmd.Ext.Value("topic") != message.DLQPrefix+h.Group {
		return malformed.In("topic", errors.New("it is not the dead-letter topic of the group"))
	}
	if err := json.Unmarshal(cmd.Body, r); err != nil {
		return malformed.In("body", err)
	}
	if len(r.Letters) > MaxResend {
		return malformed.In("body", fmt.Errorf("a request resends at most %d dead letters", MaxResend))
	}
	r.Group = strings.Clone(h.Group)
	return nil
}

// Resent is the response to a Resend.
type Resent struct {
	// Skipped has the positions of the dead letters that were left alone, because they had been resent before.
	Skipped []message.PhysicalOffset `json:"skipped,omitempty"`
}
