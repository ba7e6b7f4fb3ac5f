package ops

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/offsets"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

func (r *archiveRig) wantPullError(from message.QueueOffset, text string) {
	r.t.Helper()
	if res, err := r.beginPull(pullAt("T", 0, from))(); err == nil || !strings.Contains(err.Error(), text) {
		r.t.Fatalf("the pull ends with %+v and %v, want an error with %q", res, err, text)
	}
}

// restored starts a broker as if a backup of r had been restored.
func (r *archiveRig) restored() *archiveRig {
	return r.clone(func(fs vfs.FS) {
		r.want(vfs.WriteFileAtomic(fs, "/store/config/restored.json", fmt.Appendf(nil, `{"restoredAt":%d}`, r.env.Now())), nil)
	})
}

func TestCopiesGoOnWhenOtherWorkOnTheArchiveFails(t *testing.T) {
	for name, fault := range map[string]func(*archiveRig){
		"a segment is missing": func(r *archiveRig) {
			i := slices.IndexFunc(r.objects(), func(name string) bool { return strings.HasSuffix(name, "9999999999999999999.seg") })
			r.want(r.bucket.Delete(r.t.Context(), r.objects()[i]), nil)
			r.restart()
			r.wantPullError(0, "no segment with offset 0")
		},
		"deletions are refused": func(r *archiveRig) {
			r.bucket.Inject(objectstest.Rule{Ops: objectstest.Delete})
			r.purge("T", 20)
		},
		"the deletion of a topic hangs": func(r *archiveRig) {
			r.createTopic("U", 1, changing("+reserve.time=24"))
			r.pass(time.Second)
			r.bucket.Inject(objectstest.Rule{Ops: objectstest.Delete, Fault: objectstest.Hang})
			r.want(r.DeleteTopic(r.t.Context(), "U"), nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withArchive(t, "+reserve.time=24", func(r *archiveRig) {
				for from := 0; from < 30; from += 10 {
					if from == 20 {
						fault(r)
						r.pass(5 * time.Second)
					}
					r.sendNumbers(from, from+10)
					r.expireLog()
				}
				r.wantLogFrom("T", 30)
				r.wantDrained(20, numbers(20, 30))
			}, erasesAtOnce)
		})
	}
}

func TestArchiveOutlastsARebuildOfTheQueues(t *testing.T) {
	withArchive(t, compaction, func(r *archiveRig) {
		r.setKeys("a=1", "b=2")
		r.expireLog()
		r.stop()
		r.want(vfs.RemoveAll(r.opts.FS, "/store/consumequeue"), nil)
		r.open()
		r.setKeys("c=3")
		r.wantDrained(0, []string{"1", "2", "3"})
	}, compactsSoon)
}

func TestTwoBrokersThatCompactKeepTheirOwnMessages(t *testing.T) {
	withArchive(t, compaction, func(a *archiveRig) {
		a.setKeys("x=0")
		b := a.clone(func(vfs.FS) {})
		b.set("compactionScheduleInternal", "5000")
		b.pass(5 * time.Second)
		a.setKeys("a=A1", "b=A2")
		b.setKeys("c=B1", "x=B2")
		a.expireLog()
		b.expireLog()
		a.wantDrained(0, []string{"0", "A1", "A2"})
		b.wantDrained(0, []string{"0", "B1", "B2"})
	}, compactsSoon)
}

func TestWrongClockAtTheStartEndsNoArchivedMessage(t *testing.T) {
	withArchive(t, "+reserve.time=8760", func(r *archiveRig) {
		r.sendNumbers(0, 10)
		r.expireLog()
		r.stop()
		r.ahead.Store(int64(10000 * time.Hour))
		r.open()
		r.pass(time.Minute)
		r.wantDrained(0, numbers(0, 10))
	})
}

func TestMissingNewestSegmentIsNotSkipped(t *testing.T) {
	for _, attributes := range []string{"+reserve.time=24", compaction} {
		withArchive(t, attributes, func(r *archiveRig) {
			r.sendNumbers(0, 10)
			r.expireLog()
			putBack := r.loseNewestSegment()
			r.sendNumbers(10, 20)
			r.expireLog()
			r.wantLogFrom("T", 20)
			r.wantPullError(0, "has no segment with offset 0")
			putBack()
			r.pass(5 * time.Second)
			r.wantDrained(0, numbers(0, 20))
		})
	}
}

func TestMissingNewestSegmentIsCopiedAgainFromTheLog(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 10)
		r.closeLogFile()
		r.pass(logTime)
		r.loseNewestSegment()
		r.expireLog()
		r.wantLogFrom("T", 10)
		r.wantDrained(0, numbers(0, 10))
	})
}

