package remoting

import (
	"bytes"
	"math"
)

// javaRequest decodes a JSON header with exactly the members, order and spacing that
// Java and Gantry give their requests. It reports false for any other header, which json
// then decodes or rejects.
func (d *headerDecoder) javaRequest(b []byte, c *Command) bool {
	code, b := cutNumber(b, `{"code":`)
	const ext = `,"extFields":{`
	if len(b) < len(ext) || string(b[:len(ext)]) != ext || !endsAsJavas(b) {
		return false
	}
	end, err := d.jsonFields(b, len(ext)-1)
	if err != nil {
		return false
	}
	flag, b := cutNumber(b[end:], `,"flag":`)
	language, beforeOpaque := LanguageJava, `,"language":"JAVA","opaque":`
	if !bytes.HasPrefix(b, []byte(beforeOpaque)) {
		language, beforeOpaque = LanguageGo, `,"language":"GO","opaque":`
	}
	opaque, b := cutNumber(b, beforeOpaque)
	version, b := cutNumber(b, `,"serializeTypeCurrentRPC":"JSON","version":`)
	if string(b) != "}" {
		return false
	}
	c.Code, c.Flag, c.Language, c.Opaque, c.Version = code, flag, language, opaque, version
	return true
}

// endsAsJavas looks at the end of a header, so that the fields of other peers are not
// decoded twice.
func endsAsJavas(b []byte) bool {
	const tail = len(`JSON","version":9999}`)
	return bytes.Contains(b[max(len(b)-tail, 0):], []byte(`JSON","v`))
}

// cutNumber cuts prefix and a 32-bit integer off b. rest is empty if b begins otherwise.
func cutNumber(b []byte, prefix string) (_ int32, rest []byte) {
	if len(b) <= len(prefix) || string(b[:len(prefix)]) != prefix {
		return 0, nil
	}
	b, sign := b[len(prefix):], int64(1)
	if b[0] == '-' { // opaque wraps around
		b, sign = b[1:], -1
	}
	n, i := int64(0), 0
	for ; i < len(b) && n <= math.MaxInt32 && b[i]-'0' <= 9; i++ {
		n = 10*n + int64(b[i]-'0')
	}
	if i == 0 || i > 1 && b[0] == '0' || n > math.MaxInt32 {
		return 0, nil
	}
	return int32(sign * n), b[i:]
}
