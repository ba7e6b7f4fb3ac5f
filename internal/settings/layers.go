package settings

import (
	"errors"
	"maps"
	"slices"
	"strings"
)

// Default gives a setting a value unless it has one. It need not be used.
func (src *Source) Default(name, value string) {
	if !src.Has(name) && value != "" {
		src.values[name], src.used[name] = value, true
	}
}

// Include adds the settings of another file that src lacks.
func (src *Source) Include(file string) error {
	f, err := readFile(file)
	if err != nil {
		return err
	}
	for name, text := range f.values() {
		if _, given := src.values[name]; !given {
			src.put(name, text)
			src.origins[name] = file
		}
	}
	return nil
}

// Remove takes a setting away that the caller has dealt with.
func (src *Source) Remove(name string) { delete(src.values, name) }

// SkipMalformed reads the malformed lines of the file as RocketMQ does, with a warning: a
// number that is none, or a value with a comment after it. Many published files have such
// lines, and their brokers run without them. A line that asks for protection, a group of
// servers or syncing stays, and is rejected.
func (src *Source) SkipMalformed() {
	for _, name := range slices.Sorted(maps.Keys(src.values)) {
		r, value := rowOf(name), strings.TrimSpace(src.values[name])
		if r == nil || src.origins[name] != "" || strings.Contains(value, "${") {
			continue
		}
		uncommented, _, _ := strings.Cut(value, "#")
		uncommented = strings.TrimSpace(uncommented)
		meant := strings.ToLower(uncommented)
		weighty := wishIn(name) != "" || guarded[name] != ""
		_, malformed := r.check(value)
		_, stillMalformed := r.check(uncommented)
		switch {
		case malformed == nil, weighty && !slices.Contains(offValues, meant):
		case stillMalformed == nil && (meant == "true" || meant == "false") && r.stored():
			src.warn(name, "read as false, as RocketMQ does; a comment needs a line of its own")
			src.values[name] = "false"
		case stillMalformed == nil, errors.Is(malformed, errNoNumber):
			src.warn(name, "malformed, so it is skipped, as RocketMQ does")
			src.Remove(name)
		}
	}
}

// IgnoreTuning turns the rejection of a proxy's fixed settings into a warning where no
// message, limit or protection depends on them. Published charts set these.
func (src *Source) IgnoreTuning() {
	for _, r := range table[Proxy] {
		tuning := r.reason == fixedRetry || r.name == "metricCollectorMode" || r.name == "useDelayLevel"
		if tuning && src.Has(r.name) && !strings.EqualFold(strings.TrimSpace(src.values[r.name]), r.value) {
			src.warn(r.name, "ignored: "+r.reason)
			src.Remove(r.name)
		}
	}
}
