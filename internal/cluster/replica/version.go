package replica

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// versionContent is the content of statefile.TablesVersion.
type versionContent struct {
	Version int64   `json:"version"`
	Run     string  `json:"run,omitempty"` // this broker's own, if it has copied no tables since it was promoted
	Lineage Lineage `json:"lineage,omitempty"`
	// Demoted says that the broker has been a slave since Run began, or without ever saving a version.
	Demoted bool   `json:"demoted,omitempty"`
	Forks   []Fork `json:"forks,omitempty"`
	// OffsetsTo is a position in the log. A slave has the first offsets of all groups that have begun before it.
	OffsetsTo offset `json:"offsetsTo,omitempty"`
	// HasFollowed says that OffsetsTo counts although the tables are no copy: the broker has begun to copy
	// a master's log, and has not saved that master's tables yet.
	HasFollowed bool `json:"followed,omitempty"`
	// Alone says that the file has no version, because the broker has shared none with another.
	Alone bool `json:"alone,omitempty"`
}

// isPromoted reports whether the broker would continue with Run as a master, without a new promotion.
func (c versionContent) isPromoted() bool { return c.Run != "" && !c.Demoted }

// isCopy reports whether the tables were copied from a master since this broker was one.
func (c versionContent) isCopy() bool { return c.Run == "" && c.Version > 0 }

// offsetsTo returns the position before which the broker has all first offsets, if its log has this end.
func (c versionContent) offsetsTo(end offset) offset {
	if c.isCopy() || c.HasFollowed {
		return min(c.OffsetsTo, end)
	}
	return end
}

// versionFile says how new this broker's tables are, so that a starting master can tell
// whether a slave's are newer or older. A master advances the version with every change
// and every promotion, and a slave takes it over when it has saved the tables. It is at
// least the time in ms, so it orders tables whose Lineage does not.
//
// The version is 0 under a master that has no versions. A broker that has had neither a
// master nor a slave that acknowledges versions saves nothing but its forks.
type versionFile struct {
	file    *statefile.File
	process string // see Step

	earlyStart atomic.Pointer[offset] // that of now, for readers that must not wait for mu

	mu              sync.Mutex // held while the file is written
	now             versionContent
	shared          bool // the file has the version
	hasUnsavedForks bool
	written         time.Time
	writtenTo       offset // the OffsetsTo of the file
}

func (f *versionFile) load(env *Env) {
	f.file, f.process = statefile.TablesVersion.In(env.FS, env.Dir), rand.Text()
	var c versionContent
	_ = f.file.Read(env.Logger, func(data []byte) error { return json.Unmarshal(data, &c) }) // it logs the corruption
	if f.file.IsMissing() {
		return
	}
	f.now, f.shared = c, !c.Alone
	f.now.Alone = false
	f.noteEarlyStartLocked()
}

// noteEarlyStartLocked computes the result of Node.EarlyStart from the forks. It is called whenever they have changed.
func (f *versionFile) noteEarlyStartLocked() {
	f.earlyStart.Store(new(earlyStartOf(f.now.Forks)))
}

func (f *versionFile) content() versionContent {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now
}

// current returns the version with all that a slave copies with it.
func (f *versionFile) current() VersionResponse {
	c := f.content()
	return VersionResponse{Version: c.Version, Lineage: c.Lineage, Forks: c.Forks}
}

// isAfter reports whether other tables are known to be older.
func (f *versionFile) isAfter(other VersionResponse) bool {
	return other.Version > 0 && compareTables(other, f.current()) < 0
}

// isOwn reports whether this broker has copied no tables since it was the master.
func (f *versionFile) isOwn() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now.Run != ""
}

func (f *versionFile) isPromoted() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now.isPromoted()
}

