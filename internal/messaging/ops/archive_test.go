package ops

import (
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/traffic"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// An archiveRig is a master whose log keeps messages for a minute. Its archive is on a disk of its own.
type archiveRig struct {
	*rig
	bucket *objectstest.Faulty
	log    *startWarnings
	ahead  atomic.Int64 // of its clock
}

const logTime = time.Minute

// withArchive runs f with a topic T of one queue that has these attributes.
func withArchive(t *testing.T, attributes string, f func(r *archiveRig), change ...func(*options)) {
	synctest.Test(t, func(t *testing.T) {
		r := startArchiveRig(t, objectstest.Wrap(objects.Dir(memfs.New(), "/archive")), change...)
		r.createTopic("T", 1, changing(attributes))
		f(r)
	})
}

func startArchiveRig(t *testing.T, bucket *objectstest.Faulty, change ...func(*options)) *archiveRig {
	r := &archiveRig{bucket: bucket, log: new(startWarnings)}
	r.rig = startRig(t, append([]func(*options){crashable, forDays, retentionAsks(&r.rig), func(o *options) {
		o.archive, o.Reserved, o.CleanInterval, o.Logger = bucket, logTime, -1, slog.New(slog.NewTextHandler(r.log, nil))
		o.DeleteBatch, o.Now = 100, func() int64 { return time.Now().Add(time.Duration(r.ahead.Load())).UnixMilli() }
	}}, change...)...)
	return r
}

// crash first lets the broker become idle. Its disk is copied before it stops, so it could otherwise write to the
// archive after the power loss, and the next start would take that for the work of a copy.
func (r *archiveRig) crash(policy memfs.Policy) {
	r.t.Helper()
	synctest.Wait()
	r.rig.crash(policy)
}

// sendNumbers sends messages whose bodies and keys are the numbers from one to before another, 10 ms apart.
func (r *archiveRig) sendNumbers(from, to int) {
	for i := from; i < to; i++ {
		r.send(fmt.Sprint(i), message.PropKeys, fmt.Sprint("k", i, " all"), message.PropTags, fmt.Sprint("t", i%10), "padding", strings.Repeat("x", 2000))
		time.Sleep(10 * time.Millisecond)
	}
}

func numbers(from, to int) (list []string) {
	for i := from; i < to; i++ {
		list = append(list, fmt.Sprint(i))
	}
	return list
}

// closeLogFile makes the log continue in another file.
func (r *archiveRig) closeLogFile() {
	size := r.env.Store.Replication().FileSize()
	for range 2 {
		r.sendTo("Other", 0, strings.Repeat("x", int(size/2)))
	}
	r.want(r.env.Store.Sync(r.t.Context()), nil)
}

// expireLog removes all of the log that may go.
func (r *archiveRig) expireLog() {
	r.closeLogFile()
	r.pass(logTime + time.Second)
	r.clean()
}

func (r *archiveRig) wantLogFrom(topic string, want message.QueueOffset) {
	r.t.Helper()
	if first, _, _ := r.env.Store.QueueRange(topic, 0); first != want {
		r.t.Fatalf("the log has %s from %d on, want %d", topic, first, want)
	}
}

// drain pulls T as a consumer does. It fails if the broker moves the offset.
func (r *archiveRig) drain(from message.QueueOffset, change ...func(*PullRequest)) (list []string) {
	r.t.Helper()
	for {
		req := pullAt("T", 0, from)
		for _, f := range change {
			f(&req)
		}
		res := r.pull(req)
		switch res.Status {
		case PullNothingNew:
			return list
		case PullOffsetMoved:
			r.t.Fatalf("the offset %d was moved to %d", from, res.Next)
		}
		list, from = append(list, bodiesOf(res.Records)...), res.Next
	}
}

func (r *archiveRig) wantDrained(from message.QueueOffset, want []string) {
	r.t.Helper()
	if got := r.drain(from); !slices.Equal(got, want) {
		r.t.Fatalf("pulled %v, want %v", got, want)
	}
}

func (r *archiveRig) found(key string, opts store.QueryOptions) string {
	r.t.Helper()
	return strings.Join(bodiesOf(must(r.Query(r.t.Context(), "T", key, opts))), " ")
}

// beginPull only looks at a queue: its group does not become a reader whose losses count.
func (r *archiveRig) beginPull(req PullRequest) (await func() (PullResult, error)) {
	if !req.Commit && !r.HasOffset(req.Group, req.Topic, req.QueueID) {
		defer r.env.Offsets.Forget(req.Group, req.Topic, req.QueueID)
	}
	return r.rig.beginPull(req)
}

func (r *archiveRig) pull(req PullRequest) PullResult {
	r.t.Helper()
	res, err := r.beginPull(req)()
	r.want(err, nil)
	return res
}

// addIdleGroup makes a group that has an offset in T, and reads nothing.
func (r *archiveRig) addIdleGroup() {
	r.groupWith("Idle", "")
	r.commit("Idle", "T", 0, 0)
}

func (r *archiveRig) archiveID() string { return must(r.Topic("T")).Attributes[metadata.AttrArchiveID] }

// objects returns those of the topics, without the claims.
func (r *archiveRig) objects() []string {
	return slices.DeleteFunc(objectstest.Walk(r.t, r.bucket, ""), func(name string) bool { return strings.Contains(name, "/=owner/") })
}

var erasesAtOnce = with("archiveUndoTime", "0")

func TestArchivedTopicIsReadAfterItsLogHasGone(t *testing.T) {
	withArchive(t, "+reserve.time=9223372036854775807", func(r *archiveRig) {
		r.addIdleGroup()
		start := r.env.Now()
		r.sendNumbers(0, 100)
		r.expireLog()
		r.sendNumbers(100, 110)
		r.restart()
		r.wantLogFrom("T", 100)
		r.wantDrained(0, numbers(0, 110))
		r.wantFirst("T", 0)
		if got := r.drain(0, func(req *PullRequest) { req.ExpressionType, req.Expression = "TAG", "t3" }); len(got) != 11 {
			t.Errorf("the filter has passed %v", got)
		}
		for bound, want := range map[store.Bound]message.QueueOffset{store.Lower: 43, store.Upper: 42} {
			if got := must(r.OffsetByTime("T", 0, start+425, bound)); got != want {
				t.Errorf("bound %d is %d, want %d", bound, got, want)
			}
		}
		if got := must(r.EarliestTime(r.t.Context(), "T", 0)); got != start {
			t.Errorf("the earliest time is %d, want %d", got, start)
		}
		for want, got := range map[string]string{
			"17":                                r.found("k17", store.QueryOptions{Max: 32}),
			strings.Join(numbers(98, 110), " "): r.found("all", store.QueryOptions{Max: 12}),
			"20 21 22":                          r.found("all", store.QueryOptions{Max: 32, From: start + 200, To: start + 220}),
		} {
			if got != want {
				t.Errorf("the query has found %q, want %q", got, want)
			}
		}
		if _, err := r.ConsumerOffset("New", "T", 0, true); err == nil {
			t.Error("a new group that asks for the end is given the whole archive")
		}
		if lost := r.UnreadExpired(); len(lost) > 0 {
			t.Errorf("archived messages count as lost: %v", lost)
		}

		fifth := records(r.pull(pullAt("T", 0, 5)).Records)[0]
		r.restart() // the record is no longer in memory
		r.want(r.SendBack(r.t.Context(), SendBackRequest{Group: "G", At: fifth.PhysicalOffset, DelayLevel: -1, MaxRetries: -1}), nil)
		r.wantBodies("%DLQ%G", "5")
		if got := bodiesOf(must(r.RecordAt(r.t.Context(), fifth.PhysicalOffset))); got[0] != "5" {
			t.Errorf("by its id, it is %v", got)
		}
		_, err := r.RecordAt(r.t.Context(), fifth.PhysicalOffset+1)
		r.want(err, ErrNoMessage)
	})
}

func TestArchivedMessagesArePoppedAndRedelivered(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 5)
		r.expireLog()
		r.restart()
		r.want(r.Ack(r.t.Context(), "P", "T", r.popOne("P", "0")), nil)
		must(r.ChangeInvisible(r.t.Context(), "P", "T", r.popOne("P", "1"), 30*time.Second))
		dead := r.popOne("P", "2")
		r.want(r.env.Store.Sync(r.t.Context()), nil)
		r.crash(memfs.LoseUnsynced)
		r.want(r.DeadLetter(r.t.Context(), popwire.Failure{}, "P", "T", dead), nil)
		r.wantBodies("%DLQ%P", "2")
		r.popOne("P", "3")
		r.popOne("P", "4")
		r.popOne("P", "1")
		r.log.want(t, 0, "level=ERROR")
	}, func(o *options) { o.Timers = true })
}

