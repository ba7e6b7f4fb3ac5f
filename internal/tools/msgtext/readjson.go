package msgtext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/message"
)

// FromJSON is the reverse of AppendJSON. Of the offsets, ids and sizes only the place that the
// message had in its log is part of the result. A body that was inflated is compressed again.
func FromJSON(data []byte) (m message.Ext, err error) { return fromJSON(data, 0, nil) }

// fromJSON is FromJSON with the queue id for a record that has none. It tells unknown of the fields that it skips.
func fromJSON(data []byte, queueID int32, unknown *unknownFields) (m message.Ext, err error) {
	if !utf8.Valid(data) {
		return m, errNoUTF8 // the scanner would put other characters there
	}
	// Files that were joined have a byte order mark in a later line.
	data = bytes.TrimSpace(bytes.TrimPrefix(data, []byte("\ufeff")))
	j := Message{QueueID: queueID}
	body, err := j.read(data, unknown)
	// The scanner takes control characters in a string. In a file they are corruption, such as a zeroed block that joins two lines.
	if err != nil || jsonscan.HasControl(data) {
		err = cmp.Or(json.Unmarshal(data, new(json.RawMessage)), err)
	}
	if err != nil {
		return m, err
	}
	return j.message(body)
}

// maxLevels bounds the nesting of a record, which may have members of other programs.
const maxLevels = 10_000

// read sets the fields from a JSON object, but returns Body in its place, which saves a copy. Names
// may have any case. It skips nulls, unknown members, and those that a store gives anew.
func (j *Message) read(object []byte, unknown *unknownFields) (body []byte, err error) {
	if !bytes.HasPrefix(object, []byte("{")) {
		return nil, errors.New("the record is no JSON object")
	}
	err = jsonscan.WholeObject(object, jsonscan.MaxDepth-maxLevels, func(name, value []byte) (err error) {
		if value[0] == 'n' {
			return nil
		}
		switch lower := appendLower(make([]byte, 0, 32), name); {
		case string(lower) != "body":
			err = j.setMember(lower, value)
		case value[0] != '"':
			err = errDoesNotFit
		default:
			body, err = jsonscan.Unquote(make([]byte, 0, len(value)), value)
		}
		switch err {
		case errUnknownMember:
			unknown.add(string(name))
			return nil
		case errDoesNotFit:
			return fmt.Errorf("%s: %s does not fit", name, describe(value))
		}
		return err
	})
	return body, err
}

func appendLower(dst, ascii []byte) []byte {
	for _, c := range ascii {
		if c >= 'A' && c <= 'Z' {
			c += 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}

var (
	errDoesNotFit    = errors.New("the value has another type")
	errUnknownMember = errors.New("no message has this member")
)

// setMember sets the field with a name in lower case.
func (j *Message) setMember(name, value []byte) (err error) {
	switch string(name) {
	case "topic":
		j.Topic, err = stringOf(value)
	case "topicbase64":
		j.TopicBase64, err = stringOf(value)
	case "queueid":
		j.QueueID, err = integerOf[int32](value)
	case "queueoffset":
		j.QueueOffset, err = integerOf[int64](value)
	case "commitlogoffset":
		j.CommitLogOffset, err = integerOf[int64](value)
	case "sysflag":
		j.SysFlag, err = integerOf[int32](value)
	case "flag":
		j.Flag, err = integerOf[int32](value)
	case "borntimestamp":
		j.BornTimestamp, err = integerOf[int64](value)
	case "bornhost":
		j.BornHost, err = stringOf(value)
	case "storetimestamp":
		j.StoreTimestamp, err = integerOf[int64](value)
	case "storehost":
		j.StoreHost, err = stringOf(value)
	case "reconsumetimes":
		j.ReconsumeTimes, err = integerOf[int32](value)
	case "preparedtransactionoffset":
		j.PreparedTransactionOffset, err = integerOf[int64](value)
	case "properties":
		err = j.Properties.UnmarshalJSON(value)
	case "propertiesbase64":
		j.PropertiesBase64, err = stringOf(value)
	case "bodybase64":
		j.BodyBase64 = new("")
		*j.BodyBase64, err = stringOf(value)
	case "bodycompression":
		j.BodyCompression, err = stringOf(value)
	case "bodyraw":
		if j.BodyRaw = value[0] == 't'; !j.BodyRaw && value[0] != 'f' {
			err = errDoesNotFit
		}
	case "tags":
		j.Tags, err = stringOf(value)
	case "tag":
		j.Tag, err = stringOf(value)
	case "messagegroup":
		j.MessageGroup, err = stringOf(value)
	case "delay":
		j.Delay, err = stringOf(value)
	case "deliverat":
		j.DeliverAt, err = stringOf(value)
	case "keys":
		var keys any
		err = json.Unmarshal(value, &keys)
		j.Keys = keys
	case "storesize", "magic", "bodycrc", "msgid": // a store gives them anew
	default:
		err = errUnknownMember
	}
	return err
}

func stringOf(value []byte) (string, error) {
	if value[0] != '"' {
		return "", errDoesNotFit
	}
	return jsonscan.Text(value)
}

func integerOf[N int32 | int64](value []byte) (N, error) {
	n, ok := jsonscan.ParseInt(value, 64)
	if !ok || int64(N(n)) != n {
		return 0, errDoesNotFit
	}
	return N(n), nil
}

// describe names a JSON value for an error.
func describe(value []byte) string {
	switch value[0] {
	case '"':
		return "a string"
	case '{', '[', 't', 'f':
		return jsonscan.Kind(value)
	}
	return fmt.Sprintf("a number %.40s", value)
}

// pairs are message.Properties that become a JSON object whose pairs keep
// their order. Of a doubled name the object has the pair that counts.
type pairs message.Properties

// UnmarshalJSON implements json.Unmarshaler. A pair that no reader of a
// message would find is an error.
func (p *pairs) UnmarshalJSON(object []byte) error {
	switch object[0] {
	case 'n':
		return nil
	case '{':
	default:
		return errors.New("properties are no object")
	}
	text := make([]byte, 0, 512)
	err := jsonscan.WholeObject(object, 0, func(name, value []byte) (err error) {
		if value[0] != '"' {
			return fmt.Errorf("property %q is no string", name)
		}
		text = append(append(text, name...), 0x01)
		start := len(text)
		if text, err = jsonscan.Unquote(text, value); err != nil {
			return err
		}
		// Only an escape can be a separator.
		if len(name) == 0 || len(text) == start || jsonscan.HasControl(name) || bytes.IndexByte(value, '\\') >= 0 {
			err = message.CheckProperty(string(name), string(text[start:]))
		}
		if text = append(text, 0x02); len(text) > message.MaxPropertiesSize {
			return fmt.Errorf("properties of more than %d bytes", message.MaxPropertiesSize)
		}
		return err
	})
	all := message.Properties(text)
	if err == nil && doubled(all) {
		for name, value := range all.All() {
			all = all.Set(name, value)
		}
	}
	*p = pairs(all)
	return err
}
