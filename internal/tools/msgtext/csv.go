package msgtext

import (
	"bytes"
	"encoding/base64"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/gantrymq/gantry/message"
)

// csvColumns are the columns that AppendCSV writes: the fields of Message. A
// text that a CSV file cannot hold exactly is in its Base64 column instead; if
// that is the topic, the last column holds the whole message as JSON. No cell can
// start a formula: a body that Inert has changed is in its Base64 column too.
var csvColumns = []string{
	"topic", "queueId", "queueOffset", "commitLogOffset", "storeSize", "magic", "sysFlag", "flag", "bodyCRC",
	"bornTimestamp", "bornHost", "storeTimestamp", "storeHost", "reconsumeTimes", "preparedTransactionOffset", "msgId",
	"properties", "propertiesBase64", "body", "bodyBase64", "bodyCompression", "bodyRaw", "json",
}

// CSVHeader is the first line of a CSV file, with its end.
func CSVHeader() string { return strings.Join(csvColumns, ",") + "\n" }

// AppendCSV appends a stored message as a record of a CSV file, with the end of
// the line. Lines inside of quotes do not end it. For raw see AppendJSON.
func AppendCSV(dst []byte, m *message.Ext, raw bool) []byte {
	number := func(v int64) {
		dst = append(strconv.AppendInt(dst, v, 10), ',')
	}
	topic := Inert(m.Topic)
	exact := fromInertTopic(topic) == m.Topic
	if exact {
		dst = appendCell(dst, topic)
	}
	dst = append(dst, ',')
	number(int64(m.QueueID))
	number(int64(m.QueueOffset))
	number(int64(m.PhysicalOffset))
	number(int64(m.StoreSize))
	dst = append(appendHex32(dst, m.Magic), ',')
	number(int64(m.SysFlag))
	number(int64(m.Flag))
	number(int64(m.BodyCRC))
	number(m.BornTimestamp)
	dst = append(m.BornHost.AppendTo(dst), ',')
	number(m.StoreTimestamp)
	dst = append(m.StoreHost.AppendTo(dst), ',')
	number(int64(m.ReconsumeTimes))
	number(int64(m.PreparedTransactionOffset))
	dst = append(dst, m.MsgID()...)
	dst = append(dst, ',')
	if !exact {
		dst = append(dst, ",,,,,,"...)
		return append(appendCell(dst, inertJSON(AppendJSON(nil, m, raw))), '\n')
	}
	props := propertiesOf(m)
	dst = appendCell(dst, inertJSON(appendProperties(nil, props)))
	dst = append(dst, ',')
	if !givesBack(props) {
		dst = appendBase64(dst, []byte(props))
	}
	dst = append(dst, ',')
	b := viewBody(m.Body, m.SysFlag, raw)
	text := ""
	if csvExact(b.body) {
		text = Inert(string(b.body))
	}
	dst = append(appendCell(dst, text), ',')
	if text != string(b.body) {
		dst = appendBase64(dst, b.body)
	}
	dst = append(append(append(dst, ','), b.compression...), ',')
	if b.raw {
		dst = append(dst, "true"...)
	}
	return append(dst, ",\n"...)
}

// csvExact reports whether a cell gives a text back: readers of CSV make one
// line end of two characters.
func csvExact(s []byte) bool {
	return bytes.IndexByte(s, '\r') < 0 && bytes.IndexByte(s, 0) < 0 && utf8.Valid(s)
}

// appendBase64 appends a cell with bytes. Base64 may begin with a plus sign, as a formula does.
func appendBase64(dst, b []byte) []byte {
	if len(b) > 0 && b[0]>>2 == 62 {
		dst = append(dst, '\'')
	}
	return base64.StdEncoding.AppendEncode(dst, b)
}

// appendCell appends a cell, in quotes where they are needed.
func appendCell(dst []byte, s string) []byte {
	if !strings.ContainsAny(s, "\",\n") && strings.TrimSpace(s) == s && s != `\.` {
		return append(dst, s...)
	}
	dst = append(dst, '"')
	for i := strings.IndexByte(s, '"'); i >= 0; i = strings.IndexByte(s, '"') {
		dst = append(append(dst, s[:i+1]...), '"')
		s = s[i+1:]
	}
	return append(append(dst, s...), '"')
}