func TestLogWaitsForTheArchiveUntilTheDiskIsFull(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.addIdleGroup()
		r.sendNumbers(0, 10)
		r.expireLog()
		away := r.bucket.Inject(objectstest.Rule{})
		r.sendNumbers(10, 20)
		r.expireLog()
		r.wantLogFrom("T", 10)
		r.wantDrained(10, numbers(10, 20))
		if _, err := r.beginPull(pullAt("T", 0, 0))(); err == nil {
			t.Error("a pull of the absent archive has succeeded")
		}
		if s := r.Archive().Status(); s.Errors == 0 || s.Dropped != 0 || s.Topics[0].Archived != 10 || s.Topics[0].Pending != 10 {
			t.Errorf("status %+v", s)
		}
		r.forceCleaning()
		r.clean()
		r.wantLogFrom("T", 20)
		if s, lost := r.Archive().Status(), r.UnreadExpired(); s.Dropped != 10 || !slices.Equal(lost, []traffic.UnreadCount{{Group: "Idle", Topic: "T", Messages: 10}}) {
			t.Errorf("status %+v, unread %v", s, lost)
		}
		r.opts.FS.(*memfs.FS).SetUsage(nil)
		away.Remove()
		r.sendNumbers(20, 30)
		r.expireLog()
		r.wantDrained(0, append(numbers(0, 10), numbers(20, 30)...))
	})
}

