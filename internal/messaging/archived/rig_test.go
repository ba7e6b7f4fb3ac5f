package archived

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

const (
	logTime    = time.Minute
	forADay    = "+reserve.time=24"
	compaction = "+cleanup.policy=COMPACTION"
)

// A rig is a lone master whose log keeps messages for a minute, with a topic T of one queue.
type rig struct {
	*Store
	t       *testing.T
	disk    *memfs.FS // nil on the operating system's files
	memory  int64
	address string
	dir     string        // of the store
	fs      vfs.FS        // disk, unless a test wraps it
	bucket  objects.Store // nil: the archive is in the store's directory
	// lag is how late bucket lists, in the tests that choose that themselves.
	lag time.Duration
	// contents is what bucket has, if that lists late.
	contents objects.Store
	values   atomic.Pointer[settings.Values]
	ahead    atomic.Int64 // of its clock
	// hasReplicas makes it a member of a group whose slaves are all away.
	hasReplicas bool
	isSlave     bool
	layout      sitewire.Layout
	isConfirmed atomic.Bool
	epoch       int32
	slaveLags   atomic.Bool // so compaction leaves all of the log alone
	// With slavesBehind they never have the newest change, and with slavesSilent they ack none.
	slavesBehind, slavesSilent atomic.Bool
	stop                       func()
	log                        *slog.Logger
	// afterRemoval, unless nil, runs when a log file has gone and the queues still have its offsets.
	afterRemoval func()
}

var background = context.Background()

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (r *rig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// withRig runs f in virtual time, with an archive on a disk of its own.
func withRig(t *testing.T, attributes string, f func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		contents := objects.Dir(memfs.New(), "/archive")
		r := newRig(t, memfs.NewCrashable(1), objectstest.Wrap(contents))
		if lag := lagOfTest(t); lag != nil {
			r.bucket, r.contents = objectstest.Wrap(objectstest.Late(contents, lag)), contents
		}
		r.open()
		r.update("T", attributes)
		f(r)
	})
}

func newRig(t *testing.T, disk *memfs.FS, bucket objects.Store) *rig {
	r := &rig{t: t, disk: disk, dir: "/store", fs: disk, bucket: bucket, stop: func() {}, log: slog.New(slog.DiscardHandler)}
	r.values.Store(new(settings.Values))
	r.set("compactionScheduleInternal", "1000")
	r.set("archiveUndoTime", "1")
	t.Cleanup(func() { r.stop() })
	return r
}

func (r *rig) set(name, value string) { r.values.Store(must(r.values.Load().WithText(name, value))) }

func (r *rig) open() {
	var opened atomic.Pointer[Store]
	log := r.log
	now := func() int64 { return time.Now().Add(time.Duration(r.ahead.Load())).UnixMilli() }
	options := store.Options{
		FS: r.fs, Now: now, CommitLogFileSize: 16 << 10, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 400, Reserved: logTime, DeleteBatch: 100, CleanForcibly: true,
		CleanInterval: -1, Flush: store.FlushAsync, FlushInterval: time.Hour, FlushThoroughInterval: time.Hour, CheckpointInterval: time.Hour,
		KeepFrom:      func() message.PhysicalOffset { return lifetime.Oldest(opened.Load().Holds()) },
		KeepQueueEnds: func() bool { return true },
	}
	if r.disk == nil { // the machine's disk may be nearly full
		options.DiskMaxUsedPercent, options.DiskCleanForciblyPercent, options.DiskWarningPercent = 100, 100, 100
	}
	options.Events.Expired = func(ranges []store.Expiry) { opened.Load().LeftLog(ranges) }
	options.Events.Removed = func(store.Removal) {
		if r.afterRemoval != nil {
			r.afterRemoval()
		}
	}
	st := must(store.Open(background, r.dir, &options))
	change := func(ctx context.Context, f func() error) error {
		if err := f(); err != nil || !r.slavesSilent.Load() {
			return err
		}
		base.Sleep(ctx, 20*time.Second) // a long slaveTimeout
		return context.DeadlineExceeded
	}
	env := Env{
		Store: st, Topics: must(metadata.OpenTopics(r.fs, r.dir+"/config", metadata.Defaults{}, log)), Offsets: must(metadata.OpenOffsets(r.fs, r.dir+"/config", log)),
		Unconsumed: func(group, topic string, queueID int32) message.QueueOffset {
			offset, _ := r.env.Offsets.Query(group, topic, queueID)
			return message.QueueOffset(offset)
		},
		Address: r.address, Objects: r.bucket, IsShared: r.bucket != nil, Limits: archive.DefaultLimits, Memory: cmp.Or(r.memory, 16<<20), Settings: r.values.Load, Now: now, Log: log,
		HasReplicas: func() bool { return r.hasReplicas }, Slaves: func(context.Context) int { return 1 },
		Sites: func() replica.SiteState {
			return replica.SiteState{IsConfirmed: r.isConfirmed.Load(), Layout: r.layout, Epoch: r.epoch}
		},
		CheckShared: func() error {
			if r.hasReplicas && r.bucket == nil {
				return fmt.Errorf("set archiveLocation")
			}
			return nil
		},
		IsMaster: func() bool { return !r.isSlave }, MayWrite: func() bool { return !r.isSlave }, Administer: change, AdministerTopics: change,
		Replicated: func(context.Context) message.PhysicalOffset {
			if r.slaveLags.Load() {
				return 0
			}
			return math.MaxInt64
		},
		ChangesReplicated: func(context.Context) bool { return !r.slavesBehind.Load() && !r.slavesSilent.Load() },
		MarkChanges:       func() func(context.Context) bool { return func(context.Context) bool { return !r.slavesSilent.Load() } },
		LeftOut:           func(string, int32) base.Range[message.QueueOffset] { return base.Range[message.QueueOffset]{} },
		ConsumedRetries:   func(string, int32) message.QueueOffset { return 0 },
		KeptFrom:          func(string, int32) message.QueueOffset { return math.MaxInt64 }, Expired: func([]store.Expiry) {}, Readable: func(string, int32) {},
		Expiring: func([]store.Expiry) func([]store.Expiry) { return func([]store.Expiry) {} },
	}
	if r.bucket == nil {
		env.Objects = objects.Dir(r.fs, r.dir+"/archive")
	}
	if r.contents != nil {
		env.Objects = objects.Corrected(r.bucket)
	}
	s := New(env)
	opened.Store(s)
	r.Store = s
	r.check(s.Promoted())
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	r.stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		r.check(st.Close())
	})
	synctest.Wait()
}

