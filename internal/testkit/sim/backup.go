package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/internal/tools/backup"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// toolMemory keeps the buffers of the backup's tools small.
const toolMemory = 256 << 20

// openBackup opens the backup in a directory of the share.
func (g *group) openBackup(dir string) *backup.Backup { return backup.New(g.location(dir), toolMemory) }

// location opens a directory of the share for a tool.
func (g *group) location(dir string) objects.Store {
	if w, ok := g.world.(VirtualWorld); ok {
		if bucket := w.Bucket(dir); bucket != nil {
			return objects.Corrected(bucket)
		}
	}
	fsys, _ := g.world.Share()
	return objects.Dir(fsys, dir)
}

// sharedArchive returns nil for an archive in the store's directory.
func (g *group) sharedArchive() objects.Store {
	if !g.plan.has(Archive) {
		return nil
	}
	return g.location(g.shared("archive"))
}

// awaitBackup waits until the continuous backup has a copy of what the master has now, and
// returns its time.
func (g *group) awaitBackup() (at int64) {
	var p *probe
	g.eventually(model.Restoring, func() (err error) {
		if g.replaceForeignBackup() {
			p = nil
		}
		for p == nil {
			if p, err = g.sendProbe(0); err != nil {
				p = nil
				g.awaitHealth()
			}
		}
		newest, err := g.openBackup(g.backup).Newest(context.Background())
		if err != nil {
			return err
		}
		at = newest.Moment()
		if newest.LogEnd <= p.message.At || at < p.sent.Add(g.master.skew).UnixMilli() {
			return fmt.Errorf("the newest copy of the back-up is of %s, and lacks %v", time.UnixMilli(at).Format(model.Clock), p.message)
		}
		return nil
	})
	return at
}

// awaitWholeCopy waits until the master tells of a new copy that lacks no archived message. One that
// could not read its archive tries again only after a pause, which a jump of the clocks does not shorten.
func (g *group) awaitWholeCopy() {
	begin := time.Now()
	_ = g.poll(patience, func() error { // checkBackup names what is still lacking afterwards
		waited := time.Since(begin)
		info, err := g.ownRuntimeInfo(g.master)
		if err != nil {
			return err
		}
		age, err := strconv.ParseInt(info[ownfield.BackupAge], 10, 64)
		if err == nil && age > waited.Milliseconds() {
			err = fmt.Errorf("the newest whole copy is %d ms old", age)
		}
		return err
	})
	base.ReachedIf(time.Since(begin) > 5*time.Second, "last-copy-waits-for-the-archive") // several intervals of the backup
}

// replaceForeignBackup names a new location, as a master asks that has gone back so far that
// the backup has nothing in common with its log.
func (g *group) replaceForeignBackup() bool {
	g.mu.Lock()
	isRefused := g.reports.foreignBackup == g.backup
	g.mu.Unlock()
	if !isRefused {
		return false
	}
	if newest, err := g.openBackup(g.backup).Newest(context.Background()); err != nil || !g.mayHaveLostEndOf(newest, newest) {
		return false
	}
	g.use(model.BackupBreak)
	g.note(g.name, "gets a new location for its back-up")
	g.setBackup(g.newBackupLocation())
	for _, h := range g.brokers {
		h.stop()
		g.awaitHealth()
	}
	return true
}

func (g *group) newBackupLocation() string {
	return filepath.Join(filepath.Dir(g.backup), fmt.Sprint("backup-", g.name, "-", g.lastID.Add(1)))
}