func TestSlowArchiveDelaysOnlyItsReaders(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 10)
		r.expireLog()
		slow := r.bucket.Inject(objectstest.Rule{Fault: objectstest.Hang})
		began := time.Now()
		r.restart()
		var waiting []func() (PullResult, error)
		for range 2 * MaxPulls {
			waiting = append(waiting, r.beginPull(pullAt("T", 0, 0)))
		}
		for range 2 * lookup.MaxQueries {
			go r.Query(r.t.Context(), "T", "k1", store.QueryOptions{})
		}
		synctest.Wait()
		r.sendTo("Other", 1, "other", message.PropKeys, "k")
		r.send("new")
		r.wantDrained(10, []string{"new"})
		r.wantFirst("T", 0)
		if got := must(r.Query(r.t.Context(), "Other", "k", store.QueryOptions{})); len(got) == 0 || time.Since(began) > time.Second {
			t.Errorf("after %v, the query has %d bytes", time.Since(began), len(got))
		}
		slow.Remove()
		for _, await := range waiting {
			if res := must(await()); res.Status != PullFound || res.Next != 10 {
				r.t.Fatalf("the pull ends with %+v", res)
			}
		}
	})
}

func TestArchiveOutlastsACrashAtEveryRequest(t *testing.T) {
	for step, hit := 2, true; hit; step += tier.Stride(9, 9) {
		withArchive(t, "+reserve.time=-1", func(r *archiveRig) {
			r.sendNumbers(0, 10)
			fault := r.bucket.Inject(objectstest.Rule{Nth: step / 2, Fault: objectstest.Fault(step % 2)})
			r.createTopic("T", 1, changing("+reserve.time=24"))
			r.expireLog()
			r.sendNumbers(10, 20)
			r.expireLog()
			_, purgeErr := r.Purge(r.t.Context(), archived.Purge{Topic: "T", Before: r.env.Now() - int64(3*logTime/2/time.Millisecond)})
			r.pass(3 * time.Second)
			r.crash(memfs.LoseUnsynced)
			hit = fault.Hits() > 0
			fault.Remove()
			r.sendNumbers(20, 25)
			r.expireLog()
			r.wantLogFrom("T", 25)
			first, _ := r.QueueRange("T", 0)
			if first != 10 && (first != 0 || purgeErr == nil) {
				r.t.Fatalf("step %d: after a purge that ended with %v, T begins at %d", step, purgeErr, first)
			}
			r.wantDrained(first, numbers(int(first), 25))
		})
	}
}

