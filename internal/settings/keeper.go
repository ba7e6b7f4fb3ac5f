package settings

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

// A Keeper makes the changes to a running server's settings survive a restart.
// It writes them into the configuration file, as upstream does. Where that is
// impossible, or the next start would override the file, it writes them to
// changedSettings.json in Dir. Either way a request is one atomic write.
//
// The later decision wins: an entry of changedSettings.json holds until the user gives the setting another value
// than the one that the entry replaced. A default is no decision, so it never overrules an entry.
//
// Call Restore first. The caller serialises all calls.
type Keeper struct {
	ConfigFile string   // on the operating system's file system; "": none
	Overrides  []string // settings that were given in another way, and beat the file
	FS         vfs.FS
	Dir        string // on FS; "": the server stores nothing
	Log        *slog.Logger

	started  remoting.Fields   // before Restore
	inFile   map[string]string // the lines in force; nil if the file cannot be read again
	changes  map[string]change
	outdated bool        // changedSettings.json has entries that changes lacks
	unsaved  atomic.Bool // a full disk has kept freeingChange from being saved
}

// A change is an entry of changedSettings.json.
type change struct {
	Value    string `json:"value"`
	Replaces origin `json:"replaces"`
}

// An origin is the value that a start gives a setting, and its source.
type origin struct {
	Value string `json:"value"`
	From  string `json:"from"`
}

const (
	fromOverride = "override"
	fromFile     = "file"
	fromOptions  = "options" // a default, or a field that the program has set
)

// isChosen reports whether a line, a flag or the program has given the setting f this value.
func (o origin) isChosen(f Field) bool {
	return o.From != fromOptions || !f.stored() || o.Value != f.show(f.fallback)
}

// overrules reports whether a start with the origin o is a later decision about f than a change that has replaced
// old. A line or a flag that has gone decides nothing, and neither does a new default: an upgrade may bring
// both, and could then shorten a retention that the operator had raised.
func (o origin) overrules(old origin, f Field) bool {
	isRemoved := old.From != fromOptions && o.From == fromOptions
	return o != old && !isRemoved && o.isChosen(f)
}

func (k *Keeper) file() *statefile.File { return statefile.Settings.InDir(k.FS, k.Dir) }

// readConfigFile returns the lines of ConfigFile. It returns nil for an unreadable
// file and for a pipe, which cannot be read again.
func (k *Keeper) readConfigFile() map[string]string {
	if info, err := os.Stat(k.ConfigFile); err == nil && info.Mode().IsRegular() {
		if src, err := Read(k.ConfigFile); err == nil {
			return src.values
		}
	}
	return nil
}

// origins returns the origin of each setting for a start like this one.
func (k *Keeper) origins() map[string]origin {
	inFile := k.readConfigFile() // if nil, the options stand for the file that they were read from
	origins := make(map[string]origin)
	for name, value := range k.started.All() {
		switch text, ok := inFile[name]; {
		case slices.Contains(k.Overrides, name):
			origins[name] = origin{value, fromOverride}
		case ok:
			origins[name] = origin{strings.TrimSpace(text), fromFile}
		default:
			origins[name] = origin{value, fromOptions}
		}
	}
	return origins
}

// Restore puts the entries of changedSettings.json that still hold into t, the
// options of a starting server. It writes nothing. A corrupt file is an error.
func (k *Keeper) Restore(t Target) error {
	k.started, k.inFile = t.Show(), k.readConfigFile()
	if k.Dir == "" {
		return nil
	}
	file := k.file()
	err := file.Read(k.Log, func(data []byte) error { return k.restore(t, data) })
	if file.Used == "" && errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return err
}

// Change applies a request to t, as Target.Change does, and keeps what has changed.
// The error is the answer to the request.
func (k *Keeper) Change(t Target, request remoting.Fields) error {
	changed, err := t.Change(request)
	if err != nil {
		return Answer(remoting.CodeSystemError, err)
	}
	return k.Keep(changed)
}

