package store

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/storetime"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

const wrongBy = 400 * 24 * time.Hour

// slip stores one message while the clock is ahead.
func slip(t *testing.T, s *Store, clock *testClock) {
	clock.add(wrongBy)
	putNamed(t, s, "slip", 1)
	clock.add(-wrongBy)
}

// passHours stores a file's worth of messages in each hour, and lets retention run.
func passHours(t *testing.T, s *Store, clock *testClock, hours int) {
	for range hours {
		putNamed(t, s, fmt.Sprint(clock.now(), "-"), 10)
		cleanNow(t, s)
		clock.add(time.Hour)
	}
}

func cleanNow(t *testing.T, s *Store) {
	waitDispatched(t, s)
	_, err := s.Clean(t.Context(), CleanOptions{AnyHour: true})
	must(t, err)
}

func correct(t *testing.T, s *Store) {
	t.Helper()
	if ahead, err := s.CorrectTimes(t.Context()); err != nil || ahead == 0 {
		t.Fatalf("corrected by %v: %v", ahead, err)
	}
	waitDispatched(t, s)
}

func wantOffsetAt(t *testing.T, s *Store, ms int64, want message.QueueOffset) {
	t.Helper()
	waitDispatched(t, s)
	if got, _, err := s.OffsetByTime("TopicTest", 0, ms, Lower); got != want || err != nil {
		t.Errorf("%v after the start is offset %d, want %d: %v", time.Duration(ms-testStart)*time.Millisecond, got, want, err)
	}
}

func TestMessagesExpireWhileStoreTimesAreAhead(t *testing.T) {
	fs, clock := memfs.NewCrashable(1), newClock()
	o := replicaOptions(fs, clock, false).with(func(o *Options) { o.Reserved = 5 * time.Hour })
	s := mustOpen(t, o)
	slip(t, s, clock)
	passHours(t, s, clock, 3)
	mustClose(t, s)
	s = mustOpen(t, o)
	defer mustClose(t, s)
	passHours(t, s, clock, 7)
	if ahead := s.Stats().TimesAhead; ahead != wrongBy-10*time.Hour {
		t.Errorf("the times are ahead by %v", ahead)
	}
	// At the last pass, the messages of the first five hours were old enough. A file has nine.
	if first, _, _ := s.QueueRange("TopicTest", 0); first > 51 || first < 41 {
		t.Errorf("the queue begins at %d", first)
	}
	_, err := s.Purge(t.Context(), Purge{Topic: "TopicTest", Before: clock.now() - 2*time.Hour.Milliseconds(), ByAge: true})
	if first, _, _ := s.QueueRange("TopicTest", 0); first != 81 || err != nil {
		t.Errorf("after a purge by age the queue begins at %d: %v", first, err)
	}
}

func TestClockThatIsBehindExpiresNothing(t *testing.T) {
	clock := newClock()
	s := openReplica(t, clock, false)
	putNamed(t, s, "before", 20)
	clock.add(-wrongBy)
	passHours(t, s, clock, 2)
	for _, step := range []time.Duration{wrongBy - 8*time.Hour, 8 * time.Hour} { // at first it is set in the wrong zone
		clock.add(step)
		cleanNow(t, s)
		if first, _ := s.Range(); first != 0 {
			t.Fatalf("the log begins at %d", first)
		}
	}
}

// A clock that was ahead is set back too far, and then right. The store times stay ahead all the
// while, so the last step must not count as time that has passed.
func TestClockThatWasAheadAndThenBehindExpiresNothing(t *testing.T) {
	const behindBy = 30 * 24 * time.Hour
	for name, c := range map[string]struct{ beginsRight, restartsBehind, restartsRight bool }{
		"the store runs on":                     {},
		"it is stopped for the last step":       {restartsRight: true},
		"only its log has seen the right clock": {beginsRight: true, restartsBehind: true, restartsRight: true},
	} {
		t.Run(name, func(t *testing.T) {
			clock := newClock()
			o := replicaOptions(memfs.NewCrashable(1), clock, false).with(func(o *Options) { o.Reserved = 5 * time.Hour })
			s := mustOpen(t, o)
			defer func() { mustClose(t, s) }()
			step := func(by time.Duration, restarts bool) {
				if !restarts {
					clock.add(by)
					return
				}
				mustClose(t, s)
				clock.add(by)
				s = mustOpen(t, o)
			}
			if c.beginsRight {
				putNamed(t, s, "before", 20)
			}
			slip(t, s, clock)
			step(-behindBy, c.restartsBehind)
			putNamed(t, s, "young", 20)
			cleanNow(t, s)
			step(behindBy, c.restartsRight)
			cleanNow(t, s)
			correct(t, s)
			cleanNow(t, s)
			if first, _ := s.Range(); first != 0 {
				t.Fatalf("the log begins at %d", first)
			}
			passHours(t, s, clock, 7)
			if first, _ := s.Range(); first == 0 {
				t.Error("the messages do not expire in their time")
			}
		})
	}
}

