// Package partstest has a store with an archive and the tables of a master on a disk in memory, so that
// the parts of package ops can be tested without a broker. Nothing copies messages into the archive.
package partstest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/netip"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// Dir is the directory of the store.
const Dir = "/store"

// A Base is what the parts are built on. Its store is closed when the test ends.
type Base struct {
	T     *testing.T
	Disk  *memfs.FS
	FS    *faultfs.FS // over Disk
	Log   *slog.Logger
	Store *store.Store
	// Queues is Store with the archive.
	Queues  *archived.Store
	Topics  *metadata.Topics
	Groups  *metadata.Groups
	Offsets *metadata.Offsets
	Static  *statictopic.Table
	Clients *membership.Registry

	settings atomic.Pointer[settings.Values]
	skipped  atomic.Int64
	lastConn uint64
}

// New returns a Base on an empty disk. It has only the system topics.
func New(t *testing.T, change ...func(*store.Options)) *Base {
	return open(t, memfs.NewCrashable(1), change)
}

// AfterPowerLoss returns another Base on what a power loss would leave of the disk now.
func (b *Base) AfterPowerLoss() *Base { return open(b.T, b.Disk.CrashClone(memfs.LoseUnsynced), nil) }

func open(t *testing.T, disk *memfs.FS, change []func(*store.Options)) *Base {
	b := &Base{T: t, Disk: disk, FS: faultfs.New(disk), Log: slog.New(slog.DiscardHandler), Clients: membership.New(membership.Options{})}
	b.settings.Store(new(settings.Values))
	opts := store.Options{
		FS: b.FS, StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"), Logger: b.Log, Now: b.Now,
		CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 400, Reserved: settings.DefaultRetention,
	}
	for _, f := range change {
		f(&opts)
	}
	b.Store = Must(store.Open(t.Context(), Dir, &opts))
	t.Cleanup(func() {
		b.FS.Clear()
		b.Clients.Close()
		b.Want(b.Store.Close(), nil)
	})

	const config = Dir + "/config"
	defaults := metadata.Defaults{ClusterName: "c", BrokerName: "b", AutoCreateTopic: true, DefaultTopicQueueNums: 8}
	b.Topics = Must(metadata.OpenTopics(b.FS, config, defaults, b.Log))
	b.Groups = Must(metadata.OpenGroups(b.FS, config, b.Log))
	b.Offsets = Must(metadata.OpenOffsets(b.FS, config, b.Log))
	b.Static = Must(statictopic.Open(b.FS, config, b.Log))
	yes := func() bool { return true }
	b.Queues = archived.New(archived.Env{
		Store: b.Store, Topics: b.Topics, Offsets: b.Offsets, Objects: objects.Dir(b.FS, filepath.Join(Dir, archive.DefaultDir)),
		Limits: archive.DefaultLimits, Memory: 16 << 20, Settings: b.Settings, Now: b.Now, Log: b.Log,
		IsMaster: yes, MayWrite: yes, Administer: Administer, AdministerTopics: Administer,
		CheckShared: func() error { return nil },
		HasReplicas: func() bool { return false },
		Unconsumed:  b.Unconsumed,
	})
	return b
}

// Unconsumed is that of lifetime.Keeper at a broker whose groups all pull.
func (b *Base) Unconsumed(group, topic string, queueID int32) message.QueueOffset {
	offset, _ := b.Offsets.Query(group, topic, queueID)
	return message.QueueOffset(offset)
}

// Now is the clock of a Base, in ms since 1970.
func (b *Base) Now() int64 { return time.Now().Add(time.Duration(b.skipped.Load())).UnixMilli() }

// Skip sets that clock ahead, so that hours pass without their ticks.
func (b *Base) Skip(d time.Duration) { b.skipped.Add(int64(d)) }

// Administer makes a change as a master without slaves does.
func Administer(_ context.Context, change func() error) error { return change() }

// Must panics after an error.
func Must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// ErrOf returns the error of two results.
func ErrOf(_ any, err error) error { return err }

// Want ends the test unless err is of a kind, which may be nil.
func (b *Base) Want(err, kind error) {
	b.T.Helper()
	if !errors.Is(err, kind) {
		b.T.Fatalf("error %v, want %v", err, kind)
	}
}

// Settings returns the current settings.
func (b *Base) Settings() *settings.Values { return b.settings.Load() }

// Set changes a setting, which has RocketMQ's name.
func (b *Base) Set(name, value string) { b.settings.Store(Must(b.Settings().WithText(name, value))) }

