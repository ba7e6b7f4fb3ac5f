package ops

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// startWarnings collects the warnings and errors that a broker logs.
type startWarnings struct {
	mu    sync.Mutex
	lines []string
}

func (w *startWarnings) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lines = append(w.lines, string(p))
	return len(p), nil
}

// want checks that n lines have all the words.
func (w *startWarnings) want(t *testing.T, n int, words ...string) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	got := 0
	for _, line := range w.lines {
		if !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(line, word) }) {
			got++
		}
	}
	if got != n {
		t.Errorf("%d warnings with %q, want %d:\n%s", got, words, n, strings.Join(w.lines, ""))
	}
}

// lostFile is the content that makes restartWithFiles remove a file.
const lostFile = "lost"

// restartWithFiles stops the broker, replaces files under config, given as name
// and content in turn, and starts it again. A replaced file has no .bak.
func (r *rig) restartWithFiles(files ...string) *startWarnings {
	r.t.Helper()
	r.stop()
	for file := range slices.Chunk(files, 2) {
		path := "/store/config/" + file[0]
		for _, name := range []string{path, path + ".bak"} {
			if err := r.opts.FS.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
				r.t.Fatal(err)
			}
		}
		if file[1] != lostFile {
			r.want(vfs.WriteFileAtomic(r.opts.FS, path, []byte(file[1])), nil)
		}
	}
	w := new(startWarnings)
	r.restart(func(o *options) {
		o.Logger = slog.New(slog.NewTextHandler(w, &slog.HandlerOptions{Level: slog.LevelWarn}))
	})
	return w
}

// startHalfExpired starts a broker in a synctest bubble. Group G subscribes to
// topic T, whose queue 0 has the offsets 2 and 3 left.
func startHalfExpired(t *testing.T) *rig {
	r := startRig(t, smallLog, func(o *options) { o.Reserved = time.Second })
	r.join("G", "T")
	for range 4 {
		r.sendTo("T", 0, strings.Repeat("m", 30<<10))
	}
	time.Sleep(2 * time.Second)
	if _, err := r.env.Store.Clean(t.Context(), store.CleanOptions{AnyHour: true}); err != nil {
		t.Fatal(err)
	}
	return r
}

func (r *rig) wantQueueNums(topic string, read, write int32) {
	r.t.Helper()
	if c, ok := r.env.Topics.Get(topic); !ok || c.ReadQueueNums != read || c.WriteQueueNums != write {
		r.t.Errorf("topic %s is %+v, want %d read and %d write queues", topic, c, read, write)
	}
}

func TestReconcileTopics(t *testing.T) {
	const old, recent = 1, 1 << 60
	file := func(written int64, queues, perm int) string {
		return fmt.Sprintf(`{"dataVersion":{"timestamp":%d},"topicConfigTable":{"T":{"readQueueNums":%d,"writeQueueNums":%[2]d,"perm":%d}}}`, written, queues, perm)
	}
	for _, c := range []struct {
		name        string
		files       []string
		read, write int32
		warning     string
		reachable   bool
	}{
		{"lost", []string{"topics.json", lostFile}, 16, 16, "made from its queues", true},
		{"of another broker", []string{"topics.json", `{"topicConfigTable":{"Other":{}}}`}, 16, 16, "made from its queues", true},
		{"half written", []string{"topics.json", `{"topicConfigT`, "topics.json.bak", `{}`}, 16, 16, "made from its queues", true},
		{"empty with an old backup", []string{"topics.json", "", "topics.json.bak", file(old, 4, 6)}, 16, 4, "more read queues", true},
		{"negative queues", []string{"topics.json", file(recent, -1, 6)}, 16, 16, "made from its queues", true},
		{"old", []string{"topics.json", file(old, 4, 6)}, 16, 4, "more read queues", true},
		{"saved by an editor", []string{"topics.json", "\ufeff" + file(old, 4, 6) + " \r\n"}, 16, 4, "more read queues", true},
		{"shrunk", []string{"topics.json", file(recent, 4, 6)}, 4, 4, "1 messages are out of reach", false},
		{"unreadable", []string{"topics.json", file(recent, 16, 2)}, 16, 16, "perm 2", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := startRig(t, smallLog)
			for topic, n := range map[string]int32{"T": 16, "%RETRY%G": 2, "%DLQ%G": 1, "Deleted": 1} {
				r.createTopic(topic, n)
				r.sendTo(topic, n-1, "m")
			}
			r.want(r.DeleteTopic(t.Context(), "Deleted"), nil)
			w := r.restartWithFiles(c.files...)
			w.want(t, 1, "topics.json", "topic=T ", c.warning)
			w.want(t, 0, "Deleted")
			r.want(r.RemoveUnusedTopics(), nil)
			r.sendTo("T", 0, "next")
			r.wantQueueNums("T", c.read, c.write)
			r.wantQueueNums("%RETRY%G", 2, 2)
			r.wantQueueNums("%DLQ%G", 1, 1)
			if !c.reachable {
				r.createTopic("T", 16)
			}
			if got := r.bodies("T", 15, 0); len(got) != 1 {
				t.Errorf("the last queue has %q", got)
			}
			r.restartWithFiles().want(t, 0, "topics.json")
		})
	}
}