// moments returns some times in ms, in order, to which the backup's last series can be restored.
// The last is that of the newest copy. It also checks the breaks between the series.
func (g *group) moments(r *rand.Rand, count int) (moments []int64) {
	series, err := g.openBackup(g.backup).List(context.Background())
	g.must(model.Restoring, err)
	for i, s := range series[1:] {
		g.must(model.Restoring, g.checkBreak(series[i].Last, s.First))
	}
	first, last := series[len(series)-1].First.Moment(), series[len(series)-1].Last.Moment()
	acknowledged := g.ledger.Acknowledgements(faultsTopic)
	for range min(count-1, len(acknowledged)) { // a group that has gone back may have none
		at := max(pick(r, acknowledged...).Answered.UnixMilli(), g.preparedAt)
		if at >= first || g.ledger.ClockError() <= time.Minute { // otherwise first may be the time of a wrong clock
			moments = append(moments, min(max(at, first), last))
		}
	}
	slices.Sort(moments)
	return append(moments, last)
}

// checkBackup restores the backup of a stopped group to some moments of the run, and to its end.
// It prunes what is older than each.
func (n *nemesis) checkBackup(g *group) {
	ctx, b := context.Background(), g.openBackup(g.backup)
	checked, err := b.Check(ctx)
	g.must(model.Restoring, err)
	for _, f := range checked.Findings {
		if !g.explainsLack(f.Detail) {
			g.must(model.Restoring, fmt.Errorf("the back-up is damaged from copy %d on: %s", f.Point, f.Detail))
		}
	}
	var restored volume
	for _, by := range g.moments(n.random, 3) {
		restored = volume{memfs.New(), "/restored"}
		_, err := b.Prune(ctx, func(c *backup.Point) bool { return c.Time >= by }, false)
		g.must(model.Restoring, err)
		result, err := g.restoreTo(b, backup.RestoreOptions{Out: restored.dir, Time: by, Store: store.Options{FS: restored.fs}})
		if err == nil && len(result.Damage) > 0 {
			err = fmt.Errorf("the restored store is damaged: %s", result.Damage[0])
		}
		g.must(model.Restoring, err)
		g.must(model.Restoring, restored.withStore(func(s *store.Store) error {
			return g.ledger.CheckRestored(faultsTopic, result.Time, func(queue int, offset int64) (string, bool) { return idAt(s, queue, offset) })
		}))
	}
	g.must(model.Restoring, errors.Join(restored.verify(), diff(g.master.volume(), restored, true, !g.hasSkippedIndex)))
}

// lackBeforeLog is how a backup reports archived messages that it could not copy.
var lackBeforeLog = regexp.MustCompile(`^topic (\S+), queue \d+: the restore point is missing the offsets [^:]*, which are older than its log$`)

// explainsLack reports whether a backup's report repeats a true finding of the doctor: the archive of
// that topic lacks messages, so no copy can have them.
func (g *group) explainsLack(report string) bool {
	m := lackBeforeLog.FindStringSubmatch(report)
	if m == nil || !g.explains(doctor.Finding{Cause: doctor.ArchiveLacks, Topic: m[1]}) {
		return false
	}
	g.use(model.TrueFinding)
	return true
}

// idAt returns the id at an offset of Faults, and whether the offset is before the queue's end. The
// id is "" outside of the queue, and the error's text for a message that cannot be read.
func idAt(s *store.Store, queue int, offset int64) (id string, beforeEnd bool) {
	first, end, _ := s.QueueRange(faultsTopic, int32(queue)) // a missing queue is empty
	if offset < int64(first) || offset >= int64(end) {
		return "", offset < int64(end)
	}
	at, err := s.PhysicalOffsetOf(faultsTopic, int32(queue), message.QueueOffset(offset))
	m, readErr := s.MessageAt(at)
	if err = cmp.Or(err, readErr); err != nil {
		return err.Error(), true
	}
	return idOf(m), true
}