func TestClockThatIsSetDuringAPassExpiresNothing(t *testing.T) {
	for _, step := range []time.Duration{wrongBy, -wrongBy} {
		for nth := range int64(12) {
			clock := newClock()
			var left atomic.Int64 // readings before the step
			s := mustOpen(t, replicaOptions(memfs.NewCrashable(1), clock, false).with(func(o *Options) {
				o.Now = func() int64 {
					if left.Add(-1) == 0 {
						clock.add(step)
					}
					return clock.now()
				}
			}))
			putNamed(t, s, "young", 20)
			clock.add(-wrongBy)
			cleanNow(t, s)
			clock.add(max(-step, 0))
			left.Store(nth + 1)
			cleanNow(t, s)
			if first, _ := s.Range(); first != 0 {
				t.Errorf("a step of %v at reading %d expires the log up to %d", step, nth, first)
			}
			mustClose(t, s)
		}
	}
}

func TestCorrectionsOfAnotherLogExpireNothing(t *testing.T) {
	clock, theirs, ours := newClock(), memfs.NewCrashable(1), memfs.NewCrashable(1)
	other := mustOpen(t, replicaOptions(theirs, clock, false))
	putNamed(t, other, "theirs", 20)
	slip(t, other, clock)
	correct(t, other)
	cleanNow(t, other)
	mustClose(t, other)
	clock.add(wrongBy / 2)
	s := mustOpen(t, replicaOptions(ours, clock, false))
	putNamed(t, s, "ours", 40)
	mustClose(t, s)

	name := statefile.StoreTimes.PathIn(testDir)
	data, err := readFile(theirs, name)
	must(t, errors.Join(err, ours.MkdirAll(filepath.Dir(name)), writeNew(ours, name, data)))
	s = mustOpen(t, replicaOptions(ours, clock, false))
	defer mustClose(t, s)
	cleanNow(t, s)
	if first, _ := s.Range(); first != 0 {
		t.Errorf("the log begins at %d", first)
	}
}

func TestCorrectedTimesAreSearchedEverywhere(t *testing.T) {
	fs, clock := memfs.NewCrashable(1), newClock()
	s, follower := mustOpen(t, replicaOptions(fs, clock, false)), openReplica(t, clock, true)
	passHours(t, s, clock, 1)
	slip(t, s, clock)
	passHours(t, s, clock, 4)
	correct(t, s)
	clock.add(time.Hour)
	passHours(t, s, clock, 2)
	copyLog(t, s, follower, 0, 1000)
	sameMessages(t, s, follower)
	must(t, follower.Replication().Lead(t.Context()))

	must(t, s.writeCheckpoint(t.Context(), false))
	cleanNow(t, follower)
	crashed := kill(s, fs)
	checkStore(t, crashed)
	for _, s := range []*Store{follower, mustOpen(t, replicaOptions(crashed, clock, false))} {
		for hour, want := range []message.QueueOffset{0, 10, 21, 31, 41, 51, 51, 61, 71} {
			wantOffsetAt(t, s, testStart+int64(hour)*time.Hour.Milliseconds(), want)
		}
		// The archive knows a record by its store time, which therefore must not change.
		stored, _ := s.StoreTimeAt("TopicTest", 0, 10)
		if counted, err := s.SearchTimeAt("TopicTest", 0, 10); counted != testStart+time.Hour.Milliseconds() || stored != counted+wrongBy.Milliseconds() {
			t.Errorf("a message of %d counts for %d: %v", stored, counted, err)
		}
		from := testStart + 6*time.Hour.Milliseconds()
		if got := queryBodies(t, s, "TopicTest", fmt.Sprint(from, "-3"), QueryOptions{From: from, To: from}); len(got) != 1 {
			t.Errorf("a query with a time finds %d messages", len(got))
		}
		if got := mustPut(t, s, keyed(0)).StoreTimestamp; got != clock.now() || s.Stats().TimesAhead != 0 {
			t.Errorf("a new message has the time %d, want %d", got, clock.now())
		}
		mustClose(t, s)
	}
}

func TestCorrectionOutlivesItsRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock := newClock()
		s, late := openReplica(t, clock, false), openReplica(t, clock, true)
		slip(t, s, clock)
		correct(t, s)
		passHours(t, s, clock, 3)
		clock.add(s.Tuning().Reserved)
		cleanNow(t, s)
		time.Sleep(3 * repeatInterval)
		first, _ := s.Range()
		copyLog(t, s, late, first, 1000)
		waitDispatched(t, late)
		if got := late.SearchTimes()(0, testStart+wrongBy.Milliseconds()); got != testStart || first == 0 {
			t.Errorf("with a log from %d on, the first message counts for %d", first, got)
		}
		if _, end, _ := s.QueueRange(storetime.Topic, 0); end != 2 {
			t.Errorf("there are %d records of corrections", end)
		}
	})
}