// loseNewestSegment deletes it while the broker is stopped.
func (r *archiveRig) loseNewestSegment() (putBack func()) {
	r.stop()
	names := r.objects()
	name := names[slices.IndexFunc(names, func(name string) bool { return strings.HasSuffix(name, ".seg") })]
	data := must(r.bucket.Read(r.t.Context(), name, 0, -1))
	r.want(r.bucket.Delete(r.t.Context(), name), nil)
	r.open()
	return func() { r.want(r.bucket.Create(r.t.Context(), name, data), nil) }
}

func TestMissingOldGenerationIsAnErrorUntilItIsBack(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 10)
		r.expireLog()
		id, elsewhere := r.archiveID(), objects.Dir(memfs.New(), "/elsewhere")
		r.createTopic("T", 1, changing("-archive.id,-reserve.time"))
		r.sendNumbers(10, 20) // these are in no generation
		r.expireLog()
		r.sendNumbers(20, 25)
		r.restart(func(o *options) { o.archive = elsewhere })
		r.createTopic("T", 1, changing("+reserve.time=24,+archive.id="+id))
		r.pass(5 * time.Second)
		r.wantPullError(0, "the archive is missing")
		if offsets, _, err := r.ResetOffsets(offsets.ResetRequest{Group: "G", Topic: "T", QueueID: -1}); err == nil {
			t.Errorf("a reset to the beginning moves to %v", offsets)
		}
		for _, name := range r.objects() {
			r.want(elsewhere.Create(r.t.Context(), name, must(r.bucket.Read(r.t.Context(), name, 0, -1))), nil)
		}
		r.pass(15 * time.Second)
		r.wantPullError(10, "no segment with offset 10")
		must(r.GiveUpArchive(r.t.Context(), "T", false, false))
		r.wantDrained(0, append(numbers(0, 10), numbers(20, 25)...))
	})
}

func TestRestoredBrokerLearnsWhatItsOriginalHasEnded(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		withArchive(t, "+reserve.time=9999999999", func(original *archiveRig) {
			original.sendNumbers(0, 10)
			original.expireLog()
			r := original.restored()
			r.sendNumbers(10, 15)
			r.expireLog()
			if original.purge("T", 10); deleted {
				r.want(original.DeleteTopic(r.t.Context(), "T"), nil)
			}
			r.pass(5 * time.Second)
			r.wantPullError(0, "giveUpArchive")
			if r.pass(5 * time.Second); deleted {
				r.wantPullError(0, "the archive is missing")
				must(r.GiveUpArchive(r.t.Context(), "T", false, false))
			}
			r.wantFirst("T", 10)
			r.wantDrained(10, numbers(10, 15))
		}, erasesAtOnce)
	}
}

func TestGroupIsOwedTheArchiveOfAnAddedQueue(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 1)
		r.addIdleGroup()
		r.createTopic("T", 2)
		r.sendTo("T", 1, "m")
		r.expireLog()
		if got := must(r.ConsumerOffset("Idle", "T", 1, true)); got != 0 {
			t.Errorf("the group begins at %d", got)
		}
	})
}

func TestDeletionOfAKeyWaitsForAGroupThatKeepsUnread(t *testing.T) {
	withArchive(t, compaction, func(r *archiveRig) {
		r.groupWith("Keeps", "+keep.unread=true")
		r.setKeys("a=1", "b=2")
		r.commit("Keeps", "T", 0, 2)
		r.setKeys("a=")
		r.expireLog()
		r.pass(logTime)
		r.wantDrained(0, []string{"2", ""})
		r.commit("Keeps", "T", 0, 3)
		r.pass(logTime)
		r.wantDrained(0, []string{"2"})
	}, compactsSoon)
}

func TestReserveTimeEndsTheKeysOfACompactionTopic(t *testing.T) {
	withArchive(t, compaction+",+reserve.time=1", func(r *archiveRig) {
		r.setKeys("a=1", "b=2")
		r.pass(2*time.Hour + time.Minute)
		r.setKeys("c=3")
		r.wantDrained(0, []string{"3"})
	}, compactsSoon)
}

func TestReplicaBeginsNoArchiveOfItsOwn(t *testing.T) {
	withArchive(t, "", func(r *archiveRig) {
		r.sendNumbers(0, 10)
		r.opts.archive, r.opts.hasReplicas = nil, true
		r.restartWithFiles("topics.json", `{"topicConfigTable":{"T":{"topicName":"T","attributes":{"reserve.time":"24"}}}}`)
		r.expireLog()
		if r.wantLogFrom("T", 0); r.archiveID() != "" || r.Archive().Status().Errors == 0 {
			t.Errorf("the archive %q has the status %+v", r.archiveID(), r.Archive().Status())
		}
	})
}