// demote records that an old master runs as a classic slave. It may be promoted again before it has
// saved its successor's tables. That must be a new step, or the successor would take it for a
// replaced master that was started by mistake, and refuse to follow.
//
// It records a new slave too. That saves no version until it has caught up, and its promotion must be a fork.
func (f *versionFile) demote() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	demotionIsSaved := f.now.Demoted && !f.hasUnsavedForks
	if !f.shared && !demotionIsSaved {
		f.now.Demoted = true
		return f.saveForksLocked()
	}
	if !f.shared || !f.now.isPromoted() {
		return nil
	}
	next := f.now
	next.Demoted = true
	if err := f.saveLocked(next); err != nil {
		return fmt.Errorf("save that this broker is no longer the master: %w", err)
	}
	return nil
}

func (f *versionFile) isShared() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.shared
}

// IsNew reports whether the broker has never saved a version of its replica group's tables, as on an empty disk.
func (n *Node) IsNew() bool { return !n.version.isShared() }

func (f *versionFile) hasSavedForks() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.hasUnsavedForks
}

// changeForks replaces a master's forks by what edit makes of a copy. They count even if they cannot be saved.
func (f *versionFile) changeForks(edit func([]Fork) []Fork) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.setForksLocked(edit(slices.Clone(f.now.Forks)))
}

// retrySavingForks saves the forks if the last attempt has failed.
func (f *versionFile) retrySavingForks() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.setForksLocked(f.now.Forks)
}

// follow takes a master's forks before a slave copies its log. The slave's own log has this end.
//
// From there on the log grows without the offsets, until the slave has saved that master's tables. It may be
// promoted meanwhile, and must then know that it is missing the groups which have begun after this end.
func (f *versionFile) follow(master VersionResponse, end offset) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if master.Version != 0 { // a master without versions never tells how far the offsets are complete
		offsetsTo, hasFollowed := f.now.offsetsTo(end), !f.now.isCopy()
		if offsetsTo != f.now.OffsetsTo || hasFollowed != f.now.HasFollowed {
			f.now.OffsetsTo, f.now.HasFollowed, f.hasUnsavedForks = offsetsTo, hasFollowed, true
		}
	}
	return f.setForksLocked(master.Forks)
}

func (f *versionFile) setForksLocked(forks []Fork) error {
	if slices.Equal(forks, f.now.Forks) && !f.hasUnsavedForks {
		return nil
	}
	f.now.Forks = forks
	f.noteEarlyStartLocked()
	return f.saveForksLocked()
}

// saveForksLocked does not share the version. A standalone broker with nothing to save has no file.
func (f *versionFile) saveForksLocked() error {
	f.hasUnsavedForks = true
	hasForks := len(f.now.Forks) > 0
	promotionWouldBeFork := f.now.HasFollowed || f.now.Demoted
	switch {
	case f.shared:
		return f.writeLocked(f.now)
	case hasForks || promotionWouldBeFork:
		c := f.now
		c.Version, c.Run, c.Lineage, c.Alone = 0, "", nil, true
		return f.writeLocked(c)
	}
	if err := f.file.FS.Remove(f.file.Path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	f.hasUnsavedForks = false
	return nil
}

// wasReplaced reports whether this broker has run as a classic slave, but has not saved the tables of
// that master.
func (f *versionFile) wasReplaced() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.now.Demoted
}

// wasSlave reports whether this broker has run as a slave since it was last the master.
func (f *versionFile) wasSlave() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	hasTablesOfAMaster := f.shared && !f.now.isPromoted()
	return hasTablesOfAMaster || f.now.Demoted || f.now.HasFollowed
}

// advance returns the next version, for a change or else for a promotion. The version counts even
// if it cannot be saved. The step does not: a slave must have none that its master can forget.
func (f *versionFile) advance(epoch int32, isChange bool) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.advanceLocked(epoch, isChange)
}

