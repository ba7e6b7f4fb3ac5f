package httpapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/message"
)

// An envelope is a message of a batch that has labels of its own. It has the JSON of each member, in the request's memory.
type envelope [len(envelopeMembers)][]byte

var envelopeMembers = [...]string{
	inBody: "body", inBase64: "bodyBase64", inTag: "tag", inKeys: "keys", inProperties: "properties", inGroup: "messageGroup", inDelay: "delay", inDeliverAt: "deliverAt",
}

const (
	inBody = iota // a string stands for its text, and another value for its JSON
	inBase64
	inTag
	inKeys
	inProperties
	inGroup
	inDelay
	inDeliverAt
)

// read rejects unknown members, and bytes that are not UTF-8. It treats null as absent, because many serializers
// write it for a field that is not set. A null without bodyBase64 is a body like any other JSON value.
func (e *envelope) read(data []byte) error {
	if !utf8.Valid(data) {
		return errNoUTF8
	}
	err := jsonscan.WholeObject(data, topDepth, func(name, value []byte) error {
		i := slices.IndexFunc(envelopeMembers[:], func(m string) bool { return len(m) == len(name) && strings.EqualFold(m, string(name)) })
		switch {
		case i < 0:
			return fmt.Errorf("unknown field %.100q", name)
		case i != inBody && value[0] == 'n':
			value = nil
		case i != inBody && i != inKeys && i != inProperties && value[0] != '"' && (i != inBase64 || value[0] != '['):
			return fmt.Errorf("%s cannot be %s", name, jsonscan.Kind(value))
		}
		e[i] = value
		return nil
	})
	if syntax, ok := errors.AsType[*jsonscan.Error](err); ok {
		return errors.New(syntax.Reason)
	}
	if string(e[inBody]) == "null" && e[inBase64] != nil {
		e[inBody] = nil
	}
	return err
}

// openEnvelope returns the message in an envelope. It has the shared labels that the envelope does not replace.
func openEnvelope(data []byte, shared *gateway.Labels) (m gateway.Outgoing, err error) {
	var e envelope
	if err := e.read(data); err != nil {
		return m, bad("envelope", "%v; it is an object with body or bodyBase64, and tag, keys, properties, messageGroup, delay or deliverAt", err)
	}
	if m.Body, err = e.body(); err != nil {
		return m, bad("body", "%v", err)
	}
	m.Labels, err = e.labels(shared)
	return m, err
}

func (e *envelope) body() ([]byte, error) {
	switch body := e[inBody]; {
	case (body == nil) == (e[inBase64] == nil):
		return nil, errors.New("give either body or bodyBase64")
	case body == nil:
		var decoded []byte
		if json.Unmarshal(e[inBase64], &decoded) != nil {
			return nil, errors.New("bodyBase64 is not Base64 with padding")
		}
		return decoded, nil
	case body[0] != '"':
		return body, nil
	case bytes.IndexByte(body, '\\') < 0:
		return body[1 : len(body)-1], nil
	default:
		return jsonscan.Unquote(make([]byte, 0, len(body)), body)
	}
}

// looksLikeEnvelope reports whether a message has a body field, and only the fields of an envelope.
func looksLikeEnvelope(data []byte) bool {
	const mostChecked = 64 << 10 // a larger message is not worth another pass
	var e envelope
	if len(data) > mostChecked || !bytes.Contains(data, []byte(`"body`)) || e.read(data) != nil {
		return false
	}
	return e[inBody] != nil || e[inBase64] != nil
}

var sqsBatchStart = regexp.MustCompile(`^\s*\{\s*("QueueUrl"\s*:\s*"[^"]*"\s*,\s*)?"Entries"\s*:\s*\[`)

// looksLikeSQSBatch reports whether a message begins as the body of SQS's SendMessageBatch does.
func looksLikeSQSBatch(data []byte) bool { return sqsBatchStart.Match(data[:min(len(data), 1024)]) }

func (e *envelope) labels(shared *gateway.Labels) (l *gateway.Labels, err error) {
	// Lists take many times their size once they are decoded. An escape takes three times that of its character.
	if size, most := len(e[inKeys])+len(e[inProperties]), 3*message.MaxPropertiesSize; size > most {
		return nil, bad("properties", "with the keys they have %d bytes; move large values into the body", size)
	}
	var texts [len(e)]string
	for _, i := range [...]int{inTag, inGroup, inDelay, inDeliverAt} {
		if texts[i], err = textOf(e[i]); err != nil {
			return nil, bad(envelopeMembers[i], "%v", err)
		}
	}
	l = &gateway.Labels{
		Tag: cmp.Or(texts[inTag], shared.Tag), Group: cmp.Or(texts[inGroup], shared.Group), Keys: shared.Keys,
		Properties: maps.Clone(shared.Properties), DeliverAt: shared.DeliverAt, HasZeroDelay: shared.HasZeroDelay,
	}
	if e[inKeys] != nil && readKeys(l, e[inKeys]) != nil {
		return nil, bad("keys", "write an array of strings")
	}
	if e[inProperties] != nil && readProperties(l, e[inProperties]) != nil {
		return nil, bad("properties", "write an object whose values are strings")
	}
	if texts[inDelay] != "" || texts[inDeliverAt] != "" {
		err = setDelay(l, texts[inDelay], texts[inDeliverAt])
	}
	return l, err
}

// readKeys replaces the keys of l.
func readKeys(l *gateway.Labels, array []byte) error {
	l.Keys = nil
	return jsonscan.Elements(array, func(value []byte) error {
		key, err := textOf(value)
		l.Keys = append(l.Keys, key)
		return err
	})
}

// readProperties adds to the properties of l.
func readProperties(l *gateway.Labels, object []byte) error {
	if l.Properties == nil {
		l.Properties = make(map[string]string)
	}
	return jsonscan.WholeObject(object, 0, func(name, value []byte) (err error) {
		l.Properties[string(name)], err = textOf(value)
		return err
	})
}

// textOf returns the text of a JSON string, and "" for null or no value.
func textOf(value []byte) (string, error) {
	switch {
	case value == nil || value[0] == 'n':
		return "", nil
	case value[0] != '"':
		return "", fmt.Errorf("%s instead of text", jsonscan.Kind(value))
	}
	return jsonscan.Text(value)
}

var errNoUTF8 = errors.New("it is not UTF-8")

// decodeStrictly rejects what encoding/json would drop or alter: unknown fields, further values, and bytes that are not UTF-8.
func decodeStrictly(data []byte, into any) error {
	if !utf8.Valid(data) {
		return errNoUTF8
	}
	err := jsonv2.Unmarshal(data, into, strictly)
	if e, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return fmt.Errorf("%s cannot be a JSON %s", cmp.Or(e.Field, "it"), e.Value)
	} else if err != nil {
		return errors.New(strings.TrimPrefix(err.Error(), "json: "))
	}
	return nil
}

// strictly is encoding/json with DisallowUnknownFields.
var strictly = jsonv2.JoinOptions(json.DefaultOptionsV1(), jsonv2.RejectUnknownMembers(true))
