// Package jsonscan reads RocketMQ's dialect of JSON, on the wire and in files,
// without building a tree. fastjson writes the key of a map as its raw JSON, so a
// member name may be a number or an object:
//
//	{"offsetTable":{0:12,1:7}}
//	{"offsetTable":{{"queueId":0,"topic":"T"}:12}}
//
// Strings may hold control characters and bytes that are not UTF-8. Walk, which
// is for files, is stricter.
//
// A parameter v is one whole value, as Value, Members and Elements yield it.
// Parameters b and i are any text and an offset in it. Results alias the input.
package jsonscan

import (
	"bytes"
	"fmt"
)

// MaxDepth bounds the nesting of objects and lists. RocketMQ writes 6 levels.
const MaxDepth = 32

// TooDeep is the Reason of text that reaches MaxDepth. A caller that begins at another depth has another limit to name.
const TooDeep = "more than 32 levels"

// An Error says where JSON text is malformed.
type Error struct {
	Offset int // in bytes, within the text that was read
	Reason string
}

func (e *Error) Error() string { return fmt.Sprintf("json: offset %d: %s", e.Offset, e.Reason) }

// Errorf returns an *Error.
func Errorf(offset int, format string, args ...any) error {
	return &Error{Offset: offset, Reason: fmt.Sprintf(format, args...)}
}

// Value checks that b is one value and returns it without surrounding white space.
func Value(b []byte) ([]byte, error) {
	i := SkipSpace(b, 0)
	end, err := ValueEnd(b, i, 0)
	if err != nil {
		return nil, err
	}
	return b[i:end], AtEnd(b, end)
}

// Members calls fn with the JSON of each name and value of v, an object.
func Members(v []byte, fn func(name, value []byte) error) error {
	return children(v, "{", fn)
}

// WholeObject checks that b is one object, which is depth levels deep already and has only strings as names.
// In the same pass it calls fn with the text of each name and the JSON of its value.
func WholeObject(b []byte, depth int, fn func(name, value []byte) error) error {
	i := SkipSpace(b, 0)
	if i == len(b) || b[i] != '{' {
		return Errorf(i, "no object")
	}
	end, err := containerEnd(b, i, depth, func(name []byte, nameAt, at int) (end int, err error) {
		switch {
		case name[0] != '"':
			err = Errorf(nameAt, "%s instead of a name", Kind(name))
		case bytes.IndexByte(name, '\\') < 0:
			name = name[1 : len(name)-1]
		default:
			name, err = Unquote(nil, name)
		}
		if err == nil {
			end, err = ValueEnd(b, at, depth+1)
		}
		if err != nil {
			return 0, err
		}
		return end, fn(name, b[at:end])
	})
	if err != nil {
		return err
	}
	return AtEnd(b, end)
}

// Elements calls fn with each element of v, a list.
func Elements(v []byte, fn func(value []byte) error) error {
	return children(v, "[", func(_, value []byte) error { return fn(value) })
}

func children(v []byte, opening string, fn func(name, value []byte) error) error {
	if len(v) == 0 {
		return Errorf(0, "unexpected end")
	}
	if v[0] != opening[0] {
		return fmt.Errorf("%s instead of %s", Kind(v), Kind([]byte(opening)))
	}
	_, err := containerEnd(v, 0, 0, func(name []byte, _, at int) (int, error) {
		end, err := ValueEnd(v, at, 1)
		if err != nil {
			return 0, err
		}
		return end, fn(name, v[at:end])
	})
	return err
}

// ValueEnd returns the offset behind the value that begins at i, which is
// depth levels deep already.
func ValueEnd(b []byte, i, depth int) (int, error) {
	if i >= len(b) {
		return 0, Errorf(i, "unexpected end")
	}
	switch b[i] {
	case '"':
		return StringEnd(b, i)
	case '{', '[':
		return containerEnd(b, i, depth, nil)
	case 't':
		return wordEnd(b, i, "true")
	case 'f':
		return wordEnd(b, i, "false")
	case 'n':
		return wordEnd(b, i, "null")
	}
	return numberEnd(b, i)
}

