package admincmd

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/base/spelling"
)

// A part is a value in a YAML file. It is read through its methods, whose errors name the file, the
// line and the field. The library's own errors would name Go types, and it would cut 4.5 to 4.
type part struct {
	*yaml.Node
	file, path string
}

// parseYAML returns the only document of a file. That of an empty file is null.
func parseYAML(file string, text []byte) (part, error) {
	root := part{new(yaml.Node), file, ""}
	malformed := func(err error) error {
		return fmt.Errorf("%s: %s", file, strings.TrimSpace(strings.TrimPrefix(strings.TrimPrefix(err.Error(), "yaml: "), "unmarshal errors:")))
	}
	var document, second yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(text))
	switch err := dec.Decode(&document); {
	case err == io.EOF:
		return root, nil
	case err != nil:
		return root, malformed(err)
	}
	if dec.Decode(&second) != io.EOF {
		return root, fmt.Errorf(`%s: it has a second document; remove "---"`, file)
	}
	root = root.child(document.Content[0], "")
	if err := root.checkKeys(); err != nil {
		return root, err
	}
	// The library finds a key that is given twice, and an alias that contains itself or expands too far.
	if err := root.Decode(new(any)); err != nil {
		return root, malformed(err)
	}
	return root, nil
}

// checkKeys rejects a key that is not a word.
func (p part) checkKeys() error {
	for i, node := range p.Content {
		inner := part{node, p.file, ""}
		if p.Kind == yaml.MappingNode && i%2 == 0 && p.child(node, "").Kind != yaml.ScalarNode {
			return inner.errorf("the name of a field must be a word")
		}
		if err := inner.checkKeys(); err != nil {
			return err
		}
	}
	return nil
}

// child returns a part within p. name, unless it is "", is added to the path.
func (p part) child(node *yaml.Node, name string) part {
	if node.Kind == yaml.AliasNode {
		node = node.Alias
	}
	if name != "" {
		p.path += name + ": "
	}
	return part{node, p.file, p.path}
}

// place begins a message about p.
func (p part) place() string { return fmt.Sprintf("%s: line %d: %s", p.file, p.Line, p.path) }

func (p part) errorf(format string, args ...any) error { return p.wrap(fmt.Errorf(format, args...)) }

// wrap returns nil for nil.
func (p part) wrap(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s%w", p.place(), err)
}

func (p part) isNull() bool { return p.ShortTag() == "!!null" }

// eachField calls do for the fields of a mapping, in the order of the file, and joins the errors.
// Unless known is nil, a field must have one of its names.
func (p part) eachField(known []string, do func(name string, value part) error) error {
	var fields map[string]yaml.Node
	if !p.isNull() && (p.Kind != yaml.MappingNode || p.Decode(&fields) != nil) {
		return p.errorf("give fields of the form name: value")
	}
	names := slices.SortedFunc(maps.Keys(fields), func(a, b string) int {
		return cmp.Or(cmp.Compare(fields[a].Line, fields[b].Line), cmp.Compare(fields[a].Column, fields[b].Column))
	})
	return admin.Each(names, func(name string) error {
		value := p.child(new(fields[name]), name)
		if known == nil || slices.Contains(known, name) {
			return do(name, value)
		}
		value.Node = &yaml.Node{Line: p.lineOfKey(name, value.Line)}
		if like := spelling.Closest(name, known); like != "" {
			return value.errorf("there is no such field; did you mean %q?", like)
		}
		return value.errorf("there is no such field; known are %s", strings.Join(known, ", "))
	})
}

// lineOfKey returns otherwise for a key that is merged from another mapping.
func (p part) lineOfKey(name string, otherwise int) int {
	for pair := range slices.Chunk(p.Content, 2) {
		if pair[0].Value == name {
			return pair[0].Line
		}
	}
	return otherwise
}

// eachItem calls do for the items of a list, and joins the errors.
func (p part) eachItem(do func(item part) error) error {
	if !p.isNull() && p.Kind != yaml.SequenceNode {
		return p.errorf("give a list")
	}
	return admin.Each(p.Content, func(node *yaml.Node) error { return do(p.child(node, "")) })
}

// text returns a single value as it is written, or "" for null.
func (p part) text() (string, error) {
	switch {
	case p.isNull():
		return "", nil
	case p.Kind != yaml.ScalarNode:
		return "", p.errorf("give a single value")
	}
	return p.Value, nil
}

// parse gives a single value to parse. A whole number arrives in decimal digits, however YAML spells
// it: Helm writes 1e+06.
func (p part) parse(parse func(text string) error) error {
	text, err := p.text()
	if err != nil {
		return err
	}
	var n float64
	if tag := p.ShortTag(); (tag == "!!int" || tag == "!!float") && p.Decode(&n) == nil && n == math.Trunc(n) && math.Abs(n) < 1<<53 {
		text = strconv.FormatInt(int64(n), 10)
	}
	if err := parse(text); err != nil {
		return p.errorf("cannot take %q: %w", p.Value, err)
	}
	return nil
}

// read fills the struct, list, pointer, string, boolean or 32-bit number that target points to.
// The fields of a struct have the names of their yaml tags. null leaves a value as it is.
func (p part) read(target any) error {
	if p.isNull() {
		return nil
	}
	v := reflect.ValueOf(target).Elem()
	scan := func(value catalog.Value) error {
		return p.parse(func(text string) error {
			stored, err := value.Parse(text)
			if err == nil {
				_, err = fmt.Sscan(stored, target)
			}
			return err
		})
	}
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return p.read(v.Interface())
	case reflect.Slice:
		return p.eachItem(func(item part) error {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			return item.read(v.Index(v.Len() - 1).Addr().Interface())
		})
	case reflect.Struct:
		fields := make(map[string]any)
		for i := range v.NumField() {
			if name := v.Type().Field(i).Tag.Get("yaml"); name != "" {
				fields[name] = v.Field(i).Addr().Interface()
			}
		}
		return p.eachField(slices.Sorted(maps.Keys(fields)), func(name string, value part) error { return value.read(fields[name]) })
	case reflect.String:
		text, err := p.text()
		v.SetString(text)
		return err
	case reflect.Bool:
		return scan(catalog.Switch)
	case reflect.Int32:
		return scan(catalog.Number(math.MinInt32, math.MaxInt32))
	case reflect.Uint32:
		return scan(catalog.Number(0, math.MaxUint32))
	}
	return p.wrap(errors.ErrUnsupported)
}
