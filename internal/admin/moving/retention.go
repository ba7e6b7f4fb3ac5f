package moving

import (
	"cmp"
	"path/filepath"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/store"
)

// A Java broker whose disk is too small deletes unread messages, and nobody may have noticed. Gantry
// rejects sends instead. The sign of such a disk is a commit log that has lost files before their age.

const (
	forcedCleaning = "cleanFileForciblyEnable"
	// ageTolerance allows for clocks that differ.
	ageTolerance = 5 * time.Minute
)

// seeForcedCleaning notes a line by which Gantry deletes what groups still need. A running broker
// shows that value whether or not its file has the line.
func (s *survey) seeForcedCleaning(values map[string]string) {
	if isTrue(values[forcedCleaning]) && !s.remote {
		s.add(Note, forcedCleaning, "with "+forcedCleaning+"=true, a disk above 85 % deletes messages that are not consumed yet; "+
			"remove the line to get Gantry's default, which keeps them")
	}
}

// seeLogAge gets the age of the oldest message of a log that has lost files, and the broker's settings.
func (s *survey) seeLogAge(whose string, age time.Duration, o store.Options, values map[string]string) {
	retention := cmp.Or(o.Reserved, settings.DefaultRetention)
	keepsUnexpired := values[forcedCleaning] != "" && !isTrue(values[forcedCleaning])
	keepsDeleting := isTrue(values[forcedCleaning]) && !s.remote
	if keepsUnexpired || keepsDeleting || (retention >= 0 && age+ageTolerance >= retention) {
		return
	}
	s.addf(Note, "shortLog", "the commit log of %s covers only %.1f hours, which is shorter than its retention (fileReservedTime=%s), so its disk is probably too small; "+
		"where RocketMQ deleted unread messages, Gantry rejects sends: enlarge the disk, or make sure that each topic has a group, and that no group in use lags that far",
		whose, max(age, 0).Hours(), cmp.Or(values["fileReservedTime"], "72"))
}

// seeRunningLog is seeLogAge for a running broker.
func (s *survey) seeRunningLog(b admin.Broker, runtime admin.Runtime, o store.Options, values map[string]string) {
	if len(runtime) == 0 {
		s.addf(Note, "noStatistics", "not checked: whether the disk of %s is large enough for its retention; it has no statistics just after its start, so run this command again", describe(b))
	}
	oldest := int64(runtime.Number("earliestMessageTimeStamp"))
	if hasLostFiles := runtime.Number("commitLogMinOffset") > 0; hasLostFiles && oldest > 0 {
		s.seeLogAge(describe(b), time.Since(time.UnixMilli(oldest)), o, values)
	}
}

// readLogAge is seeLogAge for a directory. Its broker may have stopped long ago, so the age is that at the
// last deletion or creation of a file. Opening the store reports a log that cannot be read.
func (s *survey) readLogAge(o store.Options) {
	dirs := o.CommitLogDirs
	if len(dirs) == 0 {
		dirs = []string{filepath.Join(s.dir, "commitlog")}
	}
	log, _, err := commitlog.Open(commitlog.Options{FS: o.FS, Dirs: dirs, ReadOnlyDirs: o.ReadOnlyCommitLogDirs, WriteWithoutMmap: true, CreateInline: true})
	if err != nil {
		return
	}
	defer log.Close()
	oldest, err := log.StoreTimeOfFile(log.Min())
	if hasLostFiles := log.Min() > 0; !hasLostFiles || err != nil || oldest == 0 {
		return
	}
	changed := oldest
	for _, dir := range slices.Concat(dirs, o.ReadOnlyCommitLogDirs) {
		if e, err := o.FS.Stat(dir); err == nil {
			changed = max(changed, e.ModTime)
		}
	}
	s.seeLogAge("this broker", time.Duration(changed-oldest)*time.Millisecond, o, s.settings)
}