// backUpStopped takes a backup from the directory of a stopped master. The tool may reject, but
// it must not copy a message that the group has not confirmed.
func (n *nemesis) backUpStopped(h *host) {
	n.bounce(h, func() {
		h.stop()
		ctx, own, restored := context.Background(), h.volume(), volume{memfs.New(), "/restored"}
		b := backup.New(objects.Dir(restored.fs, "/backup"), toolMemory)
		b.Archive = n.sharedArchive()
		if _, err := b.Take(ctx, own.dir, store.Options{FS: own.fs, ReadOnly: true, Live: true, NoDelay: true}); err != nil {
			n.note("the back-up is refused:", err)
			return
		}
		b.Archive = nil
		_, err := b.Restore(ctx, backup.RestoreOptions{Out: restored.dir, Store: store.Options{FS: restored.fs}})
		n.must(model.Restoring, err)
		n.must(model.Restoring, restored.withStore(func(s *store.Store) (err error) {
			for _, q := range s.TopicQueues(faultsTopic) {
				id, _ := idAt(s, int(q.QueueID), int64(q.MaxOffset)-1)
				err = errors.Join(err, n.ledger.CheckConfirmed(id, "the back-up"))
			}
			return err
		}))
	})
}

// restoreGroup loses all disks of a group, restores one member to a moment, and starts the members
// in any order.
func (n *nemesis) restoreGroup(*host) {
	if n.backup == "" {
		return
	}
	n.awaitBackup()
	by := pick(n.random, n.moments(n.random, 2)...)
	if lacks := n.lacksAt(by); len(lacks) > 0 { // as after forced cleaning, or while a new location is filled
		n.note("no restore, since the copy lacks", strings.Join(lacks, ", "))
		return
	}
	first := pick(n.random, n.electable()...)
	order := slices.Clone(n.brokers)
	n.random.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	for _, h := range n.brokers {
		h.kill()
		h.emptyDisk()
	}
	n.goBack(model.Restore, n.restore(first, by), func() {
		n.setBackup(n.newBackupLocation())
		n.setMaster(first)
		if n.plan.isControlled() {
			n.forget(n.machines...)
		}
		n.epoch, n.wasPutBack, n.home = 0, true, ""
		restoredEnd := first.logEnd()
		for _, h := range order {
			n.note(h.name, "starts")
			h.start()
			n.pause(pick(n.random, 100*time.Millisecond, 3*time.Second))
		}
		// As in the manual, nothing is sent while an empty member is the master, and nobody elects the restored one.
		// A member that was elected empty stays the master if it has fetched the whole log before it began.
		n.eventually(healing, func() (err error) {
			for _, h := range n.brokers {
				if h == first || restoredEnd > 0 && h.logEnd() >= restoredEnd {
					if _, err = n.operator.masterStatus(h.Addr); err == nil {
						break
					}
				}
			}
			return err
		})
		n.settleAt(n.awaitHealth().Site)
	})
	base.Reached("group-is-restored")
}

// lacksAt returns what a restore to a time says that it lacks.
func (g *group) lacksAt(by int64) []string {
	b := g.openBackup(g.backup)
	b.Archive = g.sharedArchive()
	result, err := g.restoreTo(b, backup.RestoreOptions{Out: "/restored", Time: by, Store: store.Options{FS: memfs.New()}})
	g.must(model.Restoring, err)
	return result.Lacks
}

// restore returns the time from which the restored store may lack messages and changes.
func (n *nemesis) restore(h *host, by int64) (since time.Time) {
	b, own := n.openBackup(n.backup), h.volume()
	b.Archive = n.sharedArchive()
	o := backup.RestoreOptions{Out: own.dir, Time: by, ShareArchive: b.Archive != nil && n.chance(3), Store: store.Options{FS: own.fs}}
	n.count(h, "to", time.UnixMilli(by).Format(model.Clock), map[bool]string{true: "with --share-archive"}[o.ShareArchive])
	n.must(tools, vfs.RemoveAll(own.fs, own.dir))
	result, err := n.restoreTo(b, o)
	n.must(model.Restoring, err)
	base.ReachedIf(o.ShareArchive, "restored-with-shared-archive")
	base.ReachedIf(n.hasCleanedByForce(), "restored-after-forced-cleaning")
	return slices.MinFunc([]time.Time{n.ledger.Earliest(by), n.ledger.Earliest(result.Tables.Moment())}, time.Time.Compare)
}
