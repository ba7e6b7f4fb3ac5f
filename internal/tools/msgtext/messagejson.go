package msgtext

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/netip"

	"github.com/gantrymq/gantry/message"
)

// Message is a stored message in the JSON of the commands. Field names are
// upstream's; times are ms.
type Message struct {
	Topic                     string `json:"topic"`
	TopicBase64               string `json:"topicBase64,omitempty"` // when it is no UTF-8
	QueueID                   int32  `json:"queueId"`
	QueueOffset               int64  `json:"queueOffset"`
	CommitLogOffset           int64  `json:"commitLogOffset"`
	StoreSize                 int32  `json:"storeSize"`
	Magic                     string `json:"magic"` // hexadecimal
	SysFlag                   int32  `json:"sysFlag"`
	Flag                      int32  `json:"flag"`
	BodyCRC                   uint32 `json:"bodyCRC"` // of the stored body
	BornTimestamp             int64  `json:"bornTimestamp"`
	BornHost                  string `json:"bornHost"`
	StoreTimestamp            int64  `json:"storeTimestamp"`
	StoreHost                 string `json:"storeHost"`
	ReconsumeTimes            int32  `json:"reconsumeTimes"`
	PreparedTransactionOffset int64  `json:"preparedTransactionOffset"`
	MsgID                     string `json:"msgId"` // the offset id
	Properties                pairs  `json:"properties"`
	// PropertiesBase64 holds the property bytes when Properties cannot give
	// them back exactly: pairs that vanish on reading, doubled names, bytes
	// that are no UTF-8.
	PropertiesBase64 string  `json:"propertiesBase64,omitempty"`
	Body             *string `json:"body,omitempty"` // when it is UTF-8
	BodyBase64       *string `json:"bodyBase64,omitempty"`
	// BodyCompression names how the stored body is compressed. The body above
	// is the inflated one, unless BodyRaw says that it is the stored one.
	BodyCompression string `json:"bodyCompression,omitempty"`
	BodyRaw         bool   `json:"bodyRaw,omitempty"`
	// The following fields are only read; see withLabels. Tags is RocketMQ's name, and the others are those of the HTTP API.
	Tags         string `json:"tags,omitempty"`
	Tag          string `json:"tag,omitempty"`
	MessageGroup string `json:"messageGroup,omitempty"`
	Delay        string `json:"delay,omitempty"`
	DeliverAt    string `json:"deliverAt,omitempty"`
	Keys         any    `json:"keys,omitempty"`
}

var errNoUTF8 = errors.New("the record is no UTF-8 text, or is broken UTF-16: save the file as UTF-8, or use the Base64 fields")

// message checks the fields and makes them a message. text stands for Body, and is nil if there is none.
func (j *Message) message(text []byte) (m message.Ext, err error) {
	if j.TopicBase64 != "" {
		topic, err := base64.StdEncoding.DecodeString(j.TopicBase64)
		if err != nil {
			return m, fmt.Errorf("topicBase64: %w", err)
		}
		j.Topic = string(topic)
	}
	if j.Topic == "" {
		return m, errors.New("topic is missing")
	}
	m.Message = message.Message{
		Topic: j.Topic, QueueID: j.QueueID, Flag: j.Flag, SysFlag: message.SysFlag(j.SysFlag),
		BornTimestamp: j.BornTimestamp, ReconsumeTimes: j.ReconsumeTimes,
		PreparedTransactionOffset: message.PhysicalOffset(j.PreparedTransactionOffset),
		Properties:                message.Properties(j.Properties),
	}
	m.StoreTimestamp, m.PhysicalOffset = j.StoreTimestamp, message.PhysicalOffset(j.CommitLogOffset)
	m.QueueOffset = message.QueueOffset(j.QueueOffset)
	if m.BornHost, err = parseHost(j.BornHost); err != nil {
		return m, fmt.Errorf("bornHost: %w", err)
	}
	if m.StoreHost, err = parseHost(j.StoreHost); err != nil {
		return m, fmt.Errorf("storeHost: %w", err)
	}
	if j.PropertiesBase64 != "" {
		raw, err := base64.StdEncoding.DecodeString(j.PropertiesBase64)
		if err != nil {
			return m, fmt.Errorf("propertiesBase64: %w", err)
		}
		m.Properties = message.Properties(raw)
	}
	if m.Properties, err = j.withLabels(m.Properties); err != nil {
		return m, err
	}
	m.Body, err = j.body(text)
	return m, err
}

// parseHost returns the zero value for "".
func parseHost(text string) (netip.AddrPort, error) {
	if text == "" {
		return netip.AddrPort{}, nil
	}
	return netip.ParseAddrPort(text)
}

// body returns the body as it is to be stored.
func (j *Message) body(text []byte) (body []byte, err error) {
	switch {
	case text != nil && j.BodyBase64 != nil:
		return nil, errors.New("both body and bodyBase64 are given")
	case j.BodyBase64 != nil:
		if body, err = base64.StdEncoding.DecodeString(*j.BodyBase64); err != nil {
			return nil, fmt.Errorf("bodyBase64: %w", err)
		}
	case text != nil:
		body = text
	default:
		return nil, errors.New("neither body nor bodyBase64 is given")
	}
	if j.BodyCompression == "" || j.BodyRaw {
		return body, nil
	}
	c := message.SysFlag(j.SysFlag).CompressionType()
	if c.String() != j.BodyCompression {
		return nil, fmt.Errorf("bodyCompression is %q, the sysFlag says %q", j.BodyCompression, c)
	}
	return deflate(body, c)
}
