package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func withBackup(t testing.TB, dir string) func(*Options) {
	return func(o *Options) {
		if err := o.Set("backupLocation", "/backup"); err != nil {
			t.Fatal(err)
		}
		o.Dir, o.Logger = dir, nil
	}
}

// restoreTo makes the store dir of the backup on a disk, as of a time in ms or the newest copy.
func restoreTo(t testing.TB, disk vfs.FS, dir string, ms int64) {
	t.Helper()
	r, err := backup.New(objects.Dir(disk, "/backup"), 0).Restore(t.Context(), backup.RestoreOptions{Out: dir, Time: ms, Store: store.Options{FS: disk}})
	if err != nil || len(r.Damage)+len(r.Lacks) > 0 {
		t.Fatalf("restore: %v, %v, %v", r.Damage, r.Lacks, err)
	}
}

// storedTexts returns the bodies of a queue with their store times.
func storedTexts(t testing.TB, s *store.Store, topic string, queue int32) (texts []string, times []int64) {
	t.Helper()
	for _, q := range s.TopicQueues(topic) {
		for off := q.MinOffset; off < q.MaxOffset && q.QueueID == queue; off++ {
			at, _ := s.PhysicalOffsetOf(topic, queue, off) // MessageAt fails then
			m, err := s.MessageAt(at)
			if err != nil {
				t.Fatal(err)
			}
			texts, times = append(texts, string(m.Body)), append(times, m.StoreTimestamp)
		}
	}
	return texts, times
}

func TestBrokerUnderLoadIsRestoredToThreeMoments(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, withBackup(t, "/store"))
		r.CreateTopic("T", 3)
		r.UpdateGroup("G", func(*remoting.GroupConfig) {})
		began := time.Now()
		var load sync.WaitGroup
		for queue := range int32(3) {
			p := r.newPeer("")
			load.Go(func() {
				for i := int64(0); time.Since(began) < 30*time.Second; i++ {
					p.Send("T", queue, fmt.Sprint(queue, " ", i))
					if err := p.Commit("G", "T", queue, i).Err(); err != nil {
						t.Error(err)
					}
					if age := r.b.backup.Status().Age; age > 10*time.Second {
						t.Errorf("the back-up is %v behind", age)
					}
					time.Sleep(time.Duration(50+7*queue) * time.Millisecond)
				}
			})
		}
		load.Wait()
		for i, after := range []time.Duration{5001 * time.Millisecond, 13500 * time.Millisecond, 27777 * time.Millisecond} {
			dir, by := name("/restored", i), began.Add(after).UnixMilli()
			restoreTo(t, r.b.opts.FS, dir, by)
			back := startRig(t, withBackup(t, dir), func(o *Options) { o.FS = r.b.opts.FS })
			for queue := range int32(3) {
				all, times := storedTexts(t, r.b.store, "T", queue)
				n, _ := slices.BinarySearch(times, by+1)
				if got, _ := storedTexts(t, back.b.store, "T", queue); n == 0 || !slices.Equal(got, all[:n]) {
					t.Errorf("after %v queue %d has %d messages, want %d", after, queue, len(got), n)
				}
				// The offsets are at most one interval older, in which a queue gets 80 messages.
				if off, err := back.Offset("G", "T", queue); err != nil || off >= int64(n) || off < int64(n)-82 {
					t.Errorf("after %v the offset of queue %d is %d of %d: %v", after, queue, off, n, err)
				}
			}
		}
	})
}

func TestWhatWaitsIsRestored(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	for _, how := range []string{"copy", "time", "command"} {
		t.Run(how, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testWhatWaitsIsRestored(t, how) })
		})
	}
}

