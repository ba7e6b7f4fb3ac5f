package metadata

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"sync"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// maxVersionBytes keeps the table of versions far below the size of a frame, in which slaves get it.
	maxVersionBytes = 4 << 20
	// MaxGroupVersionBytes bounds the sum of Version.Size in one group, so that it leaves room for the others.
	MaxGroupVersionBytes = maxVersionBytes / 8
	// ManyVersions is more than deployments give a group in one topic.
	ManyVersions = 256
)

// A Version is one of the subscriptions that a group has, or lately had; see package subscriptions.
type Version struct {
	Topic       string   `json:"topic"`
	Type        string   `json:"expressionType"`
	Expression  string   `json:"expression"`
	Tags        []string `json:"tags,omitempty"`
	Codes       []int32  `json:"codes,omitempty"`
	ClassFilter bool     `json:"classFilterMode,omitempty"`
	// Left is when its last member left it, in ms since 1970. It is 0 for as long as the version
	// counts, so that members can come and go without a change of the table.
	Left int64 `json:"left,omitempty"`
	// LogEnd is where the commit log ended when it stopped counting. It means nothing to a broker of another name.
	LogEnd int64 `json:"logEnd,omitempty"`
	// OfWorker says that an HTTP worker has, or has had, the subscription.
	OfWorker bool `json:"ofWorker,omitempty"`
}

// VersionOf returns a subscription as a version that counts.
func VersionOf(s remoting.Subscription) Version {
	return Version{
		Topic: s.Topic, Type: s.ExpressionType, Expression: s.SubString, ClassFilter: s.ClassFilterMode,
		Tags: append([]string(nil), s.Tags...), Codes: append([]int32(nil), s.Codes...),
	}
}

// Size is about the number of bytes that a version has in the file.
func (v Version) Size() int { return 120 + len(v.Topic) + 2*len(v.Expression) + 12*len(v.Codes) }

// Subscription is the reverse of VersionOf.
func (v Version) Subscription() remoting.Subscription {
	return remoting.Subscription{Topic: v.Topic, ExpressionType: v.Type, SubString: v.Expression, Tags: v.Tags, Codes: v.Codes, ClassFilterMode: v.ClassFilter}
}

// A VersionTable has the versions of each group. Neither it nor its lists are changed.
type VersionTable map[string][]Version

// Versions is the content of subscriptionVersions.json, which RocketMQ does not have.
type Versions struct {
	file file

	mu    sync.Mutex
	table VersionTable
}

type versionsContent struct {
	Groups VersionTable `json:"groups"`
}

// OpenVersions reads subscriptionVersions.json in dir. Corruption is only logged, and the next change
// sets the file aside: members report their subscriptions again.
func OpenVersions(fsys vfs.FS, dir string, logger *slog.Logger) *Versions {
	v := &Versions{table: VersionTable{}}
	v.file.init(fsys, dir, statefile.Subscriptions, logger)
	_ = load(&v.file, func(c versionsContent) { maps.Copy(v.table, c.Groups) }) // it logs the corruption
	return v
}

// Table returns the versions of all groups, and is never nil.
func (v *Versions) Table() VersionTable {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.table
}

// Set replaces the versions of one group. It fails with ErrFull, and changes nothing then.
func (v *Versions) Set(group string, versions []Version) error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if reflect.DeepEqual(v.table[group], versions) {
		return nil
	}
	table := maps.Clone(v.table)
	if table[group] = versions; len(versions) == 0 {
		delete(table, group)
	} else if len(encodeVersions(table)) > maxVersionBytes {
		return fmt.Errorf("%s: the subscriptions of group %s: %w", v.file.Path, group, ErrFull)
	}
	v.table = table
	v.file.changes.Add(1)
	return nil
}

// Replace takes over the table of another replica.
func (v *Versions) Replace(theirs VersionTable) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if !reflect.DeepEqual(v.table, theirs) {
		v.table = theirs
		v.file.changes.Add(1)
	}
}

// Changes counts the changes of the table since it was opened.
func (v *Versions) Changes() uint64 { return v.file.changes.Load() }

// Save writes the file if there were changes since the last Save.
func (v *Versions) Save() error {
	return v.file.save(func() []byte { return encodeVersions(v.Table()) })
}

func encodeVersions(table VersionTable) []byte {
	data, _ := json.Marshal(versionsContent{table}) // it has only numbers and text
	return data
}