// Topic returns the configuration of an ordinary topic.
func Topic(name string, queues int32) remoting.TopicConfig {
	return remoting.TopicConfig{
		TopicName: name, ReadQueueNums: queues, WriteQueueNums: queues,
		Perm: remoting.PermRead | remoting.PermWrite, TopicFilterType: remoting.FilterTypeSingle,
	}
}

// AddTopic enters a topic into the table, and saves that.
func (b *Base) AddTopic(name string, queues int32) {
	b.T.Helper()
	Must(b.Topics.Update(Topic(name, queues)))
	b.Want(b.Topics.Commit(), nil)
}

// Put stores a message, and waits until it can be read. props are names and values in turn.
func (b *Base) Put(topic string, queueID int32, body string, props ...string) store.PutResult {
	b.T.Helper()
	m := message.Message{Topic: topic, QueueID: queueID, Body: []byte(body), Properties: message.NewProperties(props...)}
	stored := Must(b.Store.Put(b.T.Context(), &m))
	b.Want(b.Store.WaitDispatched(b.T.Context()), nil)
	return stored
}

// Bodies returns the bodies of all messages in queue 0 of a topic.
func (b *Base) Bodies(topic string) (bodies []string) {
	first, end, _ := b.Store.QueueRange(topic, 0) // a missing queue is empty
	for offset := first; offset < end; offset++ {
		m := Must(b.Store.MessageAt(Must(b.Store.PhysicalOffsetOf(topic, 0, offset))))
		bodies = append(bodies, string(m.Body))
	}
	return bodies
}

// Join connects a push consumer of a topic.
func (b *Base) Join(group, topic string, model remoting.MessageModel) {
	b.JoinAs(group, topic, model, remoting.ConsumePassively)
}

// JoinAs connects a push or pull consumer of a topic.
func (b *Base) JoinAs(group, topic string, model remoting.MessageModel, kind remoting.ConsumeType) {
	b.lastConn++
	consumer := remoting.ConsumerData{
		GroupName: group, Type: kind, Model: model, From: remoting.FromLastOffset,
		Subscriptions: []remoting.Subscription{{Topic: topic, SubString: "*", SubVersion: 1, ExpressionType: remoting.ExpressionTag}},
	}
	beat := &remoting.Heartbeat{ClientID: fmt.Sprint("client-", b.lastConn), Consumers: []remoting.ConsumerData{consumer}}
	Must(b.Clients.Heartbeat(&conn{b.lastConn}, remoting.LanguageGo, 0, beat))
}

// A conn is the connection of a consumer.
type conn struct{ id uint64 }

func (c *conn) ID() uint64               { return c.id }
func (*conn) RemoteAddr() netip.AddrPort { return netip.AddrPort{} }
func (*conn) Context() context.Context   { return context.Background() }
func (*conn) Close() error               { return nil }

// Finder returns the look-ups of a master that has all of its log and hides nothing.
func (b *Base) Finder(change ...func(*lookup.Env)) *lookup.Finder {
	env := lookup.Env{
		Store: b.Store, Replication: b.Store.Replication(), Queues: b.Queues, Topics: b.Topics, Now: b.Now, Log: b.Log,
		CheckMaster:  func() error { return nil },
		ConfirmedEnd: func(string, int32) (message.QueueOffset, error) { return math.MaxInt64, nil },
		CheckSearch:  func(string, int64) error { return nil },
		IsMissing:    func(message.PhysicalOffset) bool { return false },
	}
	for _, f := range change {
		f(&env)
	}
	return lookup.New(env)
}

// Undo returns the records of purges and deletions at a master whose groups all pull.
func (b *Base) Undo() *undo.Keeper {
	return undo.New(undo.Env{
		File: statefile.Undo.In(b.FS, Dir), Store: b.Store, Replication: b.Store.Replication(), Archive: b.Queues,
		Reserved: func() time.Duration { return b.Store.Tuning().Reserved },
		Topics:   b.Topics, Groups: b.Groups, Offsets: b.Offsets, Now: b.Now, Log: b.Log, Administer: Administer,
		IsStatic:   func(topic string) bool { return b.Static.Get(topic) != nil },
		Unconsumed: b.Unconsumed,
		RaiseOffset: func(group, topic string, queueID int32, offset int64) error {
			now, _ := b.Offsets.Query(group, topic, queueID)
			b.Offsets.Commit(group, topic, queueID, max(now, offset))
			return nil
		},
		Change: func(change func() error) error { return change() },
	})
}
