package settings

import (
	"fmt"
	"reflect"
	"slices"
)

// A Field connects a setting to the place where one struct of options holds it.
type Field struct {
	*row
	// get and put are nil if the setting is not stored.
	get func() any
	put func(any)
}

// At connects s to *p.
func (s *Setting[T]) At(p *T) Field { return s.row.at(p) }

func (r *row) at(pointer any) Field {
	place := reflect.ValueOf(pointer).Elem()
	return Field{r, place.Interface, func(value any) { place.Set(reflect.ValueOf(value)) }}
}

// Via connects s to a value that get and put convert.
func Via[T any](s *Setting[T], get func() T, put func(T)) Field {
	return Field{s.row, func() any { return get() }, func(value any) { put(value.(T)) }}
}

// Not connects s to a field with the opposite sense, such as NoTimers.
func Not(s *Setting[bool], p *bool) Field {
	return Via(s, func() bool { return !*p }, func(on bool) { *p = !on })
}

// WithRest connects to *rest each setting of the broker that fields lack. Setting
// one replaces *rest, so a copy of the options is not affected.
func WithRest(rest *Values, fields []Field) []Field {
	for _, r := range table[Broker] {
		if r.stored() && !slices.ContainsFunc(fields, func(f Field) bool { return f.row == r }) {
			fields = append(fields, Field{r, func() any { return rest.get(r) }, func(value any) { *rest = rest.with(r, value) }})
		}
	}
	return fields
}

// A Binding lists the fields of an owner's options, which have the type O.
type Binding[O any] func(*O) []Field

// bindings has what Bind was given. This package cannot name the types, because
// the packages that declare them import it.
var bindings = map[Owner]func(options any) []Field{}

// Bind tells a Target where the options of owner hold their settings. The list may
// include the fields of another owner whose options are nested. Call Bind while the
// package is initialised; it panics unless each stored setting has exactly one field.
func Bind[O any](owner Owner, fields func(*O) []Field) Binding[O] {
	count := make(map[*row]int)
	for _, f := range fields(new(O)) {
		count[f.row]++
	}
	for _, r := range table[owner] {
		if r.stored() && count[r] != 1 {
			panic(fmt.Sprintf("setting %s has %d fields in %T, want 1", r.name, count[r], *new(O)))
		}
	}
	bindings[owner] = func(options any) []Field { return fields(options.(*O)) }
	return fields
}

// Defaults returns options in which every setting has the default of its row.
func (b Binding[O]) Defaults() O {
	var options O
	for _, f := range b(&options) {
		f.put(f.fallback)
	}
	return options
}

// Values returns a snapshot of the broker's settings in options.
func (b Binding[O]) Values(options *O) *Values {
	v := &Values{make([]any, len(table[Broker]))}
	for _, f := range b(options) {
		if f.owner == Broker {
			v.put(f.row, f.get())
		}
	}
	return v
}
