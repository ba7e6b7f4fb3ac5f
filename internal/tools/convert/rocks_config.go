package convert

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/storage/rocksread"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

const (
	rocksVersionFamily   = "kvDataVersion"
	rocksForbiddenFamily = "forbidden"
)

// rocksConfig has the files that replace those of the source. They are nil if those stay.
type rocksConfig struct{ topics, groups, offsets *rocksFile }

// rocksFile is the content of any of the three JSON files.
type rocksFile struct {
	Version      rocksVersion     `json:"dataVersion"`
	Topics       rocksEntries     `json:"topicConfigTable,omitzero"`
	Forbidden    rocksEntries     `json:"forbiddenTable,omitzero"`
	Groups       rocksEntries     `json:"subscriptionGroupTable,omitzero"`
	LightOffsets map[string]int64 `json:"lmqOffsetTable,omitzero"`
	Offsets      rocksEntries     `json:"offsetTable,omitzero"`
}

type rocksVersion struct {
	Counter      int64 `json:"counter"`
	StateVersion int64 `json:"stateVersion"`
	Timestamp    int64 `json:"timestamp"`
}

// rocksEntries keeps JSON objects as text, so that members of any version carry over.
type rocksEntries map[string]json.RawMessage

func (e rocksEntries) add(key, value []byte) error {
	object, err := jsonscan.Normalize(value)
	if err != nil || !json.Valid(object) || object[0] != '{' {
		return errRocksForm
	}
	e[string(key)] = slices.Clone(object)
	return nil
}

// addOffsets takes the offsets of one topic and group.
func (e rocksEntries) addOffsets(key, value []byte) (err error) {
	var v struct{ OffsetTable map[int32]int64 }
	if javajson.Unmarshal(value, &v) != nil || v.OffsetTable == nil {
		return errRocksForm
	}
	e[string(key)], err = json.Marshal(v.OffsetTable)
	return err
}

func newRocksConfig() rocksConfig {
	return rocksConfig{&rocksFile{Topics: rocksEntries{}}, &rocksFile{Groups: rocksEntries{}, Forbidden: rocksEntries{}}, &rocksFile{Offsets: rocksEntries{}}}
}

// ensureTopic adds one of the broker's own topics, which config/rdb does not have.
func (c rocksConfig) ensureTopic(name string, queues int) {
	if c.topics != nil && c.topics.Topics[name] == nil {
		c.topics.Topics[name], _ = json.Marshal(map[string]any{ // numbers and text cannot fail
			"topicName": name, "readQueueNums": queues, "writeQueueNums": queues, "perm": 6, "topicFilterType": "SINGLE_TAG",
		})
	}
}

// A rocksLayout is one of the ways in which a broker keeps its metadata.
type rocksLayout struct {
	name    string
	present bool
	chosen  bool // by the settings
	read    func(context.Context) error
}

