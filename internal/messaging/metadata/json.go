package metadata

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/remoting"
)

// maxUnknown bounds the members of an object that are kept without being
// known.
const maxUnknown = 256

// eachMember calls fn with the members of obj, a well-formed JSON object, in
// their order. Values alias obj.
func eachMember(obj []byte, fn func(name string, value []byte) error) error {
	return jsonscan.Members(bytes.TrimSpace(obj), func(key, value []byte) error {
		name, err := jsonscan.Text(key)
		if err != nil {
			return err
		}
		if name == "$ref" {
			return errors.New(`a reference to another object ("$ref"), which is not supported`)
		}
		return fn(name, value)
	})
}

// textOf returns the content of a JSON string, "" for null.
func textOf(v []byte) (string, error) {
	switch v[0] {
	case '"':
		return jsonscan.Text(v)
	case 'n':
		return "", nil
	}
	return "", fmt.Errorf("%s instead of text", jsonscan.Kind(v))
}

// isPlain reports whether s is printable ASCII that JSON need not escape.
func isPlain(s string) bool {
	return !strings.ContainsFunc(s, func(c rune) bool { return c < ' ' || c > '~' || c == '"' || c == '\\' })
}

func isNull(v []byte) bool { return len(v) > 0 && v[0] == 'n' }

// in names the member in which an error is.
func in(name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%.100q: %w", name, err)
}

// versionOf reads a DataVersion.
func versionOf(v []byte) (remoting.DataVersion, error) {
	var version remoting.DataVersion
	if isNull(v) {
		return version, nil
	}
	err := remoting.DecodeStoredBody(v, &version)
	return version, err
}

// unknown are members that are kept for the next writing.
type unknown map[string]json.RawMessage

func (u *unknown) keep(name string, value []byte) error {
	if *u == nil {
		*u = make(unknown)
	}
	(*u)[name] = slices.Clone(value)
	if len(*u) > maxUnknown {
		return fmt.Errorf("more than %d unknown members", maxUnknown)
	}
	return nil
}

// keepOthers keeps the members of obj that are not known.
func (u *unknown) keepOthers(obj []byte, known map[string]bool) error {
	return eachMember(obj, func(name string, value []byte) error {
		if known[name] {
			return nil
		}
		return u.keep(name, value)
	})
}

// appendTo adds the members to the object that dst ends with.
func (u unknown) appendTo(dst []byte) []byte {
	if len(u) == 0 {
		return dst
	}
	dst = dst[:len(dst)-1] // the brace
	for _, name := range sortedKeys(u) {
		dst = append(appendName(dst, name), u[name]...)
	}
	return append(dst, '}')
}

// appendName begins a member of the object that dst ends in.
func appendName(dst []byte, name string) []byte {
	if dst[len(dst)-1] != '{' {
		dst = append(dst, ',')
	}
	return append(jsonscan.AppendQuoted(dst, name), ':')
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// eachInt calls fn with the integers of a list.
func eachInt(list []byte, fn func(int64) error) error {
	return jsonscan.Elements(list, func(v []byte) error {
		n, err := jsonscan.Int(v, 32)
		if err != nil {
			return err
		}
		return fn(n)
	})
}