// As after an asynchronous failover, the second broker has other messages at the same offsets.
func TestArchiveOfAnotherLogHidesNoMessage(t *testing.T) {
	for _, purged := range []bool{false, true} {
		withArchive(t, compaction, func(a *archiveRig) {
			a.setKeys("x=0")
			b := a.snapshot()
			a.setKeys("a=A1", "b=A2")
			if purged {
				a.purge("T", 3)
			}
			a.stop()
			away, readOnly := b.bucket.Inject(objectstest.Rule{}), b.bucket.Inject(objectstest.Rule{Ops: objectstest.Create})
			b.open()
			b.setKeys("c=B1", "d=B2")
			for _, fault := range []*objectstest.Injection{away, readOnly} {
				fault.Remove()
				b.expireLog()
				b.wantDrained(1, []string{"B1", "B2"})
			}
			b.wantLogFrom("T", 3)
		}, compactsSoon)
	}
}

func TestArchivedMessageStaysInFlightWhileTheArchiveIsAway(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 1)
		r.expireLog()
		req := popOf("P", "T")
		req.Invisible = 30 * time.Second
		must(r.Pop(r.t.Context(), req))
		away := r.bucket.Inject(objectstest.Rule{})
		r.restart()
		r.pass(2 * time.Minute)
		r.expireLog()
		r.restart()
		away.Remove()
		r.pass(10 * time.Second)
		r.popOne("P", "0")
	}, func(o *options) { o.Timers = true })
}

func TestShortReserveTimeWaitsForUnreadMessagesInTheArchive(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 5)
		r.expireLog()
		r.restart(func(o *options) { o.Reserved = 10 * time.Hour })
		r.createTopic("T", 2, changing("+reserve.time=1"))
		r.sendTo("T", 1, "read")
		r.groupWith("Keeps", "+keep.unread=true")
		r.commit("Keeps", "T", 0, 2)
		r.commit("Keeps", "T", 1, 1)
		r.pass(65 * time.Minute)
		r.wantDrained(2, numbers(2, 5))
		r.commit("Keeps", "T", 0, 5)
		r.pass(3 * time.Minute)
		r.wantFirst("T", 5)
		if first, _ := r.QueueRange("T", 1); first != 1 {
			t.Errorf("the other queue begins at %d", first)
		}
	})
}

func TestConsumersGoOnAfterAPurgeOfTheArchive(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		r.sendNumbers(0, 5)
		r.expireLog()
		r.purge("T", 5)
		if got := r.FirstUnpurged("T", 0, 1); got != 5 {
			t.Errorf("the lag counts from %d on", got)
		}
		r.send("new")
		r.wantDrained(1, []string{"new"})
	})
}

func TestArchivedMessageIsFoundWithoutItsTopic(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(r *archiveRig) {
		at := r.send("m", message.PropKeys, "k").PhysicalOffset
		r.createTopic("Broken", 16, changing("+reserve.time=24"))
		for id := range int32(16) {
			r.sendTo("Broken", id, "other")
		}
		r.expireLog()
		if topics := must(r.TopicsWithKey(r.t.Context(), "k")); !slices.Contains(topics, "T") {
			t.Errorf("the key may be in %q", topics)
		}
		if m := must(r.MessageAt(at)); m.Topic != "T" {
			t.Errorf("access control would check the topic %q", m.Topic)
		}
		r.bucket.Inject(objectstest.Rule{Name: "Broken"})
		r.want(errOf(r.queues.ArchivedRecord(at, "Broken")), nil)
	})
}

func TestArchiveOfARetryTopicIsDeletedWithItsGroup(t *testing.T) {
	withArchive(t, "", func(r *archiveRig) {
		r.send("m")
		r.popRetry("P", "m")
		r.createTopic("%RETRY%P_T", 1, changing("+reserve.time=24"))
		r.expireLog()
		r.want(r.DeleteGroup("P", true), nil)
		r.pass(time.Minute)
		if names := r.objects(); len(names) > 0 {
			t.Errorf("the archive still has %q", names)
		}
	}, erasesAtOnce, func(o *options) { o.Timers = true })
}

func TestJumpOfTheClockEndsNoMessageOfAShortTopic(t *testing.T) {
	withArchive(t, "+reserve.time=1", func(r *archiveRig) {
		r.send("m")
		r.pass(2 * time.Minute)
		r.ahead.Store(int64(8 * time.Hour))
		r.pass(2 * time.Minute)
		r.wantFirst("T", 0)
		r.pass(time.Hour)
		r.wantFirst("T", 1)
	}, func(o *options) { o.Reserved = 72 * time.Hour })
}

