package msgtext

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"reflect"
	"strings"
	"unicode/utf8"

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

// FromJSON converts back. Of the offsets, ids and sizes only the place that the
// message had in its log is part of the result. A body that was inflated is
// compressed again.
func FromJSON(data []byte) (m message.Ext, err error) { return fromJSON(data, 0, nil) }

// fromJSON is FromJSON with the queue id for a record that has none. It tells unknown of the fields that it skips.
func fromJSON(data []byte, queueID int32, unknown *unknownFields) (m message.Ext, err error) {
	if !utf8.Valid(data) {
		return m, errNoUTF8 // json.Unmarshal would put other characters there
	}
	var j struct {
		Message
		Others map[string]jsontext.Value `json:",embed"`
	}
	j.QueueID = queueID
	// Files that were joined have a byte order mark in a later line.
	if err := jsonv2.Unmarshal(bytes.TrimPrefix(data, []byte("\ufeff")), &j, inOnePass); err != nil {
		return m, explainJSON(err)
	}
	for name := range j.Others {
		unknown.add(name)
	}
	return j.message()
}

// inOnePass accepts what encoding/json does. That package reads its input twice, to find a syntax error before it changes anything.
var inOnePass = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false))

// explainJSON words an error without the names of Go's types and packages.
func explainJSON(err error) error {
	if bad, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		if errors.Is(bad.Err, io.ErrUnexpectedEOF) {
			return errors.New("unexpected end of JSON input")
		}
		return bad.Err
	}
	bad, ok := errors.AsType[*jsonv2.SemanticError](err)
	switch {
	case !ok:
		return err
	case bad.GoType == reflect.TypeFor[pairs]() && bad.Err != nil:
		return bad.Err
	case bad.JSONPointer == "":
		return errors.New("the record is no JSON object")
	}
	kinds := map[jsontext.Kind]string{'"': "string", '0': "number", 't': "bool", 'f': "bool", '{': "object", '[': "array"}
	return fmt.Errorf("%s: a %s does not fit", bad.JSONPointer.LastToken(), strings.TrimSpace(kinds[bad.JSONKind]+" "+string(bad.JSONValue)))
}

var errNoUTF8 = errors.New("the record is no UTF-8 text, or is broken UTF-16: save the file as UTF-8, or use the Base64 fields")

// message checks the fields and makes them a message.
func (j *Message) message() (m message.Ext, err error) {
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
	for _, h := range []struct {
		name, text string
		to         *netip.AddrPort
	}{{"bornHost", j.BornHost, &m.BornHost}, {"storeHost", j.StoreHost, &m.StoreHost}} {
		if h.text == "" {
			continue
		}
		if *h.to, err = netip.ParseAddrPort(h.text); err != nil {
			return m, fmt.Errorf("%s: %w", h.name, err)
		}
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
	m.Body, err = j.body()
	return m, err
}

// body returns the body as it is to be stored.
func (j *Message) body() (body []byte, err error) {
	switch {
	case j.Body != nil && j.BodyBase64 != nil:
		return nil, errors.New("both body and bodyBase64 are given")
	case j.BodyBase64 != nil:
		if body, err = base64.StdEncoding.DecodeString(*j.BodyBase64); err != nil {
			return nil, fmt.Errorf("bodyBase64: %w", err)
		}
	case j.Body != nil:
		body = []byte(*j.Body)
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

// pairs are message.Properties that become a JSON object whose pairs keep
// their order. Of a doubled name the object has the pair that counts.
type pairs message.Properties

// UnmarshalJSONFrom implements jsonv2.UnmarshalerFrom. A pair that no reader of a
// message would find is an error.
func (p *pairs) UnmarshalJSONFrom(dec *jsontext.Decoder) error {
	t, err := dec.ReadToken()
	if err != nil || t.Kind() == 'n' {
		return err
	}
	if t.Kind() != '{' {
		return errors.New("properties are no object")
	}
	var out message.Properties
	for dec.PeekKind() != '}' {
		if t, err = dec.ReadToken(); err != nil {
			return err
		}
		name := t.String()
		if t, err = dec.ReadToken(); err != nil {
			return err
		}
		if t.Kind() != '"' {
			return fmt.Errorf("property %q is no string", name)
		}
		value := t.String()
		if err := message.CheckProperty(name, value); err != nil {
			return err
		}
		if out = out.Set(name, value); len(out) > message.MaxPropertiesSize {
			return fmt.Errorf("properties of more than %d bytes", message.MaxPropertiesSize)
		}
	}
	*p = pairs(out)
	_, err = dec.ReadToken()
	return err
}