func (r *rig) restart() {
	r.stop()
	r.open()
}

// copyOfDirectory returns a broker that is not started yet, on a snapshot of r's disk and on the same archive.
func (r *rig) copyOfDirectory() *rig {
	twin := newRig(r.t, r.disk.CrashClone(memfs.LoseUnsynced), r.bucket)
	twin.address, twin.contents = "copy of "+r.address, r.contents
	return twin
}

func (r *rig) pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func (r *rig) update(topic, attributes string) {
	r.change(topic, attributes)
	r.TopicsChanged()
	synctest.Wait()
}

func (r *rig) change(topic, attributes string) {
	must(r.env.Topics.Update(remoting.TopicConfig{
		TopicName: topic, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle, Attributes: must(metadata.ParseAttributes(attributes)),
	}))
	r.check(r.env.Topics.Commit())
}

func (r *rig) put(topic, key, body string) {
	m := message.Message{Topic: topic, Body: []byte(body)}
	m.Properties = message.NewProperties(message.PropKeys, key)
	must(r.Put(background, &m))
	r.check(r.Sync(background))
	time.Sleep(10 * time.Millisecond)
}

// send sends the numbers from one to before another, each with itself as the key.
func (r *rig) send(from, to int) {
	for _, n := range numbers(from, to) {
		r.put("T", n, n)
	}
}

func numbers(from, to int) (list []string) {
	for i := from; i < to; i++ {
		list = append(list, fmt.Sprint(i))
	}
	return list
}

func (r *rig) closeLogFile() {
	for range 2 {
		r.put("Other", "", strings.Repeat("x", 8<<10))
	}
}

// expireLog removes all of the log that may go.
func (r *rig) expireLog() {
	r.closeLogFile()
	r.pass(logTime + time.Second)
	must(r.Clean(background, store.CleanOptions{AnyHour: true}))
}

// archiveNumbers sends each ten of them into a segment of its own, and lets the log expire.
func (r *rig) archiveNumbers(from, to int) {
	r.t.Helper()
	for ; from < to; from += 10 {
		r.send(from, min(from+10, to))
		r.expireLog()
	}
	if firstInLog, end, _ := r.Store.Store.QueueRange("T", 0); firstInLog != end {
		r.t.Fatalf("the log keeps the offsets from %d to %d: %+v", firstInLog, end, r.Status())
	}
}

func (r *rig) cleanByForce() {
	r.closeLogFile()
	r.disk.SetUsage(&vfs.Usage{Total: 100, Used: 86, Free: 14})
	must(r.Clean(background, store.CleanOptions{AnyHour: true}))
	r.disk.SetUsage(nil)
}

