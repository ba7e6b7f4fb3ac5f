package backup

import (
	"context"
	"log/slog"
	"math"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

const testInterval = 4 * time.Second

// A member is a store with a continuous backup, in virtual time.
type member struct {
	*source
	*Continuous
	target     *target
	archive    *objectstest.Faulty
	epoch      atomic.Int32 // negative: it is a slave
	keep       atomic.Int64
	verifyTime atomic.Int64
	stop       func() bool

	mu     sync.Mutex
	logged strings.Builder
}

func (m *member) Write(p []byte) (int, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.logged.Write(p)
}

func (m *member) wantLogged(text string) {
	m.t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	if !strings.Contains(m.logged.String(), text) {
		m.t.Fatalf("%q is not in the log:\n%s", text, m.logged.String())
	}
}

func startMember(s *source, on *target, name string, epoch int32, before ...func(*member)) *member {
	m := &member{source: s, target: targetOn(s.t, on.disk, on.disk), archive: objectstest.Wrap(objects.Dir(s.disk, "/store/archive"))}
	m.Continuous = NewContinuous(m.target.Backup)
	m.epoch.Store(epoch)
	m.keep.Store(-1)
	for _, prepare := range before {
		prepare(m)
	}
	m.Start(Env{
		Store: s.Store, InGroup: epoch != 0, Broker: name, Log: slog.New(slog.NewTextHandler(m, nil)),
		Role:     func() (bool, int32) { return m.epoch.Load() >= 0, m.epoch.Load() },
		Readable: func() bool { return true }, SaveTables: func() error { return nil },
		Archived:   func() []archive.Holding { return s.holdings(m.archive) },
		VerifyTime: func() time.Duration { return time.Duration(m.verifyTime.Load()) },
		Interval:   func() time.Duration { return testInterval }, Keep: func() time.Duration { return time.Duration(m.keep.Load()) },
	})
	m.stop = sync.OnceValue(func() bool { return m.Stop(s.t.Context(), time.Second) })
	s.t.Cleanup(func() { m.stop() })
	synctest.Wait()
	return m
}

func intervals(n int) {
	time.Sleep(time.Duration(n) * testInterval)
	synctest.Wait()
}

func inBubble(t *testing.T, test func(t *testing.T, s *source, b *target)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) { test(t, newSource(t), newTarget(t)) })
}

func TestContinuousBackupFollowsTheLog(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 0)
		for range 5 {
			s.put("T", 9)
			intervals(1)
			b.wantPoint(0, s.contents())
			if st := m.Status(); st != (Status{}) {
				t.Fatalf("status %+v", st)
			}
		}
		s.put("T", 1)
		if !m.stop() {
			t.Error("there was no last copy")
		}
		b.wantPoint(0, s.contents())
		b.wantValid()
		if runs := b.points()[6].Runs; len(runs) != 1 {
			t.Errorf("one writer has made the runs %v", runs)
		}
	})
}

func TestEveryRequestOfAContinuousBackupFails(t *testing.T) {
	t.Parallel()
	for _, fault := range []objectstest.Fault{objectstest.Fail, objectstest.LoseResponse, objectstest.Damage} {
		for n, hit := 1, true; hit; n += tier.Pick(7, 1) {
			synctest.Test(t, func(t *testing.T) {
				s, b := newSource(t), newTarget(t)
				m := startMember(s, b, "C/a", 0)
				m.keep.Store(int64(testInterval))
				rule := m.target.faults.Inject(objectstest.Rule{Nth: n, Count: 1, Fault: fault})
				for range 2 {
					s.put("T", 12)
					intervals(1)
				}
				hit = rule.Hits() > 0
				rule.Remove()
				s.put("T", 12)
				intervals(3)
				b.wantValid()
				b.wantPoint(0, s.contents())
				b.wantNoGarbage()
				if m.Status().Breaks > 0 || m.Status().Age > 0 {
					t.Fatalf("fault %d at request %d: %+v", fault, n, m.Status())
				}
			})
		}
	}
}

