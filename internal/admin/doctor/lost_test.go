package doctor

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/deletion"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// The locations are below a file.
var (
	blockedArchive = []string{"archiveLocation=/store/lock/archive"}
	blockedBackup  = []string{"backupLocation=/store/lock/backup", "backupIntervalMillis=20"}
	ownBackup      = []string{"backupLocation=/backup", "backupIntervalMillis=100"}
)

// tells reports whether the statistics of broker-a have an entry.
func (r *rig) tells(key string) bool {
	body, _, err := admin.AskWithAdditions[remoting.KVTable](r.Context(), r.Admin, r.a.Addr(), remoting.ReqGetBrokerRuntimeInfo, nil)
	r.check(err)
	return body.Table[key] != ""
}

// loseMessage stores two messages in queue 0 of T, and lets a full disk remove the first.
func (r *rig) loseMessage() {
	for range 2 {
		must(r.a.Store().Put(r.Context(), &message.Message{Topic: "T", Body: make([]byte, 600<<10)}))(r)
	}
	r.check(r.a.Store().WaitDispatched(r.Context()))
	r.check(r.a.UpdateSettings(r.Context(), remoting.Fields{{Name: "cleanFileForciblyEnable", Value: "true"}}))
	r.fs.SetUsage(&vfs.Usage{Total: 100, Used: 87, Free: 13})
	must(r.a.Store().Clean(r.Context(), store.CleanOptions{AnyHour: true}))(r)
	r.fs.SetUsage(nil)
}

func failToArchive(r *rig) func() {
	r.present.Store(true)
	r.ahead = 0
	r.reserve("720")
	r.await(func() bool { return r.tells(ownfield.ArchiveFailures) })
	return nil
}

func failToBackUp(r *rig) func() {
	r.await(func() bool { return r.tells(ownfield.BackupError) })
	return nil
}

func loseManifest(r *rig) func() {
	time.Sleep(time.Second)
	r.check(r.fs.Remove("/backup/copies/0000000000000000000/0000000000000000002"))
	time.Sleep(20 * time.Second)
	return nil
}

func holdBackup(r *rig) func() {
	r.check(objects.Dir(r.fs, "/backup").Create(r.Context(), "holds/0000000000000000001", nil))
	r.check(r.Do(r.Context(), r.a.Addr(), remoting.ReqUpdateBrokerConfig, nil, []byte("backupReservedTime=1\nbackupIntervalMillis=60000\n")))
	time.Sleep(70 * time.Minute)
	return nil
}

func loseUnarchived(r *rig) func() {
	r.reserve("720")
	r.loseMessage()
	return nil
}

func loseDelayed(r *rig) func() {
	must(r.a.Store().Put(r.Context(), &message.Message{Topic: "T", Body: []byte("x"), Properties: message.NewProperties(message.PropDelay, "18")}))(r)
	r.loseMessage()
	r.await(func() bool { return r.tells(ownfield.LostDelayed) })
	return nil
}

func expireUnread(r *rig) func() {
	r.startAtZero("G", 2)
	r.loseMessage()
	r.check(r.Commit(r.Context(), "G", admin.QueueRef{Topic: "T", Addr: r.a.Addr()}, 2))
	return nil
}

func readCorruptMessage(r *rig) func() {
	r.send(2, "a", 0)
	s := r.a.Store()
	at := must(s.PhysicalOffsetOf("T", 0, 0))(r)
	f := must(s.Options().FS.Open("/store/commitlog/00000000000000000000", vfs.ReadWrite))(r)
	must(f.WriteAt([]byte("?"), int64(at)+88))(r)
	r.check(f.Close())
	must(s.Get("T", 0, 0, store.GetOptions{}))(r)
	return nil
}

func removeTopicsFile(r *rig) func() {
	time.Sleep(5 * time.Second)
	r.check(r.a.Store().Options().FS.Remove(statefile.Topics.PathIn(r.a.Store().Dir())))
	time.Sleep(5 * time.Second)
	return nil
}

func TestLossOfAMissingGroupIsANote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.startAtZero("Gone", 1)
		r.check(r.DeleteGroupAt(r.Context(), r.a.Addr(), "Gone", false))
		r.loseMessage()
		r.ahead = 2 * recent
		report := r.examine(nil)
		r.expectHealthy(report)
		if !slices.ContainsFunc(report.Notes, func(f Finding) bool { return f.Cause == ExpiredUnread && f.Group == "Gone" }) {
			t.Errorf("notes: %+v", report.Notes)
		}
	})
}

func TestOldIncidentsAreNoFindings(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, blockedArchive...)
		failToArchive(r)
		expireUnread(r)
		r.ahead = 2 * recent
		r.expectHealthy(r.examine(nil))
	})
}

func TestPurgeIsNoLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "backupLocation=/backup")
		r.reserve("720")
		r.startAtZero("G", 2)
		r.send(3, "a", 0)
		must(r.PurgeTopic(r.Context(), r.a.Addr(), remoting.PurgeTopicRequest{Topic: "T", Before: math.MaxInt64}))(r)
		r.expectHealthy(r.examine(nil))
	})
}

func TestBackupThatHasCaughtUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, blockedBackup...)
		failToBackUp(r)
		r.check(r.fs.Remove("/store/lock"))
		r.await(func() bool { return !r.tells(ownfield.BackupError) })
		r.expectHealthy(r.examine(nil))
	})
}