// readConfig reads the metadata that the broker has used last. A change of its settings
// leaves the earlier layout behind, and the versions of two layouts cannot be compared.
// So where there are several, only the settings can decide.
func (r *rocks) readConfig(ctx context.Context) error {
	_, err := r.fs.Stat(statefile.Topics.PathIn(r.dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	hasJSON, inRocks := err == nil, r.says("storeType", "defaultRocksDB")
	layouts := slices.DeleteFunc([]rocksLayout{
		{rocksConfigV2, r.databases[rocksConfigV2] != nil, r.says("configManagerVersion", "v2"), r.readConfigV2},
		{rocksSingleConfig, r.databases[rocksSingleConfig] != nil, inRocks && r.says("useSingleRocksDBForAllConfigs", "true"),
			func(ctx context.Context) error { return r.readConfigV1(ctx, true) }},
		{rocksTopics, cmp.Or(r.databases[rocksTopics], r.databases[rocksGroups], r.databases[rocksOffsets]) != nil, inRocks,
			func(ctx context.Context) error { return r.readConfigV1(ctx, false) }},
		{statefile.Topics.Rel(), hasJSON, r.says("storeType", "default"), nil},
	}, func(l rocksLayout) bool { return !l.present })
	if len(layouts) == 0 {
		return nil
	}
	layout := r.chooseLayout(layouts)
	if layout.read == nil {
		return nil
	}
	r.config = newRocksConfig()
	if err := layout.read(ctx); err != nil {
		return err
	}
	r.report.carried("topic", int64(len(r.config.topics.Topics)))
	r.report.carried("group", int64(len(r.config.groups.Groups)))
	return nil
}

func (r *rocks) chooseLayout(layouts []rocksLayout) rocksLayout {
	var names []string
	for _, l := range layouts {
		names = append(names, l.name)
	}
	i := slices.IndexFunc(layouts, func(l rocksLayout) bool { return l.chosen })
	switch all := strings.Join(names, " and "); {
	case len(layouts) == 1:
	case i >= 0:
		r.report.note("There are metadata in %s. By the settings, %s is in use.", all, names[i])
	default:
		r.report.obstacle(obstacleMetadata, "%s has metadata in %s, and %s would be taken; say which is in use with the broker's --config, or with --set storeType=default for the JSON files",
			r.dir, all, names[0])
	}
	return layouts[max(i, 0)]
}

// readConfigV1 reads three databases, or a single one with column families in their place.
func (r *rocks) readConfigV1(ctx context.Context, single bool) error {
	c := r.config
	for _, t := range []struct {
		database, family, name string
		file                   *rocksFile
		add                    func(key, value []byte) error
	}{
		{rocksTopics, "topic", statefile.Topics.Name, c.topics, c.topics.Topics.add},
		{rocksGroups, "subscriptionGroup", statefile.Groups.Name, c.groups, c.groups.Groups.add},
		{rocksOffsets, "consumerOffset", statefile.Offsets.Name, c.offsets, c.offsets.Offsets.addOffsets},
	} {
		database, family, versions := t.database, rocksread.Default, rocksVersionFamily
		if single {
			database, family, versions = rocksSingleConfig, t.family, t.family+"Version"
		} else if _, err := r.fs.Stat(filepath.Join(r.dir, database)); err != nil {
			r.report.obstacle(obstacleMetadata, "a broker creates its three databases of metadata together, but one is missing: %v", err)
		}
		err := cmp.Or(
			r.scan(ctx, database, family, t.add),
			r.scan(ctx, database, versions, func(_, value []byte) error { return javajson.Unmarshal(value, &t.file.Version) }))
		if err == nil && t.file == c.groups {
			err = r.scan(ctx, database, rocksForbiddenFamily, c.groups.Forbidden.add)
		}
		if err == nil {
			err = r.mergeNewerFile(t.file, t.name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// mergeNewerFile takes in a JSON file whose version is higher than the database's, as Java
// does at startup. Brokers before 5.3.1 keep no version and never read the file, so entries
// without a version count as newer.
func (r *rocks) mergeNewerFile(f *rocksFile, name string) error {
	if f.Version == (rocksVersion{}) && len(f.Topics)+len(f.Groups)+len(f.Offsets) > 0 {
		return nil
	}
	name = filepath.Join(r.dir, rocksConfigDir, name)
	_, _, err := javajson.Load(r.fs, name, func(file rocksFile) {
		if file.Version.Counter <= f.Version.Counter {
			return
		}
		r.report.note("%s is newer than its database, so its entries count.", name)
		f.Version = file.Version
		for _, table := range [][2]rocksEntries{{f.Topics, file.Topics}, {f.Groups, file.Groups}, {f.Forbidden, file.Forbidden}, {f.Offsets, file.Offsets}} {
			if table[0] != nil {
				maps.Copy(table[0], table[1])
			}
		}
	})
	return err
}

// saveConfig writes the JSON files into dir, in place of the stale ones that were copied.
func (r *rocks) saveConfig(dir string) error {
	c := r.config
	if c.topics == nil {
		return nil
	}
	if err := r.fs.MkdirAll(dir); err != nil {
		return err
	}
	for _, name := range []string{statefile.Topics.Name + ".bak", statefile.Groups.Name + ".bak", statefile.Offsets.Name + ".bak", statefile.LightOffsets.Name + ".bak", statefile.LightOffsets.Name} {
		if err := r.fs.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	save := func(name string, f *rocksFile) error {
		data, err := json.Marshal(f)
		if err != nil {
			return err
		}
		return vfs.WriteFileAtomic(r.fs, filepath.Join(dir, name), data)
	}
	if err := cmp.Or(save(statefile.Topics.Name, c.topics), save(statefile.Groups.Name, c.groups), save(statefile.Offsets.Name, c.offsets)); err != nil {
		return err
	}
	// A Java broker with enableLmq reads all its offsets from another file.
	if hasLight := c.offsets.separateLightGroups(); hasLight || r.hasLightQueues || r.says("enableLmq", "true") {
		if err := save(statefile.LightOffsets.Name, c.offsets); err != nil {
			return err
		}
	}
	r.config = rocksConfig{}
	return checkRocksConfig(r.fs, dir)
}

// separateLightGroups moves the offsets of LMQ groups to their own table, and reports
// whether any offset is that of an LMQ.
func (f *rocksFile) separateLightGroups() (hasLight bool) {
	f.LightOffsets = make(map[string]int64)
	for key := range f.Offsets {
		topic, group, _ := strings.Cut(key, "@")
		hasLight = hasLight || message.IsLight(topic)
		if !message.IsLight(group) {
			continue
		}
		queues := f.queueOffsets(key)
		if offset, ok := queues[0]; ok && len(queues) == 1 {
			f.LightOffsets[key] = offset
			delete(f.Offsets, key)
		}
	}
	return hasLight
}

// queueOffsets returns the offsets of topic@group by queue id.
func (f *rocksFile) queueOffsets(key string) (queues map[int32]int64) {
	_ = json.Unmarshal(f.Offsets[key], &queues) // a missing entry has none
	return queues
}

// checkRocksConfig reads the new files back as a broker does.
func checkRocksConfig(fsys vfs.FS, dir string) error {
	_, topics := metadata.OpenTopics(fsys, dir, metadata.Defaults{}, nil)
	_, groups := metadata.OpenGroups(fsys, dir, nil)
	_, offsets := metadata.OpenOffsets(fsys, dir, nil)
	if err := errors.Join(topics, groups, offsets); err != nil {
		return fmt.Errorf("a broker cannot read the metadata from RocksDB: %w", err)
	}
	return nil
}