func TestCorrectionThatIsCutAgesNoLaterMessage(t *testing.T) {
	clock := newClock()
	s, follower := openReplica(t, clock, false), openReplica(t, clock, true)
	putNamed(t, s, "kept", 1)
	_, end := s.Range()
	slip(t, s, clock)
	correct(t, s)
	copyLog(t, s, follower, 0, 1000)
	cleanNow(t, follower)
	_, err := follower.Replication().Cut(t.Context(), end)
	must(t, errors.Join(err, follower.Replication().Lead(t.Context())))
	clock.add(time.Hour)
	putNamed(t, follower, "new", 1)
	wantOffsetAt(t, follower, clock.now(), 1)
}

func TestDamageAtACorrectionCutsNoLaterMessage(t *testing.T) {
	fs, clock := memfs.NewCrashable(1), newClock()
	o := smallOptions(fs, clock)
	s := mustOpen(t, o)
	slip(t, s, clock)
	putNamed(t, s, "ahead", 2)
	_, at := s.Range()
	correct(t, s)
	putNamed(t, s, "later", 3)
	mustClose(t, s)
	name := filepath.Join(testDir, "commitlog", strings.Repeat("0", 20))
	log, err := readFile(fs, name)
	must(t, err)
	log[at+4] ^= 0xFF
	must(t, errors.Join(fs.Remove(name), writeNew(fs, name, log)))
	_, err = Open(t.Context(), testDir, o)
	holds(t, err, "followed by 3 valid records")
}

func TestCorrectionThatWaitsForTheSlavesIsKnownToRecovery(t *testing.T) {
	fs, clock := memfs.NewCrashable(1), newClock()
	s := mustOpen(t, replicaOptions(fs, clock, false))
	defer mustClose(t, s)
	slip(t, s, clock)
	waitDispatched(t, s)
	_, end := s.Range()
	s.Replication().Confirm(end)
	_, err := s.CorrectTimes(t.Context())
	must(t, err)
	if s.watchTimes(); s.Stats().DispatchedTo != end || !storetime.MayFall(fs, testDir) {
		t.Errorf("with the log dispatched to %d of %d, nothing says that the times fall", s.Stats().DispatchedTo, s.log.End())
	}
}

func TestDelayedMessagesAcrossACorrection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, clock := memfs.NewCrashable(1), newClock()
		o := smallOptions(fs, clock).with(func(o *Options) { o.Timers = true })
		s := mustOpen(t, o)
		clock.add(wrongBy)
		mustPut(t, s, toTopic("D", "sent meanwhile", "TIMER_DELAY_SEC", "25", "UNIQ_KEY", "a"))
		retry := toTopic("%RETRY%G", "retry", "UNIQ_KEY", "a")
		retry.Properties = timer.RetryAfter(retry.Properties, 25_000)
		mustPut(t, s, retry)
		clock.add(-wrongBy)
		mustPut(t, s, toTopic("D", "level", "DELAY", "2"))
		mustPut(t, s, toTopic("D", "timer", "TIMER_DELAY_SEC", "20"))
		correct(t, s)
		_, err := s.CorrectTimes(t.Context())
		must(t, err)
		mustPut(t, s, toTopic("D", "later timer", "TIMER_DELAY_SEC", "30"))
		for range 40 {
			clock.add(time.Second)
			time.Sleep(time.Second)
		}
		must(t, s.writeCheckpoint(t.Context(), false))
		o.FS = kill(s, fs)
		s = mustOpen(t, o)
		defer mustClose(t, s)
		time.Sleep(time.Minute)
		if got := strings.Join(bodies(t, s, "D", 0, 0), ", "); got != "level, timer, sent meanwhile, later timer" {
			t.Errorf("delivered: %s", got)
		}
		if got := strings.Join(bodies(t, s, "%RETRY%G", 0, 0), ", "); got != "retry" {
			t.Errorf("retried: %s", got)
		}
		must(t, s.PendingTimers(t.Context(), "", func(m *message.Ext) error { return fmt.Errorf("%q is still pending", m.Body) }))
	})
}

func TestOnlyTheStoreWritesCorrections(t *testing.T) {
	s := openReplica(t, newClock(), false)
	if _, err := s.Put(t.Context(), toTopic(storetime.Topic, "\x01")); !errors.Is(err, ErrMessageIllegal) {
		t.Errorf("put: %v", err)
	}
	if ahead, err := s.CorrectTimes(t.Context()); ahead != 0 || err != nil || s.log.End() != 0 {
		t.Errorf("right times are corrected by %v: %v", ahead, err)
	}
}