func TestArchivedMessagesEnd(t *testing.T) {
	withArchive(t, "+reserve.time=1", func(r *archiveRig) {
		r.groupWith("Keeps", "+keep.unread=true")
		r.commit("Keeps", "T", 0, 15)
		r.addIdleGroup()
		start := r.env.Now()
		r.sendNumbers(0, 20)
		r.expireLog()
		r.wantLogFrom("T", 20) // the archive keeps them for the group

		for _, dryRun := range []bool{true, false} {
			if n := must(r.Purge(r.t.Context(), archived.Purge{Topic: "T", Before: start + 45, DryRun: dryRun})); n != 5 {
				t.Errorf("the purge counts %d messages", n)
			}
		}
		r.crash(memfs.LoseUnsynced)
		if res := r.pull(pullAt("T", 0, 0)); res.Next != 5 || len(res.Records) > 0 || r.found("k4", store.QueryOptions{}) != "" {
			t.Errorf("after the purge, a pull gets %+v", res)
		}
		r.groupWith("Keeps", "+keep.unread=true")
		r.commit("Keeps", "T", 0, 15)
		r.addIdleGroup()
		r.pass(55 * time.Minute)
		r.wantDrained(5, numbers(5, 20))
		r.pass(70 * time.Minute)
		r.wantFirst("T", 15)
		if lost, ofIdle := r.UnreadExpired(), r.UnreadExpiredOfIdle(); len(lost) > 0 || ofIdle != 10 {
			t.Errorf("unread %v, and %d of idle groups", lost, ofIdle)
		}

		r.commit("Keeps", "T", 0, 20)
		r.ahead.Store(int64(1000 * time.Hour))
		r.pass(time.Minute)
		r.wantFirst("T", 15)
		r.log.want(t, 1, "the clock has jumped")
		r.ahead.Store(0)

		r.set("archiveUndoTime", "0")
		r.send("in the log")
		r.purge("T", 6)
		r.send("new")
		r.expireLog()
		r.wantDrained(21, []string{"new"})
		if names := r.objects(); len(names) != 5 {
			t.Errorf("the archive has %q, want its description, a begin note, a mark, an end note and a segment", names)
		}
	})
}

func TestTopicOfTheSameNameHasAnotherArchive(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 10)
		r.expireLog()
		old := r.archiveID()
		away := r.bucket.Inject(objectstest.Rule{Ops: objectstest.Delete})
		r.want(r.DeleteTopic(r.t.Context(), "T"), nil)
		r.createTopic("T", 1, changing("+reserve.time=24,+archive.id="+old)) // as a tool repeats it
		r.sendNumbers(100, 105)
		r.expireLog()
		r.wantDrained(0, numbers(100, 105))
		r.want(r.DeleteTopic(r.t.Context(), "T"), nil)
		r.crash(memfs.LoseUnsynced)
		away.Remove()
		r.pass(time.Minute)
		if names := r.objects(); len(names) > 0 {
			t.Errorf("the archive still has %q", names)
		}
	}, erasesAtOnce)
}

// clone starts a second broker on a copy of the directory, and on the same archive.
func (r *archiveRig) clone(change func(fs vfs.FS)) *archiveRig {
	r.want(r.env.Store.Sync(r.t.Context()), nil)
	fs := r.opts.FS.(*memfs.FS).CrashClone(memfs.LoseUnsynced)
	change(fs)
	return startArchiveRig(r.t, r.bucket, func(o *options) { o.FS = fs })
}

// snapshot is clone for a broker that is stopped, and has not reached the archive.
func (r *archiveRig) snapshot() *archiveRig {
	defer r.bucket.Inject(objectstest.Rule{}).Remove()
	b := r.clone(func(vfs.FS) {})
	b.stop()
	return b
}

func TestTwoBrokersOnOneArchiveKeepTheirOwnMessages(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(a *archiveRig) {
		a.sendNumbers(0, 10)
		a.expireLog()
		b := a.clone(func(vfs.FS) {})
		a.sendNumbers(10, 20)
		b.sendNumbers(110, 130)
		a.expireLog()
		b.expireLog()
		b.restart()
		b.wantLogFrom("T", 10)
		must(b.OwnArchive(b.t.Context()))
		b.expireLog()
		b.wantLogFrom("T", 30)
		a.wantDrained(0, numbers(0, 20))
		b.wantDrained(0, append(numbers(0, 10), numbers(110, 130)...))
	})
}

