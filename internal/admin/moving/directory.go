package moving

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/unserved"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/tools/convert"
	"github.com/gantrymq/gantry/internal/tools/dledger"
	"github.com/gantrymq/gantry/internal/tools/repair"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/store"
)

// A Source is a broker's directory with its settings.
type Source struct {
	Dir      string
	Store    store.Options // with FS, and with Settings applied
	Settings *settings.Source
	// TrySettings returns why a broker would not start with Settings and these
	// further name=value pairs, one reason in a line.
	TrySettings func(set []string) error
}

// Directory returns the report for a directory, which a broker may hold. It does not
// read the whole commit log, so it finds only such corruption as would stop a start.
func Directory(ctx context.Context, src Source) (Report, error) {
	holder, err := store.LockHolder(src.Dir, src.Store.FS)
	if err != nil {
		return Report{}, err
	}
	s := &survey{Report: Report{Subject: src.Dir}, dir: src.Dir, configFile: src.Settings.File, settings: src.Settings.All(), stopped: holder == ""}
	found, view, err := s.preview(ctx, src)
	switch {
	case errors.Is(err, store.ErrCorrupt):
		s.add(Change, featureStore, err.Error())
	case errors.Is(err, store.ErrUnsupported):
		s.add(Unserved, featureStore, err.Error())
	case err != nil:
		return Report{}, err
	}
	s.dledger = errors.Is(commitlog.RefuseDLedger(src.Store.FS, s.dir), store.ErrUnsupported)
	s.seeConversion(found)
	s.readTables(view)
	s.readQueues(src.Store.FS)
	s.readUnserved(src.Store.FS)
	s.readSettings(src)
	s.readLogAge(src.Store)
	if !s.converts() && !s.has(featureSettings) { // wrong settings may name a wrong log
		if err := s.tryOpening(ctx, src.Store); err != nil {
			return Report{}, err
		}
	}
	s.seeReplication()
	s.plan()
	return s.Report, nil
}

// preview asks the converter. A running broker deletes the files of a database after a flush
// or a compaction, which looks like corruption to a reader that has just listed them. Real corruption
// is still there at the next attempt.
func (s *survey) preview(ctx context.Context, src Source) (*convert.Report, vfs.FS, error) {
	const attempts = 3
	o := convert.Options{Sources: []string{s.dir}, Out: beside(s.dir), Store: src.Store, Setting: src.Settings.Take, HasConfig: s.configFile != ""}
	for n := 1; ; n++ {
		found, view, err := convert.Preview(ctx, o)
		if err == nil || s.stopped || n == attempts {
			return found, view, err
		}
	}
}

// seeConversion notes what the converter would have to do.
func (s *survey) seeConversion(found *convert.Report) {
	if len(found.Parts) == 0 {
		return
	}
	for _, p := range found.Parts {
		engine := featureRocksDB
		if strings.HasPrefix(p.Path, dledger.DirPrefix) {
			engine = featureDLedger
		} else {
			s.rocksDB = true
		}
		s.addf(Change, engine, "%s has to be converted: %s", p.Path, p.Holds)
	}
	for _, topic := range found.QueuedTopics {
		s.seeQueue(topic)
	}
	for _, c := range found.Carried {
		if f, ok := byCarried[c.What]; ok {
			s.use(f)
		}
	}
	for _, o := range found.Obstacles {
		s.add(Unserved, o.Name, o.Detail)
		s.accept = append(s.accept, o.Name)
	}
	s.remove, s.set = found.RemoveSettings, found.SetSettings
}

// readTables opens the files under config/ as a broker does.
func (s *survey) readTables(fsys vfs.FS) {
	dir, log := filepath.Join(s.dir, "config"), base.LoggerOrDiscard(nil)
	topics, topicsErr := metadata.OpenTopics(fsys, dir, metadata.Defaults{}, log)
	groups, groupsErr := metadata.OpenGroups(fsys, dir, log)
	_, offsetsErr := metadata.OpenOffsets(fsys, dir, log)
	_, filtersErr := metadata.OpenFilters(fsys, dir, log)
	static, staticErr := statictopic.Open(fsys, dir, log)
	for _, err := range []error{topicsErr, groupsErr, offsetsErr, filtersErr, staticErr} {
		if err != nil {
			s.add(Change, featureStore, err.Error())
		}
	}
	if topicsErr == nil && groupsErr == nil {
		s.seeTables(topics.Table().Topics, groups.Table().Groups)
		s.noteUnseenSubscriptions()
	}
	if staticErr == nil && len(static.All()) > 0 {
		s.use(feature{"staticTopics", "static topics"}, slices.Collect(maps.Keys(static.All()))...)
	}
}

func (s *survey) readQueues(fsys vfs.FS) {
	topics, _ := fsys.List(filepath.Join(s.dir, consumequeue.SimpleDir)) // opening reports the error
	for _, topic := range topics {
		s.seeQueue(topic.Name)
	}
}

// readUnserved adds the state on which a broker refuses to start.
func (s *survey) readUnserved(fsys vfs.FS) {
	for _, it := range unserved.Find(fsys, s.dir).Items {
		if it.Kind == unserved.RocksDB { // the converter has described it, unless it met corruption
			s.rocksDB = true
			if !s.has(featureRocksDB) {
				s.add(Change, featureRocksDB, it.String())
			}
			continue
		}
		s.add(Unserved, string(it.Kind), it.String())
		if !isTrue(s.settings[unserved.Setting]) {
			s.set = append(s.set, unserved.Setting+"=true")
		}
	}
}

// readSettings tries the settings as they will be after the edits of the steps.
func (s *survey) readSettings(src Source) {
	switch {
	case s.configFile == "":
		s.add(Note, "noSettings", "the settings were not checked: name the broker's file with --config")
	case s.settings["brokerName"] == "":
		s.add(Change, featureSettings, "brokerName is missing: a Java broker then takes its host's name, but Gantry takes broker-a; add the name that it has now")
	}
	if len(src.Settings.Overrides) > 0 { // their values may be secrets
		s.add(Note, "overrides", "the commands below are missing these settings of --set", src.Settings.Overrides...)
	}
	// The new directory does not exist yet.
	edited := slices.DeleteFunc(slices.Clone(s.set), func(pair string) bool { return strings.HasPrefix(pair, "storePath") })
	_, rejected := s.seeSettings(s.settings)
	for _, r := range rejected {
		if r.IsFeature {
			edited = append(edited, r.Name+"="+r.Supported)
		}
	}
	if slices.Contains(s.remove, dledgerSwitch) { // its other lines are rejected without it
		for name := range s.settings {
			if strings.HasPrefix(name, "dLeger") {
				s.remove = append(s.remove, name)
			}
		}
	}
	if err := src.TrySettings(edited); err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			s.add(Change, featureSettings, line)
		}
	}
}

// tryOpening recovers the store in memory.
func (s *survey) tryOpening(ctx context.Context, o store.Options) error {
	o.Live, o.NoDelay = !s.stopped, true
	p, err := repair.Predict(ctx, s.dir, o)
	switch {
	case err != nil:
		return err
	case errors.Is(p.Refused, store.ErrCorrupt):
		s.damaged = true
		s.add(Change, "damage", p.Refused.Error())
	case p.Refused != nil:
		s.add(Change, featureStore, p.Refused.Error())
	case s.stopped && !p.Recovery.CleanStop:
		s.add(Note, "crash", `the last stop was not clean; "gantry store recover --dry-run" shows what the first start will do`)
		s.add(Note, "deletedTopics", "only a clean stop shows which topics the Java broker has deleted: without one, their messages that are still in the commit log come back")
	}
	return nil
}
