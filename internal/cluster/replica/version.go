package replica

import (
	"encoding/json"
	"errors"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/vfs"
)

// versionName is the file that has the version of a member's tables: {"version":1704067200000}.
const versionName = "config/tablesVersion.json"

type versionContent struct {
	Version int64 `json:"version"`
}

// versionFile says how new this broker's tables are, so that a starting master can tell
// whether a slave's are newer or older. A master advances the version with every change
// and every promotion, and a slave takes it over when it has saved the tables. It is at
// least the time in ms, so it also orders the changes of masters that never met.
//
// The version is 0 under a master that has no versions. A broker that has had neither a
// master nor a slave that acknowledges versions writes no file.
type versionFile struct {
	fsys vfs.FS
	path string

	mu      sync.Mutex // held while the file is written
	version int64
	shared  bool // the file exists
}

func (f *versionFile) load(env *Env) {
	f.fsys, f.path = env.FS, filepath.Join(env.Dir, versionName)
	data, err := vfs.ReadFile(f.fsys, f.path, 1<<10)
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	var c versionContent
	if err == nil {
		err = json.Unmarshal(data, &c)
	}
	if err != nil {
		env.Logger.Warn("the version of the tables is unknown", "file", f.path, "err", err)
	}
	f.version, f.shared = c.Version, true
}

func (f *versionFile) get() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.version
}

// isAfter reports whether tables of another version are known to have missed a change.
func (f *versionFile) isAfter(other int64) bool { return other > 0 && other < f.get() }

func (f *versionFile) isShared() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.shared
}

// advance returns the next version. The version counts even if it cannot be saved.
func (f *versionFile) advance() (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.version = max(f.version+1, time.Now().UnixMilli())
	if !f.shared {
		return f.version, nil
	}
	return f.version, f.saveLocked(f.version)
}

// share writes the file for a master's first slave.
func (f *versionFile) share() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.shared {
		return nil
	}
	return f.saveLocked(f.version)
}

// set records the version of tables that were copied and saved.
func (f *versionFile) set(version int64) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.shared && f.version == version {
		return nil
	}
	return f.saveLocked(version)
}

func (f *versionFile) saveLocked(version int64) error {
	data, _ := json.Marshal(versionContent{version}) // a number cannot fail
	if err := f.fsys.MkdirAll(filepath.Dir(f.path)); err != nil {
		return err
	}
	if err := vfs.WriteFileAtomic(f.fsys, f.path, data); err != nil {
		return err
	}
	f.version, f.shared = version, true
	return nil
}

// nextVersion advances the version for a promotion, which a full disk must not prevent.
func (n *Node) nextVersion() int64 {
	version, err := n.version.advance()
	if err != nil {
		n.env.Logger.Warn("cannot save the version of the tables", "err", err)
	}
	return version
}