func TestAbsentPlaceHoldsTheLogAndNothingElse(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		s.put("T", 40)
		m := startMember(s, b, "C/a", 0)
		copied := m.KeepFrom()
		if _, end := s.Range(); copied < end-600 || copied >= end {
			t.Errorf("it keeps the log from %d, which ends at %d", copied, end)
		}
		rule := m.target.faults.Inject(objectstest.Rule{})
		s.put("T", 100)
		intervals(10)
		if st := m.Status(); st.Age != 10*testInterval || st.Failures != 10 || m.KeepFrom() != copied {
			t.Errorf("status %+v, and the log is kept from %d", st, m.KeepFrom())
		}
		m.wantLogged("cannot back up")

		s.expire() // as for a full disk
		rule.Remove()
		intervals(1)
		if st := m.Status(); st.Age != 0 || st.Breaks != 1 {
			t.Errorf("status %+v", st)
		}
		m.wantLogged("messages expired before they were copied")
		b.wantPoint(0, s.contents())

		m.target.faults.Inject(objectstest.Rule{Fault: objectstest.Hang})
		intervals(1)
		if began := time.Now(); m.stop() || time.Since(began) != time.Second {
			t.Errorf("stopping took %v", time.Since(began))
		}
	})
}

func TestLongUploadGoesOnWhereItFailed(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 0)
		m.target.workers = 1 // a second one could send any number of blocks before it learns of the failure
		s.put("T", 200)
		m.target.faults.ResetCounts()
		m.target.faults.Inject(objectstest.Rule{Ops: objectstest.Create, Name: blocksDir, Nth: 30, Count: 1})
		intervals(2)
		c := b.points()[1]
		if sent, need := m.target.faults.Counts().Creates, len(c.pieces(0, c.LogEnd)); sent > need+15 {
			t.Errorf("%d objects were sent for %d", sent, need)
		}
		b.wantPoint(0, s.contents())
	})
}

func TestUnconfirmedRecordsAreNotCopied(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		s.put("T", 3)
		m, confirmed := startMember(s, b, "C/a", 0), s.contents()
		_, end := s.Range()
		s.Replication().Confirm(end)
		_, err := s.Put(t.Context(), &message.Message{Topic: "T", Body: []byte("unconfirmed")})
		must(t, err)
		s.writeTable("replicas.json", "{}")
		taken := make(chan error)
		go func() {
			_, err := s.try(b)
			taken <- err
		}()
		intervals(10)
		b.wantPoint(0, confirmed)
		m.wantLogged("have not acknowledged")
		m.stop()
		s.Replication().Confirm(math.MaxInt64)
		must(t, <-taken)
		b.wantPoint(0, s.contents())
	})
}

func TestOldCopiesGoByTheTimeThatBrokersRan(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 0)
		m.keep.Store(int64(5 * testInterval))
		for i := range 30 {
			if s.put("T", 10); i%10 == 9 {
				intervals(1)
				s.expire() // the clock jumps by 100 hours
			}
			intervals(1)
			if n := len(b.points()); i >= 5 && n != 6 {
				t.Fatalf("%d copies after %d intervals", n, i+1)
			}
		}
		b.wantNoGarbage()
		m.stop()
		intervals(100)
		s.clock.Add(1000 * 3600_000)
		m = startMember(s, b, "C/a", 0)
		m.keep.Store(int64(5 * testInterval))
		intervals(1)
		if n := len(b.points()); n < 6 {
			t.Errorf("%d copies are left after a long stop", n)
		}
		b.wantValid()
	})
}

func TestNewMasterContinuesOrForks(t *testing.T) {
	for name, lost := range map[string]int{"whole log": 0, "lost end": 12} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, s *source, b *target) {
				old := startMember(s, b, "C/a", 1)
				s.put("T", 40)
				intervals(1)
				next := startMember(s.twin(), b, "C/a", -1)
				if next.KeepFrom() != old.KeepFrom() || next.Status().Age != 0 {
					t.Errorf("the slave keeps the log from %d, and has %+v", next.KeepFrom(), next.Status())
				}
				s.put("T", lost)
				intervals(1)
				last, before := b.points()[2], s.contents()

				next.epoch.Store(2) // the old master does not know
				next.put("T", 20)
				intervals(3)
				b.wantPoint(0, next.contents())
				b.wantPoint(last.Number, before)
				b.wantValid()
				old.wantLogged("a master of epoch 2")
				head, err := b.Newest(t.Context())
				must(t, err)
				if forked := head.Break == Fork; forked != (lost > 0) || head.Runs[0].Name != last.Runs[0].Name {
					t.Errorf("the newest copy is %+v", head)
				}
				_, err = b.keepNewest(1)
				must(t, err)
				b.wantNoGarbage()
				b.wantPoint(0, next.contents())
			})
		})
	}
}