// TestNewTopicCoversItsQueues puts messages past the broker, as a program that
// embeds it can.
func TestNewTopicCoversItsQueues(t *testing.T) {
	r := startRig(t, smallLog, func(o *options) { o.IsBatchTopic = func(topic string) bool { return topic == "Batch" } })
	for _, topic := range []string{"Sent", "Made", "%RETRY%G", "Batch", "il.legal"} {
		if _, err := r.env.Store.Put(t.Context(), &message.Message{Topic: topic, QueueID: 9, Body: []byte("m")}); err != nil {
			t.Fatal(err)
		}
	}
	r.dispatched()
	r.sendTo("Sent", 0, "m")
	r.createTopic("Made", 2)
	r.join("G", "Sent")
	for _, topic := range []string{"Sent", "Made", "%RETRY%G"} {
		r.wantQueueNums(topic, 10, 10)
	}
	r.restartWithFiles().want(t, 1, "il.legal", "cannot be made")
	if !r.env.Topics.IsBatch("Batch") {
		t.Error("the topic with batch queues is made as an ordinary one")
	}
}

func TestReconcileGroups(t *testing.T) {
	r := startRig(t, smallLog, with("autoCreateSubscriptionGroup", "false"))
	r.updateGroup("G", func(*remoting.GroupConfig) {})
	r.sendTo("T", 0, "m")
	r.commit("G", "T", 0, 0)
	w := r.restartWithFiles("subscriptionGroup.json", `{"subscriptionGroupTable":{"Other":{"retryQueueNums":-1}}}`)
	w.want(t, 1, "subscriptionGroup.json", "group=G", "updateSubGroup")
	w.want(t, 1, "group=Other", "no retry queue")
	r.want(errOf(r.Pull(t.Context(), pullOf("T"), nil)), ErrNoGroup)
	r.restartWithFiles("subscriptionGroup.json", lostFile).want(t, 1, "group=G", "default values")
	r.wantBodies("T", "m")
}

// A group named after such a topic would never consume it, and so would keep the commit log.
func TestRetryTopicOfPopsMakesNoGroup(t *testing.T) {
	r := startRig(t, smallLog)
	r.updateGroup("G", func(*remoting.GroupConfig) {})
	r.sendTo("T", 0, "m")
	r.commit("G", "T", 0, 0)
	for _, name := range []string{"%RETRY%G_T", "%RETRY%H_T"} {
		r.want(r.env.Topics.CreatePopRetry(name), nil)
	}
	r.restartWithFiles("subscriptionGroup.json", lostFile)
	for name, want := range map[string]bool{"G": true, "G_T": false, "H_T": true} {
		if _, exists := r.env.Groups.Get(name); exists != want {
			t.Errorf("group %s exists: %t", name, exists)
		}
	}
}

// TestReconcileOffsets uses a queue whose first messages have expired, where a
// group without an offset is told to begin at the end.
func TestReconcileOffsets(t *testing.T) {
	const file = "consumerOffset.json"
	for _, c := range []struct {
		name    string
		files   []string
		want    int64
		warning string
	}{
		{"right", []string{file, `{"offsetTable":{"T@G":{0:4}}}`}, 4, ""},
		{"ahead", []string{file, `{"offsetTable":{"T@G":{0:6012}}}`}, 2, "set back"},
		{"negative", []string{file, `{"offsetTable":{"T@G":{0:-7}}}`}, 2, "negative"},
		{"older than the queue", []string{file, `{"offsetTable":{"T@G":{1:0}}}`}, 2, ""},
		{"lost", []string{file, lostFile}, 2, "group=G"},
		{"of light queues", []string{file, lostFile, "lmqConsumerOffset.json", `{"lmqOffsetTable":{},"offsetTable":{"T@G":{0:3}}}`}, 3, "taken over"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startHalfExpired(t)
				r.restartWithFiles(c.files...).want(t, min(len(c.warning), 1), file, c.warning)
				r.wantOffset("G", "T", 0, c.want)
				r.env.Offsets.Begin("G", "T", 0, 3) // "New" is not the only group
				r.want(errOf(r.ConsumerOffset("New", "T", 0, true)), ErrNoOffset)
			})
		})
	}
}