func TestRestoredBrokerOnlyReadsTheOriginalArchive(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(original *archiveRig) {
		original.sendNumbers(0, 10)
		original.expireLog()
		before := original.objects()
		r := original.restored()
		r.set("archiveUndoTime", "0")
		r.sendNumbers(10, 15)
		r.expireLog()
		r.restart()
		r.wantDrained(0, numbers(0, 15))
		if ids := strings.Split(r.archiveID(), ":"); len(ids) != 2 || ids[1] != original.archiveID() {
			t.Errorf("its generations are %q", ids)
		}
		r.purge("T", 15)
		r.wantFirst("T", 15)
		r.want(r.DeleteTopic(r.t.Context(), "T"), nil)
		r.pass(time.Minute)
		if after := r.objects(); !slices.Equal(after, before) {
			t.Errorf("the archive was %q, and is %q", before, after)
		}
	})
}

func TestMissingArchiveIsNotTakenForAnEmptyOne(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 10)
		r.expireLog()
		r.restart(func(o *options) { o.archive = objects.Dir(memfs.New(), "/elsewhere") })
		r.sendNumbers(10, 20)
		r.expireLog()
		r.wantLogFrom("T", 10)
		r.wantPullError(0, "archiveLocation")
		r.createTopic("T", 1, changing("-archive.id"))
		r.expireLog()
		r.wantLogFrom("T", 20)
		r.wantFirst("T", 10)
		r.wantDrained(10, numbers(10, 20))
	})
}

func TestLongReserveTimeOfAnEarlierReleaseTakesEffect(t *testing.T) {
	withArchive(t, "", func(r *archiveRig) {
		r.sendNumbers(0, 10)
		r.restartWithFiles("topics.json", `{"topicConfigTable":{"T":{"topicName":"T","attributes":{"reserve.time":"24"}}}}`)
		r.expireLog()
		r.wantLogFrom("T", 10)
		r.wantDrained(0, numbers(0, 10))
	})
}

func TestBatchQueueIsArchived(t *testing.T) {
	withArchive(t, "+reserve.time=24,+queue.type=BatchCQ", func(r *archiveRig) {
		r.put(batchRequest(batchOf(t, "a", "b", "c")))
		r.send("d")
		r.expireLog()
		r.wantLogFrom("T", 4)
		if res := r.pull(pullAt("T", 0, 1)); len(records(res.Records)) != 2 || res.Next != 4 {
			t.Errorf("a pull within the batch gets %d records, and goes on at %d", len(records(res.Records)), res.Next)
		}
	})
}

func TestArchiveRefusals(t *testing.T) {
	r := newRig(t)
	update := func(attributes string) error {
		c := *must(r.Topic("T"))
		c.TopicName = "New"
		changing(attributes)(&c)
		return r.UpdateTopics(r.t.Context(), c)
	}
	wantRefusal(t, update("+reserve.time=73,+message.type=LITE"), ErrInvalid, "lite topics are not archived")
	wantRefusal(t, update("+cleanup.policy=COMPACTION,+queue.type=BatchCQ"), ErrInvalid, "cannot be compacted")
	wantRefusal(t, update("+archive.id=../x"), ErrInvalid, "is not an id")
	r.env.HasReplicas = func() bool { return true }
	wantRefusal(t, update(fmt.Sprint("+reserve.time=", int64(math.MaxInt64))), ErrInvalid, "archiveLocation")
	r.want(update("+reserve.time=72"), nil)
}

func TestDeletionFreesADiskThatTheArchiveHasFilled(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		for i := range 10 {
			r.sendNumbers(10*i, 10*i+10)
			r.expireLog()
		}
		disk := r.opts.FS.(*memfs.FS)
		full := disk.Used()
		disk.SetCapacity(full)
		r.want(r.DeleteTopic(r.t.Context(), "T"), nil)
		if _, exists := r.env.Topics.Get("T"); exists || disk.Used() >= full {
			t.Errorf("the topic exists: %t; %d of %d bytes are used", exists, disk.Used(), full)
		}
	}, func(o *options) { o.archive = nil })
}
