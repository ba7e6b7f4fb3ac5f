package lifetime

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

const (
	fileSize = 1 << 14
	reserved = 10 * time.Hour
)

// A rig is a Keeper on a store in memory. A test plays the other parts by setting the fields.
type rig struct {
	*Keeper
	t     *testing.T
	ahead atomic.Int64 // of the clock, in ms

	slave, catchingUp, recovering, changeUnsafe bool
	replicated                                  message.PhysicalOffset
	inFlight                                    map[string]message.QueueOffset // by group
	archived                                    string                         // the topic that is copied
	unshared                                    error
	popped, others                              []Hold
	beforeChange                                func()
	broadcasting, static                        string          // a group, and a topic
	subscribed                                  map[reader]bool // by present members
	due                                         []message.PhysicalOffset
	restoredAt                                  int64

	fs  *memfs.FS
	log bytes.Buffer
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, replicated: Nothing, beforeChange: func() {}}
		r.fs = memfs.New()
		fs, log := r.fs, slog.New(slog.NewTextHandler(&r.log, nil))
		now := func() int64 { return time.Now().UnixMilli() + r.ahead.Load() }
		s := must(store.Open(t.Context(), "/s", &store.Options{
			FS: fs, Now: now, CommitLogFileSize: fileSize, ConsumeQueueFileSize: 2000, NoIndex: true, LightQueues: true, Timers: true, TimerLogFileSize: 4096,
			Reserved: reserved, CleanInterval: -1,
			Limits: func() store.Limits { return r.PrepareDeletion() },
			IsReplicated: func(end message.PhysicalOffset) bool {
				return r.MayDelete(t.Context(), Grounds{ReplacedTo: end}) == nil
			},
		}))
		defer s.Close()
		r.Keeper = New(Env{
			Purge: s.Purge,
			Store: s, Now: now, Log: log,
			Topics:            must(metadata.OpenTopics(fs, "/s/config", metadata.Defaults{ClusterName: "c", BrokerName: "b"}, log)),
			Groups:            must(metadata.OpenGroups(fs, "/s/config", log)),
			Offsets:           must(metadata.OpenOffsets(fs, "/s/config", log)),
			Sources:           []Source{func() []Hold { return r.others }},
			OnArchive:         func() []Hold { return nil },
			InFlight:          func() []Hold { return r.popped },
			RestoredAt:        func() (int64, error) { return r.restoredAt, nil },
			IsMaster:          func() bool { return !r.slave },
			IsCaughtUp:        func() bool { return !r.catchingUp },
			KnowsInFlight:     func() bool { return !r.recovering },
			Replicated:        func(context.Context) message.PhysicalOffset { return r.replicated },
			ChangesReplicated: func(context.Context) bool { return !r.changeUnsafe },
			Administer:        func(_ context.Context, change func() error) error { r.beforeChange(); return change() },
			FirstInFlight: func(group, _ string, _ int32) (message.QueueOffset, bool) {
				first, ok := r.inFlight[group]
				return first, ok
			},
			UsesArchive:  func() bool { return r.archived != "" },
			CheckShared:  func() error { return r.unshared },
			UncopiedFrom: func(string, int32) message.PhysicalOffset { return Unknown },
			HasArchive:   func(topic string) bool { return topic == r.archived },
			Expired:      func([]store.Expiry) {},
			IsCopied:     func(topic *remoting.TopicConfig) bool { return topic.TopicName == r.archived },
			CountedAs:    metadata.ParentOf,
			BrokerName:   "b",
			Due:          func(from, to message.PhysicalOffset) { r.due = []message.PhysicalOffset{from, to} },
			Broadcasts:   func(group string) bool { return group == r.broadcasting },
			IsStatic:     func(topic string) bool { return topic == r.static },
			Subscribes:   func(group, topic string) bool { return r.subscribed[reader{group, topic}] },
			Subscribers: func() map[string][]string {
				groups := make(map[string][]string)
				for s := range r.subscribed {
					groups[s.topic] = append(groups[s.topic], s.group)
				}
				return groups
			},
			LiteSubscribers: func(queue string) (groups []string) {
				for s := range r.subscribed {
					if s.topic == queue {
						groups = append(groups, s.group)
					}
				}
				return groups
			},
			FirstOffset: func(topic string, queueID int32) message.QueueOffset {
				if topic == r.archived {
					return 0
				}
				first, _, _ := s.QueueRange(topic, queueID)
				return first
			},
		})
		r.env.Offsets.CountAbsences(true)
		test(r)
	})
}

