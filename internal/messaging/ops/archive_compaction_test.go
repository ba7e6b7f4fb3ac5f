package ops

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const compaction = "+cleanup.policy=COMPACTION"

var compactsSoon = with("compactionScheduleInternal", "5000")

// setKeys sends messages given as key=body, and waits for their compaction.
func (r *archiveRig) setKeys(pairs ...string) {
	for _, pair := range pairs {
		key, body, _ := strings.Cut(pair, "=")
		r.send(body, message.PropKeys, key, message.PropTags, "tag"+body)
	}
	r.want(r.env.Store.Sync(r.t.Context()), nil)
	r.pass(12 * time.Second)
}

func TestCompactionTopicKeepsTheNewestMessageOfEachKey(t *testing.T) {
	withArchive(t, compaction, func(r *archiveRig) {
		start := r.env.Now()
		r.setKeys("a=1", "b=2", "a b=3", "a=4", "c=5")
		r.wantDrained(0, []string{"2", "3", "4", "5"})
		r.wantFirst("T", 1)
		r.setKeys("b=6", "c=")
		r.wantDrained(0, []string{"3", "4", "6", ""})

		away := r.bucket.Inject(objectstest.Rule{})
		r.restart()
		r.wantDrained(0, []string{"1", "2", "3", "4", "5", "6", ""}) // the log stands in
		away.Remove()

		r.expireLog()
		r.pass(logTime)
		r.crash(memfs.LoseUnsynced)
		r.wantLogFrom("T", 7)
		r.wantDrained(0, []string{"3", "4", "6"})
		r.wantDrained(4, []string{"6"})
		if first := must(r.OffsetByTime("T", 0, start, store.Lower)); first != 2 || r.found("a", store.QueryOptions{Max: 9}) != "3 4" {
			t.Errorf("by its time the first message is %d, and the key a has %q", first, r.found("a", store.QueryOptions{Max: 9}))
		}
		if got := r.drain(0, func(req *PullRequest) { req.ExpressionType, req.Expression = "TAG", "tag4" }); len(got) != 1 {
			t.Errorf("the filter has passed %v", got)
		}
		for _, body := range []string{"3", "4", "6"} {
			r.popOne("P", body)
		}
		if res := r.pull(pullAt("T", 0, 8)); res.Status != PullOffsetMoved {
			t.Errorf("beyond the end, a pull gets %+v", res)
		}
	}, compactsSoon)
}

func TestMessagesFromAClockThatWasAheadAreCompacted(t *testing.T) {
	withArchive(t, compaction, func(r *archiveRig) {
		r.ahead.Store(int64(20 * time.Hour))
		r.send("1", message.PropKeys, "a")
		r.send("2", message.PropKeys, "a")
		r.ahead.Store(0)
		_, err := r.env.Store.CorrectTimes(r.t.Context())
		r.want(err, nil)
		r.setKeys("a=3")
		r.pass(time.Minute)
		r.wantDrained(0, []string{"3"})
	}, compactsSoon)
}

func TestMessageThatASlaveLacksReplacesNoValue(t *testing.T) {
	var acked atomic.Int64
	withArchive(t, compaction, func(r *archiveRig) {
		r.setKeys("a=1", "a=2")
		r.wantDrained(0, []string{"1", "2"})
		_, end := r.env.Store.Range()
		acked.Store(int64(end))
		r.setKeys("a=3")
		r.wantDrained(0, []string{"2", "3"})

		r.expireLog()
		r.pass(time.Minute)
		r.wantDrained(0, []string{"3"})
	}, compactsSoon, func(o *options) {
		o.replicated = func(context.Context) message.PhysicalOffset { return message.PhysicalOffset(acked.Load()) }
	})
}

func TestSlaveThatIsReadAllTheTimeNoticesACompaction(t *testing.T) {
	withArchive(t, compaction, func(master *archiveRig) {
		master.setKeys("a=1", "b=2", "c=3")
		master.send("4", message.PropKeys, "b")
		slave := slaveOf(master, func() {})
		slave.wantDrained(0, []string{"1", "2", "3", "4"})
		for range 30 {
			slave.drain(0)
			slave.pass(time.Second)
		}
		slave.wantDrained(0, []string{"1", "3", "4"})
	}, compactsSoon)
}

func TestSlaveReadsItsLogWhereItCouldNotCompareTheArchive(t *testing.T) {
	withArchive(t, compaction, func(deposed *archiveRig) {
		deposed.setKeys("a=1")
		slave := slaveOf(deposed, func() { deposed.setKeys("b=lost") })
		slave.wantDrained(0, []string{"1"})
		slave.receives("b", "2")
		slave.wantDrained(0, []string{"1", "2"})
	}, compactsSoon)
}

func TestCompactionTopicRefusesMessagesWithoutAKey(t *testing.T) {
	r := newRig(t)
	r.createTopic("Kv", 1, changing(compaction))
	batch := batchRequest(must(message.AppendBatchItem(batchOf(t, "keyed"), message.BatchItem{Body: []byte("keyless")})))
	batch.Message.Topic = "Kv"
	for _, req := range []*SendRequest{request("Kv", "m"), request("Kv", "m", message.PropKeys, " "), request("Kv", ""), batch} {
		wantRefusal(t, errOf(r.Send(r.t.Context(), req)), ErrIllegalMessage, "Required message key is missing")
	}
	r.wantBodies("Kv")
}

