package archived

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

var slips = map[string]func(*rig){
	"purge":         func(r *rig) { _ = r.purge(Purge{}) }, // it is rejected once the original is known
	"delete":        func(r *rig) { r.deleteTopic(false) },
	"-reserve.time": func(r *rig) { r.update("T", "-reserve.time") },
}

func TestCopyOfADirectoryDestroysNothingOfTheOriginal(t *testing.T) {
	t.Parallel()
	for slipName, slip := range slips {
		for _, when := range tier.Sample(4, []string{"running", "started first", "started last", "away", "of an earlier release"}) {
			t.Run(slipName+"/"+when, func(t *testing.T) {
				withRig(t, forADay, func(original *rig) {
					original.archiveNumbers(0, 20)
					original.send(20, 25)
					if when != "running" {
						original.stop()
					}
					if when == "of an earlier release" {
						description := original.objects("topic.json")[0]
						for _, name := range append(original.objects("=owner"), description) {
							original.check(original.bucket.Delete(background, name))
						}
						original.check(original.bucket.Create(background, description, []byte(`{"format":1,"topic":"T","created":1}`)))
						original.check(original.disk.Remove("/store/" + statefile.Archive.Rel()))
						original.check(original.disk.SyncDir("/store/config"))
					}
					twin := original.copyOfDirectory()
					if when == "started first" {
						original.open()
					}
					twin.open()
					twin.pass(time.Second)
					slip(twin)
					twin.pass(time.Minute)
					if when == "away" {
						twin.stop()
					}
					if when != "running" && when != "started first" {
						original.open()
					}
					original.send(25, 30)
					original.pass(10 * time.Second)
					twin.set("archiveUndoTime", "0") // as if its time had passed
					original.expireLog()
					original.want(numbers(0, 30))
					if original.wantLogFrom(20); original.Status().Dispute == "" || original.Holds()[0].Lift == "" {
						t.Errorf("the original says %+v", original.Status())
					}
					if slipName != "delete" && when != "away" && twin.Status().Dispute == "" {
						t.Error("the copy says nothing")
					}

					if must(original.Own(background)) == "" {
						t.Error("no broker is dismissed")
					}
					twin.restart()
					original.expireLog()
					original.restart()
					original.archiveNumbers(30, 35)
					original.want(numbers(0, 35))
					if err := twin.purge(Purge{Erase: true}); slipName != "delete" && !errors.Is(err, ErrDisputed) {
						t.Errorf("a purge at the dismissed copy ends with %v", err)
					}
				})
			})
		}
	}
}

func TestCopyThatIsStartedBesideItsOriginalErasesNothing(t *testing.T) {
	withRig(t, forADay, func(original *rig) {
		original.archiveNumbers(0, 20)
		twin := original.copyOfDirectory()
		twin.set("archiveUndoTime", "0")
		twin.open()
		twin.check(twin.purge(Purge{Erase: true}))
		twin.pass(time.Minute)
		original.restart()
		original.want(numbers(0, 20))
	})
}

// The tools that read an archive without its store know no claims, so all notes count for them.
func TestOwnerRemovesTheNotesOfACopyBeforeItResponds(t *testing.T) {
	for _, generations := range []int{1, 2} {
		withRig(t, forADay, func(original *rig) {
			original.archiveNumbers(0, 20)
			original.stop()
			twin := original.copyOfDirectory()
			twin.open()
			twin.check(twin.purge(Purge{}))
			if generations == 2 {
				twin.archiveNumbers(100, 105)
			}
			twin.stop()
			original.open()
			original.pass(time.Minute)
			must(original.Own(background))
			if ids, notes := original.generationIDs(), original.objects("notes/purged"); len(ids) != generations || len(notes) > 0 {
				t.Errorf("the generations are %v, and the notes %q", ids, notes)
			}
			original.want(numbers(0, 20))
		})
	}
}

func TestOperatorCanNameTheOtherBrokerAfterAll(t *testing.T) {
	withRig(t, forADay, func(a *rig) {
		a.archiveNumbers(0, 10)
		b := a.copyOfDirectory()
		b.open()
		b.pass(20 * time.Second)
		must(b.Own(background))
		b.archiveNumbers(100, 105)
		must(a.Own(background))
		a.archiveNumbers(10, 20)
		a.want(numbers(0, 20))
		if !strings.Contains(b.Status().Dispute, "has named another broker") {
			t.Errorf("the other one says %q", b.Status().Dispute)
		}
	})
}