func (r *rig) topic(name, changes string) {
	must(r.env.Topics.Update(remoting.TopicConfig{
		TopicName: name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle,
		Attributes: must(metadata.ParseAttributes(changes)),
	}))
}

func (r *rig) group(name, changes string) {
	g := remoting.NewGroupConfig(name)
	g.Attributes = must(metadata.ParseAttributes(changes))
	must(r.env.Groups.Update(g))
}

// put stores a message of a size, and returns its position.
func (r *rig) put(topic string, size int, props ...string) message.PhysicalOffset {
	m := &message.Message{Topic: topic, Body: []byte(strings.Repeat("x", size)), Properties: message.NewProperties(props...)}
	res := must(r.env.Store.Put(r.t.Context(), m))
	synctest.Wait()
	return res.PhysicalOffset
}

// fill stores n messages, each of which needs a log file of its own.
func (r *rig) fill(topic string, n int) {
	for range n {
		r.put(topic, fileSize*3/4)
	}
}

// jump sets the clock forward, and lets the store notice that.
func (r *rig) jump(d time.Duration) {
	r.ahead.Add(d.Milliseconds())
	time.Sleep(2 * time.Second)
	synctest.Wait()
}

func (r *rig) clean() {
	must(r.env.Store.Clean(r.t.Context(), store.CleanOptions{AnyHour: true}))
	r.jump(0)
}

func (r *rig) wantFirst(topic string, want message.QueueOffset) {
	r.t.Helper()
	if first, _, err := r.env.Store.QueueRange(topic, 0); first != want || err != nil {
		r.t.Errorf("%s begins at %d, want %d: %v", topic, first, want, err)
	}
}

func TestMayDelete(t *testing.T) {
	const hour = 3600_000
	for _, c := range []struct {
		name  string
		state func(*rig)
		r     Grounds // DueAt counts from the present
		want  error
	}{
		{"all is well", func(*rig) {}, Grounds{Shared: true, ReplacedTo: 50, ByChange: true, DueAt: -1}, nil},
		{"shared, at a slave", func(r *rig) { r.slave = true }, Grounds{Shared: true}, ErrNotMaster},
		{"shared, before the logs are compared", func(r *rig) { r.catchingUp = true }, Grounds{Shared: true}, ErrCatchingUp},
		{"shared, before the pops are known", func(r *rig) { r.recovering = true }, Grounds{Shared: true}, ErrRecovering},
		{"replaced by what the slaves have", func(r *rig) { r.replicated = 50 }, Grounds{ReplacedTo: 50}, nil},
		{"replaced by what a slave lacks", func(r *rig) { r.replicated = 49 }, Grounds{ReplacedTo: 50}, ErrNotReplicated},
		{"replaced, at a slave", func(r *rig) { r.slave, r.recovering, r.replicated = true, true, 0 }, Grounds{ReplacedTo: 50}, nil},
		{"replaced beyond what a slave knows", func(r *rig) { r.slave = true }, Grounds{ReplacedTo: 5000}, ErrNotReplicated},
		{"replaced, at a slave without its master", func(r *rig) { r.slave, r.catchingUp = true, true }, Grounds{ReplacedTo: 50}, ErrNotReplicated},
		{"by a change that a slave lacks", func(r *rig) { r.changeUnsafe = true }, Grounds{ByChange: true}, ErrNotReplicated},
		{"by a change, at a former master", func(r *rig) { r.slave = true }, Grounds{ByChange: true}, nil},
		{"not old enough", func(*rig) {}, Grounds{DueAt: 1}, ErrNotDue},
		{"old only by a jump of the clock", func(r *rig) { r.trustedNow(); r.jump(48 * time.Hour) }, Grounds{DueAt: hour}, ErrNotDue},
	} {
		withRig(t, func(r *rig) {
			r.put("T", 100)
			if c.r.DueAt != 0 {
				c.r.DueAt += r.env.Now()
			}
			c.state(r)
			if err := r.MayDelete(t.Context(), c.r); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", c.name, err, c.want)
			}
		})
	}
}