func testWhatWaitsIsRestored(t *testing.T, how string) {
	const levels = "1s 2s 3s 4s 70s"
	r := startWithUsers(t, func(o *Options) {
		o.Store.DelayLevels = levels
		if how != "command" {
			withBackup(t, "/store")(o)
		}
	})
	disk := r.b.opts.FS
	r.newUser("reader", "Topic:T Get")
	for _, topic := range []string{"T", "Timers", "Delays", "Tx"} {
		r.CreateTopic(topic, 1)
	}
	time.Sleep(4100 * time.Millisecond) // the tables of a restored time are from here
	r.Send("Timers", 0, "delivered", "TIMER_DELAY_MS", "1000")
	r.Send("Timers", 0, "pending", "TIMER_DELAY_SEC", "100")
	r.Send("Delays", 0, "delivered", "DELAY", "1")
	r.Send("Delays", 0, "pending", "DELAY", "5")
	r.CommitTx(r.Begin("Tx", "committed"))
	r.RollbackTx(r.Begin("Tx", "rolled back"))
	open := r.Begin("Tx", "open")
	for _, text := range []string{"acknowledged", "in flight", "new"} {
		r.Send("T", 0, text)
	}
	r.dispatched()
	popped, err := r.b.ops.Pop(t.Context(), pop.Request{Group: "G", Topic: "T", MaxMessages: 2, Invisible: 50 * time.Second})
	if err != nil || r.b.ops.Ack(t.Context(), "G", "T", popped.Messages[0].Handle) != nil {
		t.Fatal(err)
	}
	time.Sleep(3 * time.Second)
	var by int64
	switch how {
	case "time":
		by = time.Now().UnixMilli()
		fallthrough
	case "copy":
		time.Sleep(2 * time.Second)
	default:
		if _, err := backup.New(objects.Dir(disk, "/backup"), 0).Take(t.Context(), "/store", store.Options{FS: disk, DelayLevels: levels}); err != nil {
			t.Fatal(err)
		}
	}
	restoreTo(t, disk, "/restored", by)

	back := startWithUsers(t, withBackup(t, "/restored"), func(o *Options) { o.FS, o.Store.DelayLevels = disk, levels })
	back.as("reader").Answered(0, remoting.ReqGetMaxOffset, "", "topic", "T", "queueId", "0")
	back.as("reader").Answered(denied, remoting.ReqGetMaxOffset, "", "topic", "Tx", "queueId", "0")
	wantPopped := func(want string) {
		t.Helper()
		var got []string
		for _, m := range back.Pop(PopHeader("T", 10)) {
			got = append(got, string(Records(t, m.Record)[0].Body))
			if err := back.b.ops.Ack(t.Context(), "G", "T", m.Handle); err != nil {
				t.Error(err)
			}
		}
		if strings.Join(got, ",") != want {
			t.Errorf("popped %q, want %q", got, want)
		}
	}
	wantPopped("new")
	back.wantOpen(1)
	back.CommitTx(open)
	back.wantVisible("Tx", "committed", "open")
	time.Sleep(5 * time.Second)
	back.wantVisible("Timers", "delivered")
	back.wantVisible("Delays", "delivered")
	time.Sleep(100 * time.Second)
	back.wantVisible("Timers", "delivered", "pending")
	back.wantVisible("Delays", "delivered", "pending")
	wantPopped("in flight")
	if age := back.b.backup.Status().Age; age < 100*time.Second {
		t.Errorf("the restored broker has written to the old back-up %v ago", age)
	}
}

func TestRetentionWaitsForTheBackup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := memfs.New()
		faults := faultfs.New(disk)
		r := startRig(t, withBackup(t, "/store"), func(o *Options) {
			o.FS, o.Store.CommitLogFileSize, o.Store.Reserved, o.Store.CleanInterval = faults, 4096, time.Second, -1
		})
		fillAndClean := func() int {
			for range 10 {
				r.Send("T", 0, strings.Repeat("x", 1000))
			}
			time.Sleep(5 * time.Second)
			removed, err := r.b.store.Clean(t.Context(), store.CleanOptions{AnyHour: true})
			if err != nil {
				t.Fatal(err)
			}
			return len(removed)
		}
		if fillAndClean() == 0 {
			t.Error("nothing has expired after its copy")
		}
		away := faults.Fail(faultfs.OpCreate, "/backup/*/*", objects.ErrNotFound)
		if n := fillAndClean(); n > 0 || r.b.backup.Status().Age < 5*time.Second {
			t.Errorf("%d files were removed before their copy; %+v", n, r.b.backup.Status())
		}
		disk.SetUsage(&vfs.Usage{Total: 100, Used: 87, Free: 13})
		if n := fillAndClean(); n > 0 {
			t.Errorf("a full disk has taken %d files before their copy", n)
		}
		forceCleaning(t, r.b)
		if fillAndClean() == 0 {
			t.Error("forced cleaning removes nothing")
		}
		away.Remove()
		disk.SetUsage(nil)
		time.Sleep(5 * time.Second)
		if st := r.b.backup.Status(); st.Breaks != 1 || st.Age > 4*time.Second {
			t.Errorf("status %+v", st)
		}
		r.Send("T", 0, "last")
		r.Peer.Close()
		stopBroker(t, r.b)
		restoreTo(t, disk, "/restored", 0)
		back := startRig(t, func(o *Options) { o.FS, o.Dir, o.Store.CommitLogFileSize = disk, "/restored", 4096 })
		if got := back.Bodies("T", 0, 40); !slices.Equal(got, []string{"last"}) {
			t.Errorf("the message before the shutdown: %q", got)
		}
	})
}

