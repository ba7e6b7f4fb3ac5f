package jsonscan

import (
	"bytes"
	"slices"
)

// A Node is a value that Walk visits.
type Node struct {
	Offset int
	First  byte   // its first byte, which tells the type
	Index  int    // in its list; -1 outside of lists
	Text   string // of a scalar, as by Text; "{}" or "[]" for an empty object or list
}

// Int returns the value of a number without fraction and exponent.
func (n Node) Int() (int64, bool) {
	if v, ok := ParseInt(n.Text, 64); ok && n.First != '"' {
		return v, true
	}
	return 0, false
}

// Walk visits the values of a file in order, an object or list before its
// content, up to the first error. path holds the names that lead to a value, ""
// for the elements of lists, and is valid during the call.
//
// Walk accepts standard JSON with integers as names, and no more: in a file, a
// control character within a string is corruption.
func Walk(b []byte, visit func(path []string, n Node) error) error {
	var walk func(path []string, index, i int) (int, error)
	walk = func(path []string, index, i int) (int, error) {
		if !isContainer(b, i) {
			text, end, err := strictScalar(b, i)
			if err != nil {
				return 0, err
			}
			return end, visit(path, Node{i, b[i], index, text})
		}
		n := Node{Offset: i, First: b[i], Index: index}
		if j := SkipSpace(b, i+1); j < len(b) && (b[j] == '}' || b[j] == ']') {
			n.Text = string([]byte{b[i], b[j]})
		}
		if err := visit(path, n); err != nil {
			return 0, err
		}
		element := -1
		return containerEnd(b, i, len(path), func(name []byte, nameAt, at int) (_ int, err error) {
			key := string(name)
			if name == nil {
				element++
			} else if name[0] == '"' {
				key, _, err = strictScalar(b, nameAt)
			} else if _, ok := ParseInt(name, 64); !ok {
				err = Errorf(nameAt, "a name that is neither text nor an integer")
			}
			if err != nil {
				return 0, err
			}
			return walk(append(path, key), element, at)
		})
	}
	end, err := walk(make([]string, 0, MaxDepth), -1, SkipSpace(b, 0))
	if err != nil {
		return err
	}
	return AtEnd(b, end)
}

func isContainer(b []byte, i int) bool { return i < len(b) && (b[i] == '{' || b[i] == '[') }

// strictScalar reads the string, number or word at i by the rules of standard JSON.
func strictScalar(b []byte, i int) (text string, end int, err error) {
	if end, err = ValueEnd(b, i, 0); err != nil {
		return "", 0, err
	}
	v := b[i:end]
	if k := slices.IndexFunc(v, func(c byte) bool { return c < ' ' }); k >= 0 {
		return "", 0, Errorf(i+k, "control character %#02x in a string", v[k])
	}
	if digits := bytes.TrimPrefix(v, []byte("-")); len(digits) > 1 && digits[0] == '0' && isDigit(digits[1]) {
		return "", 0, Errorf(i, "number with a leading zero")
	}
	if v[0] == '"' {
		v, _, err = UnquoteAt(nil, b, i)
	}
	return string(v), end, err
}

// Normalize returns b with the names that are integers in quotes, for
// encoding/json.
func Normalize(b []byte) ([]byte, error) {
	if _, err := Value(b); err != nil {
		return nil, err
	}
	out, copied := make([]byte, 0, len(b)), 0
	var child func(name []byte, nameAt, at int) (int, error)
	child = func(name []byte, nameAt, at int) (int, error) {
		if _, ok := ParseInt(name, 64); ok {
			out = AppendQuoted(append(out, b[copied:nameAt]...), string(name))
			copied = nameAt + len(name)
		}
		if isContainer(b, at) {
			return containerEnd(b, at, 0, child) // Value has bounded the depth
		}
		return ValueEnd(b, at, 0)
	}
	_, err := child(nil, 0, SkipSpace(b, 0))
	return append(out, b[copied:]...), err
}
