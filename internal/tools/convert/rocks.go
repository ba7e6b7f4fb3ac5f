package convert

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/rocksread"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// The databases of a store. docs/internals/format/rocksdb.md describes their keys.
const (
	rocksQueues         = "consumequeue"
	rocksSeparateQueues = "consumequeue_rocksdb"
	rocksTopics         = "config/topics"
	rocksGroups         = "config/subscriptionGroups"
	rocksOffsets        = "config/consumerOffsets"
	rocksSingleConfig   = "config/metadata"
	rocksConfigV2       = "config/rdb"
	rocksPopState       = "kvStore"
	rocksEngines        = "rocksdbstore"

	rocksConfigDir = "config"
	rocksUsers     = "config/users"
	rocksPolicies  = "config/acls"
)

// The names of obstacles in databases.
const (
	obstacleUnknownData = "unknown-data"
	obstacleMetadata    = "metadata"
	obstacleExpired     = "expired"
)

// A rocksKind is a database that the conversion knows.
type rocksKind struct {
	path, holds        string
	families, settings []string
}

var rocksKinds = []rocksKind{
	{rocksQueues, "consume queues", []string{rocksEndsFamily}, []string{"storeType", "rocksdbCQDoubleWriteEnable"}},
	{rocksSeparateQueues, "consume queues", []string{rocksEndsFamily}, []string{"storeType", "rocksdbCQDoubleWriteEnable", "useSeparateStorePathForRocksdbCQ"}},
	{rocksTopics, "topics", []string{rocksVersionFamily}, []string{"storeType"}},
	{rocksGroups, "groups", []string{rocksVersionFamily, rocksForbiddenFamily}, []string{"storeType"}},
	{rocksOffsets, "consumer offsets", []string{rocksVersionFamily}, []string{"storeType"}},
	{rocksSingleConfig, "topics, groups and consumer offsets",
		[]string{"topic", "topicVersion", "subscriptionGroup", "subscriptionGroupVersion", "consumerOffset", "consumerOffsetVersion", rocksForbiddenFamily},
		[]string{"storeType", "useSingleRocksDBForAllConfigs"}},
	{rocksConfigV2, "topics, groups and consumer offsets", nil, []string{"configManagerVersion"}},
	{rocksPopState, "popped messages", []string{rocksPopFamily}, []string{"popConsumerKVServiceEnable", "popConsumerKVServiceInit"}},
	// The last four settings switch off what the database replaces.
	{rocksEngines, "timers, transactions or the key index", []string{rocksTimerFamily, rocksTransactionFamily},
		[]string{"timerRocksDBEnable", "transRocksDBEnable", "indexRocksDBEnable", "transWriteOriginTransHalfEnable", "timerStopEnqueue", "indexFileWriteEnable", "indexFileReadEnable"}},
}

// rocks carries over what the source has in RocksDB.
type rocks struct {
	*source
	databases map[string]*rocksread.DB // those with live keys, by path

	users          access.JavaUsers
	config         rocksConfig
	pops           rocksPops
	transactions   rocksTransactions
	hasLightQueues bool
}

// openRocks reads all databases but those of the queues, and reports what they hold.
func openRocks(ctx context.Context, src *source) (*rocks, error) {
	r := &rocks{source: src, databases: make(map[string]*rocksread.DB)}
	for _, step := range []func(context.Context) error{r.openDatabases, r.readPops, r.readConfig, r.checkTimers, r.readTransactions} {
		if err := step(ctx); err != nil {
			return r, rocksAdvice(err)
		}
	}
	return r, r.readUsers(ctx)
}

// rocksAdvice adds what to do about a corrupt database.
func rocksAdvice(err error) error {
	if errors.Is(err, base.ErrCorrupt) {
		return fmt.Errorf("%w; convert another replica or a backup", err)
	}
	return err
}

func (r *rocks) openDatabases(ctx context.Context) error {
	known := []string{rocksUsers, rocksPolicies}
	for _, kind := range rocksKinds {
		if err := r.openDatabase(ctx, kind); err != nil {
			return err
		}
		known = append(known, kind.path)
	}
	l := lister{fs: r.fs}
	for _, e := range l.list(filepath.Join(r.dir, rocksConfigDir)) {
		if name := path.Join(rocksConfigDir, e.Name); e.IsDir() && !slices.Contains(known, name) {
			if err := r.openDatabase(ctx, rocksKind{path: name}); err != nil {
				return err
			}
		}
	}
	return l.err
}

