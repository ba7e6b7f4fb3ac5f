package store

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

var wholeTopic = Purge{Topic: "TopicTest", Before: math.MaxInt64}

func mustPurge(t testing.TB, s *Store, p Purge, want int64) {
	t.Helper()
	waitDispatched(t, s)
	expected, err := s.Purgeable(t.Context(), p)
	must(t, err)
	purged, err := s.Purge(t.Context(), p)
	if must(t, err); expected != want || purged != want {
		t.Fatalf("%d messages were purgeable and %d purged, want %d", expected, purged, want)
	}
}

func wantRange(t testing.TB, s *Store, topic string, wantFirst, wantEnd message.QueueOffset) {
	t.Helper()
	waitDispatched(t, s)
	if first, end, err := s.QueueRange(topic, 0); err != nil || first != wantFirst || end != wantEnd {
		t.Fatalf("%s has the offsets from %d to %d (%v), want %d to %d", topic, first, end, err, wantFirst, wantEnd)
	}
}

func TestPurgedMessagesEndForEveryReaderAndStayGone(t *testing.T) {
	fs, clock := memfs.NewCrashable(1), newClock()
	var announced, ofAnnounced, expired []Expiry
	opts := smallOptions(fs, clock)
	s := mustOpen(t, opts.with(func(o *Options) {
		o.Events.Expired = func(e []Expiry) { expired = append(expired, e...) }
		o.Events.Expiring = func(atMost []Expiry) func([]Expiry) {
			announced = append(announced, atMost...)
			return func(e []Expiry) { ofAnnounced = append(ofAnnounced, e...) }
		}
	}))
	old := mustPut(t, s, testMessage("old", "KEYS", "k"))
	mustPut(t, s, toTopic("Other", "other"))
	mustPut(t, s, testMessage("old", "KEYS", "k"))
	clock.add(time.Second)
	mustPut(t, s, testMessage("new", "KEYS", "k"))
	mustPurge(t, s, Purge{Topic: "TopicTest", Before: clock.now()}, 2)
	mustPurge(t, s, Purge{Topic: "TopicTest", Before: clock.now()}, 0)
	if want := []Expiry{{"TopicTest", 0, 0, 2, true}}; !slices.Equal(expired, want) || !slices.Equal(ofAnnounced, want) {
		t.Errorf("reported %v and %v, want %v", expired, ofAnnounced, want)
	}
	if want := []Expiry{{"TopicTest", 0, 0, 3, true}}; !slices.Equal(announced, want) {
		t.Errorf("announced %v, want %v", announced, want)
	}
	verify := func(t *testing.T, s *Store) {
		wantRange(t, s, "TopicTest", 2, 3)
		wantRange(t, s, "Other", 0, 1)
		if got, _ := s.Get("TopicTest", 0, 1, GetOptions{}); got.Status != OffsetTooSmall || got.NextOffset != 2 {
			t.Errorf("get: %+v", got)
		}
		if got := queryBodies(t, s, "TopicTest", "k", QueryOptions{}); !slices.Equal(got, []string{"new"}) {
			t.Errorf("by key: %q", got)
		}
		if off, _, err := s.OffsetByTime("TopicTest", 0, 0, Lower); off != 2 || err != nil {
			t.Errorf("by time: %d, %v", off, err)
		}
		_, byID := s.MessageByID(old.MsgID())
		_, timeErr := s.StoreTimeAt("TopicTest", 0, 0)
		if !errors.Is(byID, ErrPurged) || !errors.Is(byID, ErrNotFound) || !errors.Is(timeErr, ErrPurged) {
			t.Errorf("by id: %v; its time: %v", byID, timeErr)
		}
		if got := s.TopicQueues("TopicTest"); got[0].MinOffset != 2 {
			t.Errorf("listed as %v", got)
		}
	}
	verify(t, s)
	must(t, s.Sync(t.Context())) // creates the queues' files
	crashed := kill(s, fs)
	for _, lost := range [][]string{nil, {"checkpoint", "index", "consumequeue"}, {statefile.Purges.Rel()}} {
		t.Run(fmt.Sprint("without ", lost), func(t *testing.T) {
			fs := crashed.CrashClone(memfs.LoseUnsynced)
			for _, name := range lost {
				removeAll(t, fs, testDir+"/"+name)
			}
			s := mustOpen(t, opts.with(func(o *Options) { o.FS = fs }))
			verify(t, s)
			mustPurge(t, s, wholeTopic, 1)
			wantRange(t, s, "TopicTest", 3, 3)
			mustPut(t, s, testMessage("later"))
			wantRange(t, s, "TopicTest", 3, 4)
			mustClose(t, s)
			checkStore(t, fs)
		})
	}
}

