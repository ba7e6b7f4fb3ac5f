package archived

import (
	"bytes"
	"context"
	"encoding/json"
	"iter"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// slowReads is a bucket in which queue 1 is always a little later than queue 0.
type slowReads struct{ objects.Store }

func (s slowReads) Read(ctx context.Context, name string, off, n int64) ([]byte, error) {
	time.Sleep(10 * time.Millisecond)
	return s.Store.Read(ctx, name, off, n)
}

func (s slowReads) List(ctx context.Context, folder, after string) iter.Seq2[objects.Info, error] {
	if strings.HasSuffix(folder, "/1/first/") {
		time.Sleep(15 * time.Millisecond)
	}
	return s.Store.List(ctx, folder, after)
}

// Queue 1 reads the generation's description again at the moment at which queue 0 needs it.
func TestQueuesThatARestoreHasLeftOutBeginWithTheLog(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		must(r.Put(background, &message.Message{Topic: "T", QueueID: 1, Body: []byte("other")}))
		r.archiveNumbers(0, 10)
		created, id := must(r.topicOf("T").findGeneration(background)).Created, r.generationIDs()[0]
		r.stop()
		for _, name := range append(r.objects(id+"/0"), r.objects(id+"/1")...) {
			r.check(r.bucket.Delete(background, name))
		}
		r.check(statefile.Restored.In(r.fs, r.dir).Save(must(json.Marshal(archive.Restore{RestoredAt: created}))))
		r.bucket = slowReads{r.bucket}
		r.open()
		r.pass(time.Minute)
		r.send(10, 15)
		r.want(numbers(10, 15))
	})
}

func TestWarningsOfWhatTheOriginalHasEnded(t *testing.T) {
	expireWhileStopped := func(original, restored *rig) {
		restored.stop()
		original.update("T", "+reserve.time=1")
		original.pass(150 * time.Minute)
		restored.open()
	}
	var middle int64
	tests := map[string]struct {
		happen   func(original, restored *rig)
		left     []string
		warnings string
	}{
		"an erasure under a running broker": {func(original, restored *rig) {
			original.check(original.purge(Purge{Erase: true}))
			original.pass(time.Minute)
			_, _ = restored.drain() // it misses the segments
		}, nil, "queueOffset=0 messages=20"},
		"a purge under a running broker": {func(original, restored *rig) {
			original.check(original.purge(Purge{}))
			restored.pass(originalViewAge)
		}, nil, "queueOffset=0 messages=20"},
		"a purge under a broker that may not write": {func(original, restored *rig) {
			restored.stop()
			original.check(original.purge(Purge{}))
			restored.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Create})
			restored.open()
		}, nil, "queueOffset=0 messages=20"},
		"a generation that is away for a while": {func(original, restored *rig) {
			restored.fork()
			original.check(original.purge(Purge{Before: middle}))
			restored.restart()
			putBack := restored.takeAway(original.objects(original.generationIDs()[0] + "/topic.json"))
			restored.pass(time.Minute)
			putBack()
		}, numbers(10, 20), "queueOffset=0 messages=10"},
		"an erasure after a second generation": {func(original, restored *rig) {
			restored.fork()
			original.check(original.purge(Purge{Erase: true}))
			restored.restart()
		}, nil, "queueOffset=0 messages=20"},
		"offsets that are given up": {func(original, restored *rig) {
			original.takeAway(original.objects(".seg")[:1])
			original.pass(time.Minute)
			must(original.GiveUp(background, "T", true, false))
			restored.restart()
		}, numbers(0, 10), "queueOffset=10 messages=10"},
		"a shorter reserve.time": {func(original, restored *rig) {
			expireWhileStopped(original, restored)
		}, nil, "queueOffset=0 messages=20"},
		"the same reserve.time": {func(original, restored *rig) {
			restored.update("T", "+reserve.time=1")
			expireWhileStopped(original, restored)
		}, nil, ""},
		"a purge by both": {func(original, restored *rig) {
			restored.check(restored.purge(Purge{}))
			original.check(original.purge(Purge{}))
			restored.restart()
		}, nil, ""},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			withRig(t, forADay, func(original *rig) {
				original.archiveNumbers(0, 10)
				middle = time.Now().UnixMilli()
				original.archiveNumbers(10, 20)
				var log bytes.Buffer
				restored := original.restoredCopy()
				restored.log = slog.New(slog.NewTextHandler(&log, nil))
				restored.open()
				restored.pass(time.Minute)
				test.happen(original, restored)
				restored.pass(time.Minute)
				restored.want(test.left)
				restored.stop()
				if got := warningsIn(&log); got != test.warnings {
					t.Errorf("the warnings are %q, want %q", got, test.warnings)
				}
			})
		})
	}
}

// The master looks seldom, so it may miss a purge that is undone, and a reader at the slave may not.
func TestSlaveWarnsOfWhatTheOriginalHasEnded(t *testing.T) {
	withRig(t, forADay, func(original *rig) {
		original.archiveNumbers(0, 20)
		master := original.restoredCopy()
		master.open()
		master.pass(time.Minute)
		var log bytes.Buffer
		slave := master.copyOfDirectory()
		slave.takeTablesOf(master)
		slave.isSlave, slave.hasReplicas, slave.log = true, true, slog.New(slog.NewTextHandler(&log, nil))
		slave.open()
		_, digest := slave.Ledger()
		for range 2 {
			original.check(original.purge(Purge{}))
			for range 2 {
				slave.pass(2 * readOnlyViewAge)
				slave.want()
			}
			original.undo()
			slave.pass(2 * readOnlyViewAge)
			slave.want(numbers(0, 20))
		}
		slave.stop()
		if got, want := warningsIn(&log), "queueOffset=0 messages=20, queueOffset=0 messages=20"; got != want {
			t.Errorf("the warnings are %q, want %q", got, want)
		}
		if _, now := slave.Ledger(); now != digest {
			t.Error("the slave has changed its master's ledger")
		}
	})
}

func warningsIn(log *bytes.Buffer) string {
	var got []string
	for _, match := range regexp.MustCompile(`original's archive.* queueID=0 (.*)`).FindAllStringSubmatch(log.String(), -1) {
		got = append(got, match[1])
	}
	return strings.Join(got, ", ")
}
