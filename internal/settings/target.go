package settings

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// The reasons, besides a bad value, for which a setting is rejected.
var (
	ErrUnknown     = errors.New("unknown setting")
	ErrNotLive     = errors.New("does not change while the server runs: it takes effect at the start, set it there")
	ErrBlackListed = errors.New("is in the black list")
)

// A Target is the options of one server or store, seen as settings.
type Target struct {
	// Pointers to the owners' options; nil for an owner that is absent. The types
	// are those that the owners have passed to Bind.
	Store                                              *store.Options
	Broker, NameServer, Controller, Access, TLS, Proxy any
	// Other has the values of settings that are not stored, for showing.
	Other map[string]string
	// AtStart names run-time settings that this server cannot change while it runs.
	AtStart []string
}

// isLive reports whether f can change while the server of t runs.
func (t Target) isLive(f Field) bool { return f.mode == live && !slices.Contains(t.AtStart, f.name) }

// Forbids reports whether the black list keeps a setting out of requests.
func (t Target) Forbids(name string) bool { return isBlackListed(t.Show(), name) }

func isBlackListed(shown remoting.Fields, name string) bool {
	return slices.Contains(alwaysBlackListed, name) || slices.Contains(splitList(shown.Value(BlackList), ";"), name)
}

// fields returns the settings of t in the order of the table, each name once.
func (t Target) fields() []Field {
	var all []Field
	if t.Store != nil {
		all = slices.DeleteFunc(storeFields(t.Store), func(f Field) bool { return f.reason == needsBroker && t.Broker != nil })
	}
	options := map[Owner]any{Broker: t.Broker, NameServer: t.NameServer, Controller: t.Controller, Access: t.Access, TLS: t.TLS, Proxy: t.Proxy}
	bound, present := make(map[*row]Field), make(map[Owner]bool)
	for _, owner := range owners {
		if options[owner] != nil {
			for _, f := range bindings[owner](options[owner]) {
				bound[f.row], present[f.owner] = f, true
			}
		}
	}
	for _, owner := range owners {
		for _, r := range table[owner] {
			if _, taken := find(all, r.name); present[owner] && !taken {
				all = append(all, Field{r, bound[r].get, bound[r].put})
			}
		}
	}
	return all
}

func find(fields []Field, name string) (Field, bool) {
	if i := slices.IndexFunc(fields, func(f Field) bool { return f.name == name }); i >= 0 {
		return fields[i], true
	}
	return Field{}, false
}

// check returns text as it would be shown once set, and changes nothing.
func (r *row) check(text string) (string, error) {
	switch {
	case r.reason != "" && !strings.EqualFold(Plain(r.name, text), r.value):
		return "", badValue(r.name, text, errors.New(r.reason))
	case r.reason != "":
		return r.value, nil
	case !r.stored():
		return text, nil
	}
	value, err := r.parse(text)
	if err != nil {
		return "", badValue(r.name, text, err)
	}
	return r.show(value), nil
}

func (f Field) set(text string) error {
	if !f.stored() {
		_, err := f.check(text)
		return err
	}
	value, err := f.parse(text)
	if err != nil {
		return badValue(f.name, text, err)
	}
	f.put(value)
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
	s, ok := find(t.fields(), name)
	if !ok || !s.stored() && s.mode != fixed {
		return ErrUnknown
	}
	return s.set(strings.TrimSpace(value))
}

// Show returns every setting of t, sorted by name. Settings that are not stored
// are left out when t.Other is nil.
func (t Target) Show() remoting.Fields {
	var all remoting.Fields
	for _, s := range t.fields() {
		if s.stored() {
			all.Set(s.name, s.show(s.get()))
		} else if t.Other != nil {
			all.Set(s.name, cmp.Or(t.Other[s.name], s.value))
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
// setting rejected; the caller then discards t.
func (t Target) Change(request remoting.Fields) (changed remoting.Fields, err error) {
	before, fields := t.Show(), t.fields()
	for name, value := range request.All() {
		value = strings.TrimSpace(value)
		s, known := find(fields, name)
		switch {
		case isBlackListed(before, name):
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
		case shown == before.Value(name) && !s.verbatim:
			continue
		case !t.isLive(s):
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

// Answer turns a rejection into the answer to a request: upstream's answer for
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