func TestBadBackupLocationIsRefused(t *testing.T) {
	for _, location := range []string{"gs://bucket", "/archive"} {
		o := Options{Dir: "/store", FS: memfs.New()}
		if err := errors.Join(o.Set("backupLocation", location), o.Set("archiveLocation", "/archive")); err != nil {
			t.Fatal(err)
		}
		if _, err := tryRig(o); err == nil || !strings.Contains(err.Error(), "backupLocation") {
			t.Errorf("%s: got %v", location, err)
		}
	}
}

// startOnSharedDisk starts a member under a controller whose backup is on the same disk as the stores.
func (g *replicaGroup) startOnSharedDisk(disk *memfs.FS, dir string) *groupMember {
	o := g.options(disk, asControlled+" backupLocation=/backup backupIntervalMillis=20")
	o.Dir = dir
	return g.startWith(o)
}

func (m *groupMember) awaitBackup() *backup.Point {
	m.t.Helper()
	var c *backup.Point
	m.until("the backup", func() bool {
		c, _ = backup.New(objects.Dir(m.b.opts.FS, "/backup"), 0).Newest(m.t.Context())
		return c != nil && c.LogEnd == m.logEnd() && c.Epoch == m.b.replica.Role().Epoch
	})
	return c
}

func TestGroupHasOneBackup(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		disk := memfs.New()
		a, b := g.startOnSharedDisk(disk, "/a"), g.startOnSharedDisk(disk, "/b")
		a.lead(1, 1)
		a.CreateTopic("T", 1)
		b.follow(2, a)
		a.agree(1, 2)
		a.Send("T", 0, "confirmed")
		a.awaitBackup()

		b.loseMaster(2)
		a.set("slaveTimeout", "1")
		a.sendOneway("unconfirmed")
		a.awaitLogged("have not acknowledged")
		b.lead(2, 2)
		b.Send("T", 0, "after the fail-over")
		if c := b.awaitBackup(); c.Since != 1 {
			t.Errorf("the back-up has a break: %+v", c)
		}
		stopBroker(t, a.b)
		stopBroker(t, b.b)

		// The group has stopped cleanly, so neither the restored master nor a slave that has copied it writes to that backup.
		restoreTo(t, disk, "/c", 0)
		c, d := g.startOnSharedDisk(disk, "/c"), g.startOnSharedDisk(disk, "/d")
		c.lead(3, 3)
		c.awaitBodies("confirmed", "after the fail-over")
		c.awaitLogged("this store was restored")
		d.follow(4, c)
		c.agree(3, 4)
		d.lead(4, 4)
		d.awaitLogged("name a new place in backupLocation")
	})
}

func TestCommandTakesOnlyConfirmedMessages(t *testing.T) {
	take := func(ctx context.Context, disk vfs.FS, unconfirmed bool) error {
		copies := backup.New(objects.Dir(memfs.New(), "/backup"), 0)
		copies.Unconfirmed = unconfirmed
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		copies.Progress = func(p store.Progress) {
			if strings.HasPrefix(p.Step, "waiting") {
				cancel()
			}
		}
		_, err := copies.Take(ctx, "/store", store.Options{FS: disk})
		return err
	}
	for role, pair := range map[string]func(*replicaGroup) (_, _ *groupMember){asSyncMaster: (*replicaGroup).pair, asControlled: (*replicaGroup).controlledPair} {
		runWithGroup(t, role, func(t *testing.T, g *replicaGroup) {
			master, slave := pair(g)
			master.Send("T", 0, "confirmed")
			slave.awaitBodies("confirmed")
			master.must(take(t.Context(), slave.stop(), false))

			master.set("slaveTimeout", "1")
			master.sendOneway("unconfirmed")
			disk := master.stop()
			if err := take(t.Context(), disk, false); err == nil || !strings.Contains(err.Error(), "--unconfirmed") {
				t.Errorf("a stopped member: %v", err)
			}
			master.must(take(t.Context(), disk, true))

			master.must(g.start(disk, role).b.store.Sync(t.Context()))
			if err := take(t.Context(), disk, false); !errors.Is(err, context.Canceled) {
				t.Errorf("the command has not waited for a member that has just started: %v", err)
			}
		})
	}
}