// drain reads T from its beginning as a consumer does, up to the end or the first error.
func (r *rig) drain() (bodies []string, err error) {
	for next := message.QueueOffset(0); ; {
		if err := r.Await(background, "T", 0, next); err != nil {
			return bodies, err
		}
		got, err := r.Get("T", 0, next, store.GetOptions{})
		if err != nil || next >= got.MaxOffset {
			return bodies, err
		}
		for _, rec := range got.Records {
			bodies = append(bodies, string(must(message.Decode(rec.Bytes)).Body))
		}
		next = got.NextOffset
	}
}

func (r *rig) want(bodies ...[]string) {
	r.t.Helper()
	if got, err := r.drain(); err != nil || !slices.Equal(got, slices.Concat(bodies...)) {
		r.t.Fatalf("read %v and %v, want %v", got, err, slices.Concat(bodies...))
	}
}

// wantError checks that a consumer gets some messages and then an error.
func (r *rig) wantError(before []string, text string) {
	r.t.Helper()
	if got, err := r.drain(); err == nil || !strings.Contains(err.Error(), text) || !slices.Equal(got, before) {
		r.t.Fatalf("read %v and %v, want %v and an error with %q", got, err, before, text)
	}
}

func (r *rig) wantLogFrom(want message.QueueOffset) {
	r.t.Helper()
	if first, _, _ := r.Store.Store.QueueRange("T", 0); first != want {
		r.t.Fatalf("the log has T from %d on, want %d: %+v", first, want, r.Status())
	}
}

// purge does what the operation does.
func (r *rig) purge(p Purge) error {
	p.Topic, p.Before = "T", cmp.Or(p.Before, math.MaxInt64)
	_, err := r.PurgeArchive(background, p)
	if err == nil {
		_, err = r.Purge(background, store.Purge{Topic: "T", Before: p.Before})
	}
	return err
}

// deleteTopic does what the operation does.
func (r *rig) deleteTopic(erase bool) {
	topics := []string{"T"}
	r.CopyBeforeDeletion(background, topics)
	r.check(r.NoteDeletion(topics, erase))
	must(r.env.Topics.Delete("T"))
	r.env.Offsets.DeleteTopics(topics)
	r.check(errors.Join(r.RemoveTopics(background, topics, nil), r.env.Topics.Commit()))
}

// GiveUp asks again as the command does, while the master waits for late listings.
func (r *rig) GiveUp(ctx context.Context, name string, confirm, continues bool) (archivewire.Lacking, error) {
	l, err := r.Store.GiveUp(ctx, name, confirm, continues)
	for r.contents != nil && err == nil && !l.Complete && len(l.Ranges) == 0 {
		l, err = r.Store.GiveUp(ctx, name, confirm, true)
	}
	return l, err
}

func (r *rig) undo() archivewire.Restored { return must(r.Undo(background, Undoing{Topic: "T"})) }

func (r *rig) objects(part string) []string {
	return slices.DeleteFunc(objectstest.Walk(r.t, cmp.Or(r.contents, r.env.Objects), ""), func(name string) bool {
		return !strings.Contains(name, part) || strings.Contains(name, "/-index-")
	})
}

// takeAway removes objects while the broker is stopped, and starts it.
func (r *rig) takeAway(names []string) (putBack func()) {
	r.t.Helper()
	if len(names) == 0 {
		r.t.Fatal("there is no such object")
	}
	r.stop()
	place, taken := r.env.Objects, make(map[string][]byte)
	for _, name := range names {
		taken[name] = must(place.Read(background, name, 0, -1))
		r.check(place.Delete(background, name))
	}
	r.open()
	return func() {
		for name, data := range taken {
			r.check(place.Create(background, name, data))
		}
	}
}

// generationIDs returns the topic's generations, the newest first.
func (r *rig) generationIDs() []string { return strings.Split(r.topicOf("T").ids, ":") }

// fork gives T another generation, as an asynchronous failover does.
func (r *rig) fork() {
	before := len(r.generationIDs())
	r.stop()
	earlier := r.disk.CrashClone(memfs.LoseUnsynced)
	r.open()
	ledger := must(vfs.ReadFile(r.disk, path.Join("/store", statefile.Archive.Rel()), 1<<20))
	r.put("T", "lost", "lost")
	r.expireLog()
	r.stop()
	r.disk, r.fs = earlier, earlier
	r.check(vfs.WriteFileAtomic(earlier, path.Join("/store", statefile.Archive.Rel()), ledger))
	r.open()
	if r.pass(5 * time.Second); len(r.generationIDs()) != before+1 {
		r.t.Fatalf("the generations are %v: %+v", r.generationIDs(), r.Status())
	}
}

func offsets(ranges []archivewire.Part) string {
	var list []string
	for _, r := range ranges {
		list = append(list, fmt.Sprint(r.From, "-", r.To))
	}
	return strings.Join(list, " ")
}