// openDatabase adds a database if it has live keys. Brokers also create some that they do not use.
func (r *rocks) openDatabase(ctx context.Context, kind rocksKind) error {
	dir := filepath.Join(r.dir, kind.path)
	if ok, err := rocksread.Exists(r.fs, dir); !ok {
		return err
	}
	db, err := rocksread.Open(r.fs, dir)
	if err == nil && !r.crashed {
		err = db.CheckClosed()
	}
	if err != nil {
		return err
	}
	for _, family := range db.Families() {
		switch used, err := db.HasKeys(ctx, family); {
		case err != nil:
			return err
		case !used:
		case kind.holds == "" || family != rocksread.Default && !slices.Contains(kind.families, family):
			r.report.obstacle(obstacleUnknownData, "%s: the column family %q is unknown, and would be left out", dir, family)
		case r.databases[kind.path] == nil:
			r.databases[kind.path] = db
			r.report.part(kind.path, kind.holds)
			r.report.removeSettings(kind.settings...)
		}
	}
	return nil
}

func (r *rocks) readUsers(ctx context.Context) (err error) {
	r.users, err = access.ReadJavaUsers(ctx, r.fs, filepath.Join(r.dir, rocksConfigDir))
	// Users alone are no reason to convert, because a broker reads them at its first start.
	if r.users.Len() > 0 && len(r.report.Parts) > 0 {
		r.report.carried(CarriedUser, int64(r.users.Len()))
		r.report.javaLacks("Users and policies, which Java reads only from RocksDB: copy %s and %s from the source.", rocksUsers, rocksPolicies)
	}
	return err
}

// scan calls fn with the live keys of a column family, if its database is in use. An error
// of fn is returned with the key.
func (r *rocks) scan(ctx context.Context, database, family string, fn func(key, value []byte) error) error {
	db := r.databases[database]
	if db == nil {
		return nil
	}
	const progressKeys = 4096
	progress := store.Progress{Step: fmt.Sprintf("reading %s (%s)", database, family), Unit: "keys"}
	return db.Scan(ctx, family, func(key, value []byte) error {
		if progress.Done%progressKeys == 0 {
			r.store.Progress(progress)
		}
		progress.Done++
		if err := fn(key, value); err != nil {
			return fmt.Errorf("%s, column family %s, key %.200q: %w", db.Dir(), family, key, err)
		}
		return nil
	})
}

// record takes the next record of the log. v has its new position, and old is that in the source.
func (r *rocks) record(v *message.View, old message.PhysicalOffset) {
	r.hasLightQueues = r.hasLightQueues || r.config.offsets != nil && v.HasLightQueues()
	r.pops.noteCluster(v)
	r.transactions.record(v, old)
}

// endOfLog reports what only the whole log can tell.
func (r *rocks) endOfLog() {
	r.reportTransactions()
	r.nameReviveTopic()
	if r.transactions.inLog {
		r.config.ensureTopic(RocksHalfTopic, 1)
		r.config.ensureTopic(rocksOpTopic, 1)
	}
}

// writeConfig writes topics, groups, offsets and users into the new store in dir.
func (r *rocks) writeConfig(_ context.Context, dir string) error {
	dir = filepath.Join(dir, rocksConfigDir)
	if err := r.saveConfig(dir); err != nil {
		return err
	}
	return r.users.Save(r.fs, dir)
}

// says reports whether the source's broker.conf is known to give a setting this value.
func (r *rocks) says(name, value string) bool {
	have, _ := r.setting(name)
	return strings.EqualFold(strings.TrimSpace(have), value)
}

var errRocksForm = fmt.Errorf("the form of this key or its value is %w", base.ErrUnsupported)

// rocksFields takes big-endian fields from the front of a key or a value.
type rocksFields struct {
	rest []byte
	bad  bool
}

func (f *rocksFields) take(n int) (p []byte) {
	if n < 0 || n > len(f.rest) {
		f.bad = true
		return make([]byte, 8) // enough for any number
	}
	p, f.rest = f.rest[:n], f.rest[n:]
	return p
}

func (f *rocksFields) uint16() int  { return int(binary.BigEndian.Uint16(f.take(2))) }
func (f *rocksFields) int32() int32 { return int32(binary.BigEndian.Uint32(f.take(4))) }
func (f *rocksFields) int64() int64 { return int64(binary.BigEndian.Uint64(f.take(8))) }

// separator takes the byte 1, which stands between the parts of a key.
func (f *rocksFields) separator() {
	if f.take(1)[0] != 1 {
		f.bad = true
	}
}

// end fails unless exactly the fields that were taken are there.
func (f *rocksFields) end() error {
	if f.bad || len(f.rest) > 0 {
		return errRocksForm
	}
	return nil
}