// Retention removes the files of the log before it shortens the queues. If the wait of a pull ended
// at once in between, the pull would spin until the archive has responded.
func TestWaitForTheArchiveWhileRetentionRemovesTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(memfs.New())
		r := startArchiveRig(t, objectstest.Wrap(objects.Dir(memfs.New(), "/archive")), func(o *options) { o.FS = disk })
		r.createTopic("T", 1, changing("+reserve.time=24"))
		r.sendNumbers(0, 10)
		r.closeLogFile()
		r.sendNumbers(10, 20)
		var reads atomic.Int32
		disk.Inject(faultfs.Rule{
			Ops:   faultfs.OpRemove,
			Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog/") },
			Hook: func(faultfs.Call) {
				start, _ := r.env.Store.Range()
				if first, _, _ := r.env.Store.QueueRange("T", 0); start == 0 || first > 0 {
					return
				}
				reads.Add(1)
				awaitErr := r.queues.Await(t.Context(), "T", 0, 0)
				if _, res, _, err := r.queues.Read(nil, "T", 0, 0, store.GetOptions{}); res.Status != store.Found {
					t.Errorf("after a wait with %v, the read has %v and %v", awaitErr, res.Status, err)
				}
			},
		})
		r.expireLog()
		if reads.Load() == 0 {
			t.Error("no read has met retention")
		}
	})
}

// A read of a directory cannot be cancelled, so it may outlast the archive's stop. If a pop that
// waits for it woke itself meanwhile, no time would pass, and this test would not end.
func TestPopRestsAfterTheArchiveHasStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		share := faultfs.New(memfs.New())
		r := startArchiveRig(t, objectstest.Wrap(objects.Dir(share, "/archive")))
		r.createTopic("T", 1, changing("+reserve.time=24"))
		r.sendNumbers(0, 5)
		r.expireLog()
		back := make(chan struct{})
		share.Inject(faultfs.Rule{Ops: faultfs.OpOpen, Hook: func(faultfs.Call) { <-back }})
		stopped, stop := context.WithCancel(t.Context())
		stop()
		var stopping sync.WaitGroup
		defer stopping.Wait()
		defer close(back)
		stopping.Go(func() {
			time.Sleep(time.Second) // virtual time, in which the pop begins to wait
			r.Archive().Run(stopped)
		})
		began, req := time.Now(), popOf("P", "T")
		res, err := r.Pop(t.Context(), req)
		if waited := time.Since(began); err != nil || len(res.Messages) > 0 || waited < req.Wait {
			t.Errorf("popped %+v with %v after %v", res, err, waited)
		}
	})
}

// slaveOf starts a slave on a copy of the directory. After that the master does something alone.
func slaveOf(master *archiveRig, alone func()) *archiveRig {
	master.want(master.env.Store.Sync(master.t.Context()), nil)
	disk := master.opts.FS.(*memfs.FS).CrashClone(memfs.LoseUnsynced)
	alone()
	slave := startArchiveRig(master.t, master.bucket, with("slaveReadEnable", "true"), func(o *options) {
		o.FS, o.master, o.replicas = disk, false, fixedRole{role: replica.Role{Slave: true}}
	})
	slave.skipBeginning()
	go slave.Archive().Run(master.t.Context())
	slave.pass(time.Second)
	return slave
}

// receives puts a message into a slave's log, as its master does.
func (r *archiveRig) receives(key, body string) {
	must(r.env.Store.Put(r.t.Context(), &message.Message{Topic: "T", Body: []byte(body), Properties: message.NewProperties(message.PropKeys, key)}))
	r.want(r.env.Store.WaitDispatched(r.t.Context()), nil)
}

func TestSlaveKeepsWhatItCouldNotCompareWithTheArchive(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(deposed *archiveRig) {
		deposed.sendNumbers(0, 1)
		slave := slaveOf(deposed, func() {
			deposed.sendNumbers(1, 2)
			deposed.expireLog()
		})
		slave.receives("k", "another")
		for range 2 { // before and after it has looked again
			if from := slave.Lifetime().Limits().Needed; from > must(slave.env.Store.PhysicalOffsetOf("T", 0, 1)) {
				t.Errorf("the slave keeps the log from %d", from)
			}
			slave.pass(10 * time.Second)
		}
	})
}

func TestSlaveKeepsTheCheckPointOfAnArchivedMessage(t *testing.T) {
	withArchive(t, "+reserve.time=24", func(master *archiveRig) {
		master.sendNumbers(0, 1)
		master.expireLog()
		master.wantDrained(0, numbers(0, 1))
		_, end := master.env.Store.Range()
		must(master.Pop(master.t.Context(), popOf("P", "T")))
		if from := slaveOf(master, func() {}).Lifetime().Limits().Needed; from > end {
			t.Errorf("the slave keeps the log from %d, after the checkpoint at %d", from, end)
		}
	})
}