func TestMasterThatIsDeposedDuringACopyDropsIt(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 1)
		s.put("T", 20)
		rule := m.target.faults.Inject(objectstest.Rule{Ops: objectstest.Create, Fault: objectstest.Hang})
		intervals(1)
		m.epoch.Store(-1)
		rule.Remove()
		intervals(1)
		if n := len(b.points()); n != 1 {
			t.Errorf("%d copies", n)
		}
	})
}

func TestSecondBrokerOnOnePlace(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		first := startMember(s, b, "C/a", 0)
		s.put("T", 10)
		intervals(1)
		twin := s.twin()
		s.put("T", 10)
		intervals(1)
		twin.put("T", 5)
		time.Sleep(testInterval / 2)
		clone := startMember(twin, b, "C/a", 0)
		others := map[string]*member{
			"is a copy of that one's":  clone,
			"the backup of broker C/a": startMember(s.twin(), b, "C/b", 0),
			"another commit log":       startMember(openSource(t, memfs.New(), testStart), b, "C/a", 0),
			"was restored":             startMember(openSource(t, b.restore(RestoreOptions{}), s.clock.Load()), b, "C/a", 0),
		}
		intervals(10)
		for says, m := range others {
			if n := m.target.faults.Counts(); !strings.Contains(m.Status().Error, says) || n.Creates+n.Deletes > 0 || m.Status().Age < 10*testInterval {
				t.Errorf("%s: %+v, %+v", says, n, m.Status())
			}
		}
		b.wantPoint(0, s.contents())

		// The clone knows that it is a copy, so it does not take over while the first is restarted.
		first.stop()
		intervals(2 * stalledToFork)
		b.wantPoint(0, s.contents())
	})
}

func TestPlaceThatWasEmptiedGetsAWholeCopy(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		s.put("T", 30)
		m := startMember(s, b, "C/a", 0)
		intervals(2)
		for _, name := range b.names("") {
			must(t, b.objects.Delete(t.Context(), name))
		}
		intervals(2)
		m.wantLogged("has been deleted")
		b.wantValid()
		b.wantPoint(0, s.contents())
	})
}

func TestDamageOnTheDiskReplacesNoGoodCopy(t *testing.T) {
	t.Parallel()
	for _, location := range []int64{2, 34, 92} { // size, position and body of a record
		synctest.Test(t, func(t *testing.T) {
			s, b := newSource(t), newTarget(t)
			m := startMember(s, b, "C/a", 0)
			for range 30 {
				s.put("T", 1)
				intervals(1)
				s.flip(int64(m.KeepFrom()) + location) // the last record of the restore point
			}
			intervals(1)
			if c, err := b.Newest(t.Context()); err != nil || c.Number != 32 || c.Since != 1 {
				t.Fatalf("%+v, %v", c, err)
			}
			b.wantValid()
		})
	}
}

func TestDamagedRecordIsFetchedFromAReplica(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 1)
		s.put("T", 20)
		replica, want := s.twin(), s.contents()
		s.flip(92)
		intervals(3)
		m.wantLogged("the record is corrupt")
		s.Replication().RestoreFrom(func(context.Context) []store.RecordSource {
			return []store.RecordSource{func(_ context.Context, at message.PhysicalOffset) []byte {
				_, record, _ := replica.Replication().RecordAt(at)
				return record
			}}
		})
		intervals(1)
		b.wantPoint(0, want)

		_, end := s.Range()
		s.put("T", 3)
		s.flip(int64(end) + 92) // the replica lacks this one
		intervals(int(damagePatience/testInterval) + 1)
		m.wantLogged("has copied corrupt records")
		if age := m.Status().Age; age != 0 {
			t.Errorf("the back-up is %v behind", age)
		}
	})
}

func TestOutageDoesNotAgeTheCopies(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 0)
		m.keep.Store(int64(100 * testInterval))
		intervals(5)
		away := m.target.faults.Inject(objectstest.Rule{})
		intervals(200)
		away.Remove()
		intervals(2)
		if oldest := b.points()[0].Number; oldest != 1 {
			t.Errorf("the copies before number %d were pruned", oldest)
		}
	})
}

func TestClockThatGoesBackIsReported(t *testing.T) {
	inBubble(t, func(t *testing.T, s *source, b *target) {
		m := startMember(s, b, "C/a", 0)
		s.clock.Add(-3600_000)
		s.put("T", 1)
		intervals(1)
		m.wantLogged("the clock has gone back")
		b.wantPoint(2, s.contents())
	})
}
