package settings

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/remoting"
)

// The reasons, besides a bad value, for which a setting is refused.
var (
	ErrUnknown     = errors.New("unknown setting")
	ErrNotLive     = errors.New("does not change while the server runs: it takes effect at the start, set it there")
	ErrBlackListed = errors.New("is in the black list")
)

// A Target is the options of one server or store, seen as settings.
type Target struct {
	// Pointers to the owners' options; nil for an owner that is absent.
	Store, Broker, NameServer, Controller, Access any
	// Other has the values of settings without a field, for showing.
	Other map[string]string
}

// A slot is a row of the table together with the options of its owner.
type slot struct {
	*setting
	owner reflect.Value
}

// slots yields the settings of t in the order of the table, each name once.
func (t Target) slots() iter.Seq[slot] {
	options := map[Owner]any{Store: t.Store, Broker: t.Broker, NameServer: t.NameServer, Controller: t.Controller, Access: t.Access}
	for _, owner := range owners {
		if o := options[owner]; o != nil && options[Access] == nil {
			if field := reflect.ValueOf(o).Elem().FieldByName("Access"); field.IsValid() {
				options[Access] = field.Addr().Interface()
			}
		}
	}
	return func(yield func(slot) bool) {
		seen := make(map[string]bool)
		for _, owner := range owners {
			for i, s := range table[owner] {
				if options[owner] == nil || seen[s.name] || s.kind.reason == needsBroker && t.Broker != nil {
					continue
				}
				seen[s.name] = true
				if !yield(slot{&table[owner][i], reflect.ValueOf(options[owner]).Elem()}) {
					return
				}
			}
		}
	}
}

func (t Target) find(name string) (slot, bool) {
	for s := range t.slots() {
		if s.name == name {
			return s, true
		}
	}
	return slot{}, false
}

func (s slot) value() reflect.Value {
	v := s.owner
	for name := range strings.SplitSeq(s.field, ".") {
		v = v.FieldByName(name)
	}
	return v
}

// check returns text as it would be shown once set, and changes nothing.
func (s slot) check(text string) (string, error) {
	switch {
	case s.kind.reason != "" && !strings.EqualFold(text, s.kind.value):
		return "", badValue(s.name, text, errors.New(s.kind.reason))
	case s.kind.reason != "":
		return s.kind.value, nil
	case s.field == "":
		return text, nil
	}
	v := reflect.New(s.value().Type()).Elem()
	if err := s.kind.parse(v, text); err != nil {
		return "", badValue(s.name, text, err)
	}
	return s.kind.show(v), nil
}

func (s slot) set(text string) error {
	if s.field == "" || s.kind.checkedOnly {
		_, err := s.check(text)
		return err
	}
	if err := s.kind.parse(s.value(), text); err != nil {
		return badValue(s.name, text, err)
	}
	if s.kind.also != nil {
		s.kind.also(s.owner, text)
	}
	return nil
}

func badValue(name, value string, err error) error {
	return fmt.Errorf("%s=%s: %w", name, forMessage(value), err)
}

// forMessage shortens foreign text, and quotes it if it has control characters.
func forMessage(s string) string {
	const limit = 300
	if len(s) > limit {
		s = strings.ToValidUTF8(s[:limit], "") + "…"
	}
	if !printable(s) {
		return strconv.Quote(s)
	}
	return s
}

// Set sets one setting. It returns ErrUnknown itself when t has no place for it.
// After an error t is unchanged.
func (t Target) Set(name, value string) error {
	s, ok := t.find(name)
	if !ok || s.field == "" && s.mode != fixed {
		return ErrUnknown
	}
	return s.set(strings.TrimSpace(value))
}

// Show returns every setting of t, sorted by name. Settings without a field
// are left out when t.Other is nil.
func (t Target) Show() remoting.Fields {
	var all remoting.Fields
	for s := range t.slots() {
		if s.field != "" {
			all.Set(s.name, s.kind.show(s.value()))
		} else if t.Other != nil {
			all.Set(s.name, cmp.Or(t.Other[s.name], s.kind.value))
		}
	}
	slices.SortFunc(all, func(a, b remoting.Field) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// maxLiveValue bounds, in bytes, a value that a request gets written to disk.
const maxLiveValue = 1024

// Change applies an administrator's request to t, a copy of a running server's
// options, and returns the settings whose value changed, as Show has them. A
// setting that is not live may only repeat its value. An error names the first
// setting refused; the caller then discards t.
func (t Target) Change(request remoting.Fields) (changed remoting.Fields, err error) {
	before := t.Show()
	blackList := append(splitList(before.Value(BlackList), ";"), alwaysBlackListed...)
	for name, value := range request.All() {
		value = strings.TrimSpace(value)
		s, known := t.find(name)
		switch {
		case slices.Contains(blackList, name):
			return nil, fmt.Errorf("%s %w", name, ErrBlackListed)
		case !known:
			return nil, fmt.Errorf("%s: %w; %s", forMessage(name), ErrUnknown, cmp.Or(Hint(name), "it has no effect on this server"))
		case value == before.Value(name):
			continue
		}
		shown, err := s.check(value)
		switch {
		case err != nil:
			return nil, err
		case shown == before.Value(name) && !s.kind.verbatim:
			continue
		case s.mode != live:
			return nil, fmt.Errorf("%s %w", name, ErrNotLive)
		case len(value) > maxLiveValue || !printable(value):
			return nil, badValue(name, value, fmt.Errorf("must be at most %d bytes without control characters", maxLiveValue))
		case strings.Contains(value, "${"): // nothing would replace the variable
			return nil, badValue(name, value, errPlaceholder)
		}
		if err := s.set(value); err != nil {
			return nil, err
		}
		changed.Set(name, shown)
	}
	return changed, nil
}

// Answer turns a refusal into the answer to a request: upstream's answer for
// the black list, otherwise the code that the server has chosen.
func Answer(code int32, err error) error {
	if errors.Is(err, ErrBlackListed) {
		return remoting.Errorf(remoting.CodeNoPermission, "Can not update config in black list. %v", err)
	}
	return remoting.Errorf(code, "%v", err)
}

// Join lists settings in one line, for a message.
func Join(f remoting.Fields) string {
	var pairs []string
	for name, value := range f.All() {
		pairs = append(pairs, name+"="+value)
	}
	return strings.Join(pairs, ", ")
}