func TestRestartsAndMovesNeedNoOperator(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		for from := 0; from < 30; from += 10 {
			r.archiveNumbers(from, from+10)
			r.stop()
			r = r.copyOfDirectory()
			r.open()
			r.restart()
		}
		r.check(r.purge(Purge{Erase: true}))
		r.pass(20 * time.Second)
		if left, claims := r.objects(".seg"), r.objects("=owner"); len(left) > 0 || len(claims) != 1 {
			t.Errorf("the archive has %q and %q", left, claims)
		}
	})
}

func TestOnlyAFailedWithdrawalOfAClaimIsAnError(t *testing.T) {
	for fault, isError := range map[objectstest.Fault]bool{objectstest.Hang: false, objectstest.Fail: true} {
		withRig(t, forADay, func(r *rig) {
			r.send(0, 1)
			r.pass(passInterval)
			r.stop()
			r.bucket.(*objectstest.Faulty).Inject(objectstest.Rule{Ops: objectstest.Delete, Name: "=owner", Fault: fault})
			r.open()
			r.pass(passInterval)
			r.stop()
			if failures := r.Status().Failures; (len(failures) > 0) != isError {
				t.Errorf("fault %v: the failures are %v", fault, failures)
			}
		})
	}
}

func TestSnapshotServesNoCompactedQueueWithKeysMissing(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		withRig(t, compaction, func(r *rig) {
			r.archiveNumbers(0, 10)
			snapshot := r.copyOfDirectory()
			if restarts {
				r.restart()
			}
			for _, key := range numbers(0, 5) {
				r.put("T", key, "lost")
			}
			r.expireLog()
			r.stop()

			snapshot.open()
			snapshot.send(10, 20)
			snapshot.wantError(nil, "keys may have no value")
			if restarts {
				must(snapshot.Own(background))
			}
			snapshot.expireLog()
			snapshot.restart()
			snapshot.wantLogFrom(20)
			snapshot.wantError(nil, "keys may have no value")
			must(snapshot.GiveUp(background, "T", true, false))
			snapshot.pass(3 * time.Second)
			snapshot.want(numbers(5, 20))
		})
	}
}

func TestSnapshotThatHasAllThatWasCompactedIsServed(t *testing.T) {
	withRig(t, compaction, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.put("T", "0", "new")
		r.pass(20 * time.Second)
		snapshot := r.copyOfDirectory()
		r.slaveLags.Store(true)
		r.put("T", "1", "lost")
		r.closeLogFile()
		r.pass(logTime)
		r.stop()
		snapshot.open()
		snapshot.expireLog()
		snapshot.want(numbers(1, 10), []string{"new"})
		if len(snapshot.generationIDs()) != 2 {
			t.Errorf("the generations are %q", snapshot.generationIDs())
		}
	})
}

func TestLoneBrokerThatGetsReplicasKeepsItsLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, memfs.NewCrashable(1), nil)
		r.open()
		r.update("T", forADay)
		r.archiveNumbers(0, 10)
		r.send(10, 20)
		r.closeLogFile()
		r.pass(logTime)
		r.stop()
		r.hasReplicas = true
		r.open()
		r.send(20, 30)
		r.expireLog()
		r.wantLogFrom(10)
		r.want(numbers(0, 30))
		if why := r.Holds()[0].Why; !strings.Contains(why, "archiveLocation") {
			t.Errorf("the log is kept because of %q", why)
		}
	})
}

func FuzzLedger(f *testing.F) {
	f.Add(`{"deleted":[{"topic":"T","id":"0123456789abcdef"}]}`)
	f.Add(`{"deleted":[{"id":".."}],"group":"../x","claims":["a/b"],"member":{"departures":{"T":{"0":[{"from":1,"to":2}]}}}}`)
	f.Fuzz(func(t *testing.T, text string) {
		disk := memfs.New()
		if err := errors.Join(disk.MkdirAll("/s/config"), vfs.WriteFileAtomic(disk, "/s/"+statefile.Archive.Rel(), []byte(text))); err != nil {
			t.Fatal(err)
		}
		l, _ := loadLedger(disk, "/s")
		ids := append(l.content.Claims, l.content.Group)
		for _, d := range l.content.Deleted {
			ids = append(ids, d.ID)
		}
		if joined := strings.Join(ids, ""); strings.ContainsAny(joined, "/.") {
			t.Errorf("the ids %q can name any object", ids)
		}
	})
}