const (
	javaCompaction       = "5.4.0-compaction"
	javaCompactionTopics = `{"topicConfigTable":{"CompactTopic":{"topicName":"CompactTopic","attributes":{"cleanup.policy":"COMPACTION"}}}}`
)

func (r *archiveRig) unpackJavaCompaction() {
	r.ahead.Store(int64(40 * 365 * 24 * time.Hour)) // virtual time begins long before Java wrote this
	r.restart(func(o *options) {
		o.FS, o.CommitLogFileSize, o.ConsumeQueueFileSize, o.IndexSlots, o.IndexEntries = memfs.New(), 1<<20, 20000, 500, 2000
		r.want(golden.UnpackTo(o.FS, "/store", javaCompaction), nil)
	})
}

func TestMessagesWithoutAKeyThatJavaHidStayHidden(t *testing.T) {
	withArchive(t, "", func(r *archiveRig) {
		r.unpackJavaCompaction()
		r.restartWithFiles("topics.json", javaCompactionTopics)
		r.pass(time.Minute)
		got := records(r.pull(pullAt("CompactTopic", 0, 0)).Records)
		for _, m := range got {
			if _, ok := m.Properties.Get(message.PropKeys); !ok {
				t.Errorf("offset %d has no key", m.QueueOffset)
			}
		}
		if len(got) == 0 {
			t.Error("the topic is empty")
		}
	})
}

func TestCompactionLogOfJavaIsTakenOver(t *testing.T) {
	const logs = "/store/compaction/compactionLog/CompactTopic/0/"
	manifest := golden.MustLoad(t, javaCompaction)
	for _, cutShort := range []bool{false, true} {
		withArchive(t, "", func(r *archiveRig) {
			r.unpackJavaCompaction()
			r.expireLog()
			fs := r.opts.FS
			if first := "00000000000000000000"; cutShort {
				r.want(fs.MkdirAll(logs+"compacting"), nil)
				r.want(vfs.WriteFileAtomic(fs, logs+"compacting/"+first, must(vfs.ReadFile(fs, logs+first, 1<<20))), nil)
				r.want(fs.Rename(logs+first, logs+first+".delete"), nil)
			}
			r.set("compactionScheduleInternal", "5000")
			slow := r.bucket.Inject(objectstest.Rule{Ops: objectstest.Create, Name: "-9999", Fault: objectstest.Hang}) // compaction
			r.restartWithFiles("topics.json", javaCompactionTopics)
			r.pass(time.Second)
			for _, java := range manifest.Compaction {
				var got []message.Ext
				for res := (PullResult{Status: PullFound}); res.Status == PullFound; got = append(got, records(res.Records)...) {
					res = r.pull(pullAt(java.Topic, java.QueueID, res.Next))
				}
				if len(got) != len(java.Messages) || len(got) == 0 {
					r.t.Fatalf("queue %d has %d messages, and had %d", java.QueueID, len(got), len(java.Messages))
				}
				for i, m := range java.Messages {
					if got[i].QueueOffset != m.QueueOffset || sha256.Sum256(got[i].Body) != m.BodySHA256 || got[i].PhysicalOffset != -1 {
						r.t.Fatalf("queue %d has %+v for offset %d", java.QueueID, got[i], m.QueueOffset)
					}
				}
			}
			slow.Remove()
			must(r.Purge(r.t.Context(), archived.Purge{Topic: "CompactTopic", Before: r.env.Now()}))
			r.restartWithFiles("restored.json", fmt.Sprintf(`{"restoredAt":%d}`, r.env.Now()))
			r.pass(time.Second)
			if res := r.pull(pullAt("CompactTopic", 0, 0)); len(res.Records) > 0 {
				t.Error("a new generation has brought purged messages back")
			}
			r.want(r.DeleteTopic(r.t.Context(), "CompactTopic"), nil)
			if _, err := fs.Stat(logs); err == nil {
				t.Error("Java's files outlive the topic")
			}
		})
	}
}

func TestReserveTimeThatJavaStoredEndsNoKey(t *testing.T) {
	withArchive(t, "", func(r *archiveRig) {
		r.restartWithFiles("topics.json", `{"topicConfigTable":{"T":{"topicName":"T","attributes":{"cleanup.policy":"COMPACTION","reserve.time":"1"}}}}`)
		r.setKeys("a=1")
		r.pass(2*time.Hour + time.Minute)
		r.wantDrained(0, []string{"1"})
	}, compactsSoon)
}

func TestCompactionTopicOutlivesItsEntryInTopicsJSON(t *testing.T) {
	withArchive(t, compaction, func(r *archiveRig) {
		r.setKeys("a=1")
		r.expireLog()
		id := r.archiveID()
		r.restartWithFiles("topics.json", `{"topicConfigTable":{"T":{"topicName":"T"}}}`)
		r.createTopic("T", 1, changing(compaction+",+archive.id="+id))
		r.pass(10 * time.Second) // after a start it first looks for a copy of itself
		r.setKeys("b=2", "b=3")
		r.wantDrained(0, []string{"1", "3"})
	}, compactsSoon)
}