func TestAgeOfABackupAllowsForItsInterval(t *testing.T) {
	examine := func(interval string) Report {
		s := &server{config: map[string]string{"backupIntervalMillis": interval}, runtime: [2]admin.Runtime{1: {ownfield.BackupAge: "300000"}}}
		e := &exam{Options: Options{Patience: time.Minute}, servers: []*server{s}, cause: BackupBehind}
		perBroker(backupBehind)(e)
		return e.report
	}
	r := &rig{TB: t}
	r.expect(examine("4000"), BackupBehind, "a new restore point for 5 min", `"warning"`)
	r.expectHealthy(examine("600000"))
}

var sharedArchive = []string{"archiveLocation=/archive"}

// archiveFolder returns the directory of broker-a's archive, once T has a generation there.
func (r *rig) archiveFolder() string {
	r.present.Store(true)
	r.ahead = 0
	r.reserve("720")
	const folder = "/archive/broker-a/"
	r.await(func() bool { return len(objectstest.Walk(r, objects.Dir(r.fs, "/archive"), "broker-a/T+1/")) > 0 })
	synctest.Wait() // the topic gets the generation's id only after that
	return folder
}

func claimAsACopy(r *rig) func() {
	owners := r.archiveFolder() + "=owner/"
	group := must(r.fs.List(owners))(r)[0].Name
	r.check(vfs.WriteFileAtomic(r.fs, owners+group+"/0123456789abcdef.json", []byte(`{"id":"0123456789abcdef","address":"10.0.0.9:10911","dir":"/copy"}`)))
	r.await(func() bool { return r.tells(ownfield.ArchiveDispute) })
	return nil
}

// purgeIntoArchive purges T so that only its archive can give the messages back. A purge archives them
// first, and a removal that the broker has not recorded is not restored from the log.
func (r *rig) purgeIntoArchive() {
	must(r.PurgeTopic(r.Context(), r.a.Addr(), remoting.PurgeTopicRequest{Topic: "T", Before: math.MaxInt64}))(r)
	r.check(r.a.Store().Replication().RemoveKeepingEnds(r.Context(), []string{"T"}, nil))
	r.check(r.a.Store().Replication().ContinueTopics(r.Context(), map[string]bool{"T": false}))
}

func eraseAsACopy(r *rig) func() {
	id := must(r.fs.List(r.archiveFolder() + "T+1"))(r)[0].Name
	r.send(3, "a", 0)
	r.purgeIntoArchive()
	generation := archive.Generation{Objects: objects.Dir(r.fs, "/archive"), Broker: "broker-a", Topic: "T", ID: id}
	r.check(generation.Queue(0).SetMark(r.Context(), archive.Mark{First: 3, Claim: "0123456789abcdef"}))
	if _, err := deletion.RestoreTopic(r.Context(), r.Admin, r.a.Addr(), remoting.ArchiveRequest{Topic: "T"}); err == nil {
		r.Error("erased messages are restored")
	}
	return nil
}

func loseSegment(r *rig) func() {
	r.archiveFolder()
	r.send(3, "a", 0)
	r.purgeIntoArchive()
	place := objects.Dir(r.fs, "/archive")
	for _, name := range objectstest.Walk(r, place, "") {
		if strings.HasSuffix(name, ".seg") {
			r.check(place.Delete(r.Context(), name))
		}
	}
	must(deletion.RestoreTopic(r.Context(), r.Admin, r.a.Addr(), remoting.ArchiveRequest{Topic: "T"}))(r)
	r.await(func() bool { return r.tells(ownfield.ArchiveHoles) })
	return nil
}

// leaveOutLog starts a master whose directory says that it has joined after a timer.
func leaveOutLog(r *rig) func() {
	r.ahead = 0
	r.startBroker("broker-b", func(o *broker.Options) {
		record := fmt.Appendf(nil, `{"to":1048576,"storedTimestamp":%d,"waiting":["timers"]}`, o.Now())
		r.check(errors.Join(o.FS.MkdirAll("/store/config"), vfs.WriteFileAtomic(o.FS, "/store/config/leftOut.json", record)))
	})
	return nil
}

// A full disk takes messages from groups that are not idle yet.
func TestLossOfAGroupInUseComesFirst(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.startAtZero("G", 2)
		for i := range 210 {
			r.startAtZero(fmt.Sprint("A-pod-", i), 1)
		}
		r.send(3, "a", 0)
		r.check(r.Commit(r.Context(), "G", admin.QueueRef{Topic: "T", Addr: r.a.Addr()}, 3))
		r.consume("m", options{Handler: hangOn(3)})
		r.loseMessage()
		losses := only(r.examine(nil).Findings, func(f Finding) bool { return f.Cause == ExpiredUnread })
		if len(losses) != 1+namedLosses+1 || losses[0].Group != "G" || !strings.Contains(losses[len(losses)-1].Summary.String(), "at least 190 more groups") {
			t.Errorf("%d findings: %+v", len(losses), losses)
		}
	})
}

func leaveGroupIdle(r *rig) func() {
	r.startAtZero("G", 2)
	r.send(1, "a", 0)
	time.Sleep(3 * time.Minute)
	return nil
}