// containerEnd returns the offset behind the object or list at i. child, unless
// nil, reads each value in place of ValueEnd; its name is nil in a list.
func containerEnd(b []byte, i, depth int, child func(name []byte, nameAt, at int) (int, error)) (_ int, err error) {
	if depth >= MaxDepth {
		return 0, Errorf(i, TooDeep)
	}
	closing := byte(']')
	if b[i] == '{' {
		closing = '}'
	}
	if i = SkipSpace(b, i+1); i < len(b) && b[i] == closing {
		return i + 1, nil
	}
	for more := true; more; {
		var name []byte
		nameAt := i
		if closing == '}' {
			if i < len(b) && b[i] != '"' && b[i] != '{' && b[i] != '-' && !isDigit(b[i]) {
				return 0, Errorf(i, "unexpected %q instead of a name", b[i])
			}
			if i, err = ValueEnd(b, i, depth+1); err != nil {
				return 0, err
			}
			name = b[nameAt:i]
			if i = SkipSpace(b, i); i >= len(b) || b[i] != ':' {
				return 0, Errorf(i, "no colon behind a name")
			}
			i = SkipSpace(b, i+1)
		}
		if child == nil {
			i, err = ValueEnd(b, i, depth+1)
		} else {
			i, err = child(name, nameAt, i)
		}
		if err != nil {
			return 0, err
		}
		if more, i, err = Separator(b, i, closing); err != nil {
			return 0, err
		}
	}
	return i, nil
}

// Separator reads the comma or the closing byte at or after i.
func Separator(b []byte, i int, closing byte) (more bool, next int, err error) {
	i = SkipSpace(b, i)
	switch {
	case i < len(b) && b[i] == ',':
		return true, SkipSpace(b, i+1), nil
	case i < len(b) && b[i] == closing:
		return false, i + 1, nil
	}
	return false, 0, Errorf(i, "neither a comma nor %q", closing)
}

// SkipSpace returns the offset of the first byte at or after i that is not
// white space.
func SkipSpace(b []byte, i int) int {
	for i < len(b) && (b[i] == ' ' || b[i] == '\n' || b[i] == '\r' || b[i] == '\t') {
		i++
	}
	return i
}

// AtEnd reports anything but white space at or after i.
func AtEnd(b []byte, i int) error {
	if i = SkipSpace(b, i); i < len(b) {
		return Errorf(i, "data behind the value")
	}
	return nil
}

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

// numberEnd returns the offset behind the number that begins at i.
func numberEnd(b []byte, i int) (int, error) {
	digits := func(j int) int {
		for j < len(b) && isDigit(b[j]) {
			j++
		}
		return j
	}
	j := i
	if b[j] == '-' {
		j++
	}
	end := digits(j)
	if end == j {
		return 0, Errorf(i, "unexpected %q", b[i])
	}
	if end < len(b) && b[end] == '.' {
		frac := end + 1
		if end = digits(frac); end == frac {
			return 0, Errorf(i, "number without digits behind the point")
		}
	}
	if end < len(b) && (b[end] == 'e' || b[end] == 'E') {
		exp := end + 1
		if exp < len(b) && (b[exp] == '+' || b[exp] == '-') {
			exp++
		}
		if end = digits(exp); end == exp {
			return 0, Errorf(i, "number without digits in its exponent")
		}
	}
	return end, nil
}

// wordEnd returns the offset behind the literal word at i.
func wordEnd(b []byte, i int, word string) (int, error) {
	if len(b)-i < len(word) || string(b[i:i+len(word)]) != word {
		return 0, Errorf(i, "unexpected %q", b[i])
	}
	return i + len(word), nil
}

// Kind names the type of v for an error message.
func Kind(v []byte) string {
	switch v[0] {
	case '{':
		return "an object"
	case '[':
		return "a list"
	case '"':
		return "text"
	case 't', 'f':
		return "a boolean"
	case 'n':
		return "null"
	}
	return "a number"
}

// Int reads v as an integer of 32 or 64 bits, which may stand in quotes.
func Int(v []byte, bits uint) (int64, error) {
	if v[0] == '"' {
		v = v[1 : len(v)-1]
	}
	n, ok := ParseInt(v, bits)
	if !ok {
		return 0, fmt.Errorf("%.40q is not a %d-bit integer", v, bits)
	}
	return n, nil
}

// ParseInt reads a decimal integer of 32 or 64 bits with an optional sign, as
// Java's parseInt and parseLong do.
func ParseInt[T string | []byte](s T, bits uint) (int64, bool) {
	i, negative := 0, false
	if len(s) > 0 && (s[0] == '-' || s[0] == '+') {
		i, negative = 1, s[0] == '-'
	}
	if i == len(s) {
		return 0, false
	}
	limit := uint64(1) << (bits - 1)
	var n uint64
	for ; i < len(s); i++ {
		c := s[i] - '0'
		if c > 9 || n > (1<<63)/10 {
			return 0, false
		}
		n = n*10 + uint64(c)
	}
	if negative {
		return -int64(n), n <= limit
	}
	return int64(n), n < limit
}