func (k *Keeper) restore(t Target, data []byte) error {
	if err := json.Unmarshal(human.Text(data), &k.changes); err != nil {
		return err
	}
	origins, fields := k.origins(), t.fields()
	for _, name := range slices.Sorted(maps.Keys(k.changes)) {
		c := k.changes[name]
		s, ok := find(fields, name)
		if !ok || s.mode != live {
			return fmt.Errorf("%s is not a setting that changes at run time", forMessage(name))
		}
		if from := c.Replaces.From; from != fromOverride && from != fromFile && from != fromOptions {
			return fmt.Errorf("%s: replaces.from is %q, want %s, %s or %s", name, from, fromOverride, fromFile, fromOptions)
		}
		if origins[name].overrules(c.Replaces, s) {
			k.Log.Warn("a setting changed at run time is dropped, because it was configured anew since", "name", name, "dropped", c.Value)
			delete(k.changes, name)
			k.outdated = true
			continue
		}
		if err := s.set(c.Value); err != nil {
			return err
		}
		k.Log.Info("a setting changed at run time is in force", "name", name, "value", c.Value, "file", k.file().Path)
	}
	return nil
}

// Prune removes the entries that Restore has dropped, so that no later start
// revives them. Call it once the server owns its directory. A failure is only
// logged: a server must start on a full disk.
func (k *Keeper) Prune() {
	if !k.outdated {
		return
	}
	if err := k.save(k.changes); err != nil {
		k.Log.Warn("dropped settings are still on disk", "err", err)
	}
}

// freeingChange lets a broker delete consumed messages before they expire. It may be all that can free
// a disk, so it applies even if there is no room to save it.
var freeingChange = remoting.Field{Name: "cleanFileForciblyEnable"}

// HasUnsaved reports whether SaveUnsaved has work to do. It may be called concurrently.
func (k *Keeper) HasUnsaved() bool { return k.unsaved.Load() }

// SaveUnsaved saves a change for which a full disk had no room.
func (k *Keeper) SaveUnsaved() error {
	if !k.HasUnsaved() {
		return nil
	}
	_, err := k.write(remoting.Fields{freeingChange})
	k.unsaved.Store(err != nil)
	return err
}

// Keep makes changed durable, apart from a freeingChange on a full disk. After an error the caller must not apply it.
func (k *Keeper) Keep(changed remoting.Fields) error {
	if len(changed) == 0 {
		return nil
	}
	file, err := k.write(changed)
	if errors.Is(err, base.ErrDiskFull) && slices.Equal(changed, remoting.Fields{freeingChange}) {
		k.Log.Warn("the disk is full, so a changed setting is saved when there is room", "settings", Join(changed))
		k.unsaved.Store(true)
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s cannot be saved, so nothing was changed: %w", Join(changed), err)
	}
	if slices.ContainsFunc(changed, func(f remoting.Field) bool { return f.Name == freeingChange.Name }) {
		k.unsaved.Store(false)
	}
	k.Log.Info("settings changed", "settings", Join(changed), "file", file)
	return nil
}

func (k *Keeper) write(changed remoting.Fields) (file string, err error) {
	beatsFile := func(f remoting.Field) bool {
		_, kept := k.changes[f.Name]
		return kept || slices.Contains(k.Overrides, f.Name)
	}
	if k.ConfigFile != "" && (k.Dir == "" || !slices.ContainsFunc(changed, beatsFile)) {
		if err = rewriteFile(k.ConfigFile, changed); err == nil {
			if k.inFile != nil {
				maps.Insert(k.inFile, changed.All())
			}
			return k.ConfigFile, nil
		}
		k.Log.Warn("the configuration file cannot be rewritten", "file", k.ConfigFile, "err", err)
	}
	if k.Dir == "" {
		return "", err
	}
	changes, origins := make(map[string]change), k.origins()
	maps.Copy(changes, k.changes)
	for name, value := range changed.All() {
		changes[name] = change{value, origins[name]}
	}
	if err := k.save(changes); err != nil {
		return "", err
	}
	for name := range changed.All() {
		// The change replaces the line as it is now, so Reload must not take that for a later edit.
		if o := origins[name]; o.From == fromFile && k.inFile != nil {
			k.inFile[name] = o.Value
		}
	}
	return k.file().Path, nil
}

func (k *Keeper) save(changes map[string]change) error {
	data, err := json.MarshalIndent(changes, "", "\t")
	if err != nil {
		return err
	}
	if err := k.file().Save(append(data, '\n')); err != nil {
		return err
	}
	k.changes, k.outdated = changes, false
	return nil
}