// Each purge ends exactly the messages that a list in memory says, in simple and in batch queues.
func TestPurgesAgainstAModel(t *testing.T) {
	type stored struct {
		body string
		res  PutResult
	}
	rng, clock := rand.New(rand.NewPCG(1, 2)), newClock()
	s := mustOpen(t, smallOptions(memfs.New(), clock).with(func(o *Options) {
		o.CommitLogFileSize, o.ConsumeQueueFileSize, o.Flush = 8<<10, 200, FlushAsync
		o.IsBatchTopic = func(topic string) bool { return topic == "Batch" }
	}))
	defer mustClose(t, s)
	model := make(map[string][]stored)
	for round := range 60 {
		topic := []string{"Simple", "Batch"}[rng.IntN(2)]
		for i := range rng.IntN(20) {
			m := toTopic(topic, fmt.Sprint(round, "/", i))
			m.QueueID = rng.Int32N(3)
			clock.add(time.Duration(rng.IntN(2)) * time.Millisecond)
			model[topic] = append(model[topic], stored{string(m.Body), mustPut(t, s, m)})
		}
		all, p := model[topic], Purge{Topic: topic, Before: clock.now() - rng.Int64N(30)}
		if len(all) > 0 && rng.IntN(3) == 0 {
			p.KeepFrom = &all[rng.IntN(len(all))].res.PhysicalOffset
		}
		model[topic] = slices.DeleteFunc(slices.Clone(all), func(m stored) bool {
			return m.res.StoreTimestamp < p.Before && (p.KeepFrom == nil || m.res.PhysicalOffset < *p.KeepFrom)
		})
		mustPurge(t, s, p, int64(len(all)-len(model[topic])))
		for topic, all := range model {
			for id := range int32(3) {
				var want []string
				for _, m := range all {
					if m.res.QueueID == id {
						want = append(want, m.body)
					}
				}
				if got := bodies(t, s, topic, id, 0); !slices.Equal(got, want) {
					t.Fatalf("round %d: %s/%d has %q, want %q", round, topic, id, got, want)
				}
			}
		}
	}
}

func TestPurgeReachesLightQueues(t *testing.T) {
	s := mustOpen(t, smallOptions(memfs.New(), newClock()).with(func(o *Options) { o.LightQueues = true }))
	defer mustClose(t, s)
	lite := message.LiteQueue("TopicTest", "a")
	mustPut(t, s, testMessage("old", message.PropInnerMultiDispatch, lite+",%LMQ%mixed"))
	mustPut(t, s, toTopic("Other", "other", message.PropInnerMultiDispatch, "%LMQ%mixed"))
	mustPurge(t, s, wholeTopic, 1)
	mustPut(t, s, testMessage("new", message.PropInnerMultiDispatch, lite+",%LMQ%mixed"))
	wantRange(t, s, lite, 1, 2)
	if got := bodies(t, s, "%LMQ%mixed", 0, 0); !slices.Equal(got, []string{"other", "new"}) {
		t.Errorf("the light queue has %q", got)
	}
	for _, topic := range []string{lite, message.ScheduleTopic, message.TimerTopic, "../x"} {
		if _, err := s.Purge(t.Context(), Purge{Topic: topic}); !errors.Is(err, ErrMessageIllegal) {
			t.Errorf("purge of %s: %v", topic, err)
		}
	}
}