// repeatPromotion is advance for a promotion whose step was not saved. A failure changes nothing,
// or the tables of a master that is cut off would seem newer with each attempt.
func (f *versionFile) repeatPromotion(epoch int32) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	before := f.now
	version, err := f.advanceLocked(epoch, false)
	if err != nil {
		f.now = before
	}
	return version, err
}

func (f *versionFile) advanceLocked(epoch int32, isChange bool) (int64, error) {
	f.now.Version = max(f.now.Version+1, time.Now().UnixMilli())
	next := f.now
	next.OffsetsTo, next.HasFollowed = 0, false // a master has all offsets, apart from what its forks say
	if !next.isPromoted() {
		next.Run, next.Demoted = rand.Text(), false
		next.Lineage = next.Lineage.with(Step{Run: next.Run, Epoch: epoch, Version: next.Version})
	}
	if isChange {
		next.Lineage = next.Lineage.with(Step{Run: next.Run, Process: f.process, Epoch: epoch, Version: next.Version})
	}
	if !f.shared {
		wasSlave := f.now.Demoted || f.now.HasFollowed
		f.now = next
		if wasSlave {
			return next.Version, f.saveForksLocked()
		}
		return next.Version, nil
	}
	return next.Version, f.saveLocked(next)
}

// share writes the file for a master's first slave.
func (f *versionFile) share() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.shared {
		return nil
	}
	return f.saveLocked(f.now)
}

// set records the version of tables that were copied and saved.
func (f *versionFile) set(copied VersionResponse) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	holdsCopy := f.shared && f.now.Run == "" && !f.now.HasFollowed
	hasSameTables := f.now.Version == copied.Version && slices.Equal(f.now.Lineage, copied.Lineage)
	hasSameForks := slices.Equal(f.now.Forks, copied.Forks)
	if holdsCopy && hasSameTables && hasSameForks {
		return nil
	}
	return f.saveLocked(versionContent{
		Version: copied.Version, Lineage: copied.Lineage[max(len(copied.Lineage)-maxSteps, 0):],
		Forks: copied.Forks, OffsetsTo: cmp.Or(copied.OffsetsTo, f.now.OffsetsTo),
	})
}

// offsetsToInterval is how often a slave saves OffsetsTo by itself. An older one only gives new groups more messages.
const offsetsToInterval = time.Minute

// noteCurrent records that a slave has saved a version which was the newest after its log had reached a position.
func (f *versionFile) noteCurrent(at offset) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.now.OffsetsTo = at
	writeIsDue := f.writtenTo == 0 || time.Since(f.written) >= offsetsToInterval
	if at != f.writtenTo && writeIsDue {
		_ = f.writeLocked(f.now) // the next call tries again
	}
}

func (f *versionFile) saveLocked(c versionContent) error {
	if err := f.writeLocked(c); err != nil {
		return err
	}
	f.now, f.shared = c, true
	f.noteEarlyStartLocked()
	return nil
}

func (f *versionFile) writeLocked(c versionContent) error {
	data, _ := json.Marshal(c) // numbers and texts cannot fail
	if err := f.file.Save(data); err != nil {
		return err
	}
	f.hasUnsavedForks, f.written, f.writtenTo = false, time.Now(), c.OffsetsTo
	return nil
}

// nextVersion advances the version for a promotion, which a full disk must not prevent.
func (n *Node) nextVersion() int64 {
	version, err := n.version.advance(n.epochs.get().last().Number, false)
	if err != nil {
		n.env.Logger.Warn("cannot save the version of the tables", "err", err)
	}
	return version
}

// savePromotion repeats a nextVersion that has failed, until the disk has room. Without that step the
// old master takes this broker for an old snapshot, and does not follow it.
func (n *Node) savePromotion(ctx context.Context, q *Quorum) {
	const interval = 100 * time.Millisecond
	for !n.version.isPromoted() && base.Sleep(ctx, interval) {
		if version, err := n.version.repeatPromotion(n.epochs.get().last().Number); err == nil {
			q.publish(version)
		}
	}
}