func TestStopBeforeTheFirstOffsetLosesNoFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.join("G", "T")
		r.restartWithFiles().want(t, 0, "missing")
		if _, ok := r.env.Topics.Get(message.RetryPrefix + "G"); !ok {
			t.Fatal("the group has no retry topic")
		}
		if _, ok := r.env.Offsets.ConsumesSince("G", "T"); ok {
			t.Error("the group counts as one whose offsets were lost")
		}
	})
}

func TestOffsetsAheadAfterCrash(t *testing.T) {
	for ahead, want := range map[int64]int64{4: 3, 6012: 0} {
		r := startRig(t, smallLog, crashable)
		for range 3 {
			r.sendTo("T", 0, "m")
		}
		r.env.Groups.Find("G", true)
		r.commit("G", "T", 0, ahead)
		if err := r.env.Offsets.Save(); err != nil {
			t.Fatal(err)
		}
		r.crash(memfs.KeepAll)
		r.wantOffset("G", "T", 0, want)
	}
}

func TestCorrectedOffsetsSurviveCrash(t *testing.T) {
	r := startRig(t, smallLog, func(o *options) { o.FS, o.saveInterval = memfs.NewCrashable(1), time.Hour })
	r.restartWithFiles("consumerOffset.json", `{"offsetTable":{"T@G":{0:1}}}`)
	r.sendTo("T", 0, "m")
	r.crash(memfs.KeepAll)
	r.wantOffset("G", "T", 0, 0)
}

func TestReconcileTransactions(t *testing.T) {
	for _, at := range [][2]int{{6012, 6012}, {3, 2}, {2, 0}, {0, 2}, {-5, 1}} {
		t.Run(fmt.Sprint(at), func(t *testing.T) {
			r := startRig(t, smallLog)
			r.createTopic("T", 1)
			r.rollbackTx(r.begin("rolled back"))
			open := r.begin("open")
			r.commitTx(r.begin("committed"))
			r.restartWithFiles("consumerOffset.json", fmt.Sprintf(`{"offsetTable":{"%s@CID_RMQ_SYS_TRANS":{0:%d},"%s@CID_RMQ_SYS_TRANS":{0:%d}}}`,
				message.HalfTopic, at[0], message.OpHalfTopic, at[1]))
			r.wantOpen(1)
			r.commitTx(open)
			r.wantVisible("T", "committed", "open")
			r.restartWithFiles().want(t, 0, "consumerOffset.json")
		})
	}
}

func TestStaleFilterHidesNothing(t *testing.T) {
	r := startRig(t, smallLog)
	r.sendTo("T", 0, "m", "a", "1")
	r.restartWithFiles("consumerFilter.json", `{"filterDataByTopic":{"T":{"groupFilterData":{"G":{"bloomFilterData":{"bitNum":112,"bitPos":[1,2,3]},
		"bornTime":1,"clientVersion":99,"expression":"a = 2","expressionType":"SQL92"}}}}}`)
	c := consumerOf("G", "T")
	c.Subscriptions[0].ExpressionType, c.Subscriptions[0].SubString = remoting.ExpressionSQL92, "a = 1"
	r.joinAs(c)
	req := pullOf("T")
	req.OwnSubscription = false
	if res := r.pull(req); res.Status != PullFound {
		t.Errorf("pulled %+v", res)
	}
}

func TestClusterNameWithDot(t *testing.T) {
	r := startRig(t, smallLog, with("brokerClusterName", "my.cluster", "brokerName", "my.broker"))
	version := r.env.Topics.Version()
	w := r.restartWithFiles()
	w.want(t, 1)
	w.want(t, 1, "WARN", "request and reply", "my.cluster")
	if got := r.env.Topics.Version(); got != version {
		t.Errorf("the start changed the topics from version %v to %v", version, got)
	}
}
