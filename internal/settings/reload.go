package settings

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/remoting"
)

// Reload puts into t, a copy of a running server's options, the run-time settings whose
// lines in ConfigFile have changed. A removed line gives the value in defaults, unless the setting was
// changed at run time. Overrides still beat the file. If the lines are valid, Reload calls apply, which validates t as a
// whole and puts it in force. After an error the caller discards t.
func (k *Keeper) Reload(t, defaults Target, apply func() error) (changed remoting.Fields, err error) {
	if k.inFile == nil {
		return nil, nil
	}
	src, err := Read(k.ConfigFile)
	if err != nil {
		return nil, err
	}
	changed, deferred, err := k.takeEdits(src, t, defaults)
	if err == nil {
		err = apply()
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", k.ConfigFile, err)
	}
	for name, value := range changed.All() {
		if text, ok := src.values[name]; ok {
			k.inFile[name] = text
		} else {
			delete(k.inFile, name)
		}
		k.started.Set(name, value)
		if _, kept := k.changes[name]; kept { // the edit is the later decision
			delete(k.changes, name)
			k.outdated = true
		}
	}
	k.Prune()
	k.logReload(src, changed, deferred)
	return changed, nil
}

// takeEdits applies the edited lines to t. deferred names those that need a restart.
func (k *Keeper) takeEdits(src *Source, t, defaults Target) (changed remoting.Fields, deferred []string, err error) {
	var errs []error
	for _, s := range t.fields() {
		value, present := src.Take(s.name)
		old, was := k.inFile[s.name]
		if present == was && value == strings.TrimSpace(old) || s.mode == shownOnly || slices.Contains(k.Overrides, s.name) {
			continue
		}
		if _, isChanged := k.changes[s.name]; isChanged && !present { // as at a start, a default overrules no change
			continue
		}
		if !t.isLive(s) {
			if deferred = append(deferred, s.name); present {
				_, err := s.check(value)
				errs = append(errs, err)
			}
			continue
		}
		if present {
			errs = append(errs, src.apply(t, s, value, ""))
		} else if d, ok := find(defaults.fields(), s.name); ok {
			s.put(d.get())
		}
		changed.Set(s.name, s.show(s.get()))
	}
	return changed, deferred, errors.Join(errs...)
}

func (k *Keeper) logReload(src *Source, changed remoting.Fields, deferred []string) {
	if len(changed) > 0 {
		k.Log.Info("settings reloaded", "settings", Join(changed), "file", k.ConfigFile)
	}
	if len(deferred) > 0 {
		k.Log.Warn("these settings take effect at the next start", "names", strings.Join(deferred, ", "), "file", k.ConfigFile)
	}
	for _, name := range slices.Sorted(maps.Keys(src.values)) {
		if old, was := k.inFile[name]; src.used[name] || was && old == src.values[name] {
			continue
		}
		if r := rowOf(name); r != nil && r.owner == TLS {
			k.Log.Warn("these settings take effect at the next start", "names", name, "file", k.ConfigFile)
		} else if Hint(name) != "" || src.missedWish(name) != "" {
			k.Log.Warn("a new line is not used", "name", forMessage(name), "hint", Hint(name), "file", k.ConfigFile)
		}
	}
}