// A purge of records that a crash may lose must not hide those that take their places.
func TestCrashDuringAPurge(t *testing.T) {
	for k, crashed := 0, true; crashed; k++ {
		mem := memfs.NewCrashable(int64(k))
		fault := faultfs.CrashAt(mem, k)
		opts := smallOptions(fault, newClock()).with(func(o *Options) {
			o.CommitLogFileSize, o.Flush = 8<<10, FlushAsync
			o.FlushInterval, o.FlushThoroughInterval, o.CheckpointInterval = time.Hour, time.Hour, time.Hour
		})
		s, err := Open(t.Context(), testDir, opts)
		if err == nil {
			_, err = s.Put(t.Context(), testMessage("old "+strings.Repeat("x", 500)))
			for err == nil && !fault.Crashed() && s.Stats().DispatchedTo == 0 {
				runtime.Gosched()
			}
			if err == nil {
				_, err = s.Purge(t.Context(), wholeTopic)
			}
			s.abandon()
		}
		crashed = fault.Crashed()
		for _, policy := range []memfs.Policy{memfs.LoseUnsynced, memfs.LoseRandomPages} {
			after := mem.CrashClone(policy)
			s := mustOpen(t, opts.with(func(o *Options) { o.FS = after }))
			mustPut(t, s, testMessage("new"))
			waitDispatched(t, s)
			got := bodies(t, s, "TopicTest", 0, 0)
			if !slices.Contains(got, "new") || !crashed && len(got) > 1 {
				t.Fatalf("crash at %d, purge: %v: the queue has %.10q", k, err, got)
			}
			mustClose(t, s)
			checkStore(t, after)
		}
	}
}

func TestPurgeOfAnotherLogHidesNothing(t *testing.T) {
	theirs, ours, clock := memfs.New(), memfs.New(), newClock()
	s := mustOpen(t, smallOptions(theirs, clock))
	mustPut(t, s, testMessage("a"))
	mustPurge(t, s, wholeTopic, 1)
	mustClose(t, s)
	file, err := readFile(theirs, testDir+"/"+statefile.Purges.Rel())
	must(t, err)

	clock.add(time.Second)
	s = mustOpen(t, smallOptions(ours, clock))
	mustPut(t, s, testMessage("b"))
	mustClose(t, s)
	must(t, ours.MkdirAll(testDir+"/config"))
	must(t, writeNew(ours, testDir+"/"+statefile.Purges.Rel(), file))
	s = mustOpen(t, smallOptions(ours, clock))
	defer mustClose(t, s)
	wantRange(t, s, "TopicTest", 0, 1)
	if warnings := s.Recovery().Warnings; mentions(warnings, statefile.Purges.Rel()) != 1 {
		t.Errorf("warnings: %q", warnings)
	}
}

func TestRetentionReportsWhatQueuesLose(t *testing.T) {
	clock := newClock()
	var expired []Expiry
	s := mustOpen(t, smallOptions(memfs.New(), clock).with(func(o *Options) {
		o.CommitLogFileSize, o.Events.Expired = 4<<10, func(e []Expiry) { expired = append(expired, e...) }
	}))
	defer mustClose(t, s)
	mustPut(t, s, sized(1300))
	mustPurge(t, s, Purge{Topic: "T", Before: math.MaxInt64}, 1)
	for range 3 {
		mustPut(t, s, sized(1300))
	}
	waitDispatched(t, s)
	clock.add(100 * time.Hour)
	_, err := s.Clean(t.Context(), CleanOptions{AnyHour: true})
	must(t, err)
	if want := []Expiry{{"T", 0, 0, 1, true}, {"T", 0, 1, 3, false}}; !slices.Equal(expired, want) {
		t.Errorf("reported %v, want %v", expired, want)
	}
}

// The scheduler believes its offsets only if it finds the messages that it has delivered.
func TestPurgedDeliveriesAreNotRepeated(t *testing.T) {
	for _, props := range [][]string{{"DELAY", "1", "UNIQ_KEY", "u"}, {"DELAY", "1"}} {
		synctest.Test(t, func(t *testing.T) {
			fs := memfs.NewCrashable(1)
			opts := smallOptions(fs, newClock()).with(func(o *Options) { o.Now = nil })
			s := mustOpen(t, opts)
			mustPut(t, s, testMessage("delayed", props...))
			time.Sleep(2 * time.Second)
			mustPurge(t, s, wholeTopic, 1)
			crashed := kill(s, fs).CrashClone(memfs.LoseUnsynced)

			s = mustOpen(t, opts.with(func(o *Options) { o.FS = crashed }))
			defer mustClose(t, s)
			time.Sleep(2 * time.Second)
			wantRange(t, s, "TopicTest", 1, 1)
		})
	}
}