func TestPurgeAtACopyDoesNotCountForAPromotedSlave(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		r.stop()
		twin := r.copyOfDirectory()
		r.check(r.TakeLedger(nil)) // r stands for the group's slave
		twin.open()
		twin.pass(time.Second)
		twin.check(twin.purge(Purge{}))
		r.open()
		r.pass(time.Minute)
		twin.stop()
		must(r.Own(background))
		r.set("archiveUndoTime", "0")
		r.pass(time.Minute)
		r.want(numbers(0, 20))
	})
}

func TestCopyWithoutItsLedgerMeetsTheOriginal(t *testing.T) {
	withRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		twin := r.copyOfDirectory()
		twin.check(twin.disk.Remove("/store/" + statefile.Archive.Rel()))
		twin.open()
		twin.pass(20 * time.Second)
		_ = twin.purge(Purge{Erase: true}) // it is rejected
		twin.pass(20 * time.Second)
		r.restart()
		r.want(numbers(0, 20))
	})
}

// restoredCopy returns a directory as a restore with a shared archive leaves it.
func (r *rig) restoredCopy() *rig {
	restored := r.copyOfDirectory()
	r.check(restored.disk.Remove("/store/" + statefile.Archive.Rel()))
	r.check(vfs.WriteFileAtomic(restored.disk, "/store/"+statefile.Restored.Rel(), fmt.Appendf(nil, `{"restoredAt":%d}`, time.Now().UnixMilli())))
	return restored
}

func TestPurgeOfACopyHidesNothingFromARestoredBroker(t *testing.T) {
	for _, state := range []string{"disputed", "dismissed", "with a damaged claim", "with a new description"} {
		t.Run(state, func(t *testing.T) {
			withRig(t, forADay, func(original *rig) {
				original.archiveNumbers(0, 20)
				if state == "with a new description" {
					original.takeAway(original.objects("topic.json"))
					original.restart()
					must(original.GiveUp(background, "T", true, false))
					original.pass(time.Second)
				}
				original.stop()
				restored, twin := original.restoredCopy(), original.copyOfDirectory()
				twin.open()
				twin.check(twin.purge(Purge{}))
				twin.stop()
				original.open()
				original.pass(time.Minute)
				switch state {
				case "dismissed": // and its notes are still there
					must(original.dismissForeignClaims(background))
				case "with a damaged claim":
					name := original.objects(original.ownership().claim)[0]
					original.check(original.bucket.Delete(background, name))
					original.check(original.bucket.Create(background, name, []byte("?")))
				}
				original.stop()
				restored.open()
				restored.pass(time.Minute)
				restored.want(numbers(0, 20))
				if len(original.objects("notes/purged")) == 0 {
					t.Error("the restored broker has deleted a note in its original's archive")
				}
			})
		})
	}
}

func TestPurgeOfTheOriginalCountsForARestoredBroker(t *testing.T) {
	withRig(t, forADay, func(original *rig) {
		original.archiveNumbers(0, 20)
		restored := original.restoredCopy()
		original.check(original.purge(Purge{}))
		original.restart()
		original.pass(time.Minute)
		restored.open()
		restored.pass(time.Minute)
		restored.want()
	})
}

func TestRestoredBrokerNoticesThatItsOriginalCompacts(t *testing.T) {
	withRig(t, compaction, func(r *rig) {
		r.archiveNumbers(0, 10)
		twin := r.restoredCopy()
		twin.open()
		twin.pass(20 * time.Second)
		for _, key := range numbers(0, 5) {
			r.put("T", key, "new")
		}
		r.expireLog()
		r.pass(5 * time.Minute)
		if got, err := twin.drain(); err == nil && len(got) < 10 {
			t.Errorf("read %v without an error", got)
		}
	})
}

func TestControlledMasterClaimsItsArchiveBack(t *testing.T) {
	for name, c := range map[string]struct{ isTwinControlled, areSlavesSilent, objects bool }{
		"while changes never pause":                   {true, false, true},
		"from a lone copy, while its slaves are away": {false, true, true},
		"but not from its successor":                  {true, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, forADay, func(original *rig) {
				original.set("enableControllerMode", "true")
				original.archiveNumbers(0, 20)
				twin := original.copyOfDirectory()
				twin.set("enableControllerMode", fmt.Sprint(c.isTwinControlled))
				twin.set("archiveUndoTime", "0")
				original.slavesBehind.Store(true)
				original.slavesSilent.Store(c.areSlavesSilent)
				twin.open()
				twin.check(twin.purge(Purge{}))
				twin.pass(time.Minute)
				if dispute := twin.Status().Dispute; (dispute != "") != c.objects {
					t.Fatalf("the twin's dispute is %q", dispute)
				}
				if c.objects {
					original.want(numbers(0, 20))
				}
			})
		})
	}
}
