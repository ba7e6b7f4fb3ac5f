package roles

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/undo"
	"github.com/gantrymq/gantry/remoting"
)

func TestExactCopyReplacesAndSavesTheTables(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		master.Offsets.Commit("G", "T", 0, 2)
		slave.createTopic("Old")
		slave.createGroup("Old")
		slave.Offsets.Commit("G", "T", 0, 5) // from before a reset
		slave.Offsets.Commit("Old", "Old", 0, 1)
		slave.copyAll(slave.ExactMirror(master.peer()))

		fs := slave.Store.Options().FS
		slave.Topics = must(metadata.OpenTopics(fs, configDir, metadata.Defaults{ClusterName: "C", BrokerName: "b"}, slave.Log))
		slave.Groups, slave.Offsets = must(metadata.OpenGroups(fs, configDir, slave.Log)), must(metadata.OpenOffsets(fs, configDir, slave.Log))
		slave.wantTopic("T", true, 0)
		slave.wantTopic("Old", false, 0)
		slave.wantOffset("G", "T", 2)
		slave.wantOffset("Old", "Old", -1)
		if got, want := slave.Groups.Names(), master.Groups.Names(); !slices.Equal(got, want) {
			slave.t.Errorf("groups %v, want %v", got, want)
		}
	})
}

func TestLaterCopiesTakeOnlyTablesThatHaveChanged(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		mirror := slave.ExactMirror(master.peer())
		slave.copyAll(mirror)
		for i, step := range []struct {
			change         func()
			topics, groups int // requests for the whole table
		}{
			{func() {}, 0, 0},
			{func() { master.createTopic("New") }, 0, 0},
			{func() { master.createGroup("H") }, 0, 0},
			{func() { master.Groups.Delete("H") }, 0, 0},
			{func() { slave.createGroup("AtBoth"); master.createGroup("AtBoth") }, 0, 0},
			{func() { slave.createGroup("ByHeartbeat") }, 0, 1},
			{func() { must(master.Topics.Delete("T")) }, 1, 0},
		} {
			clear(master.asked)
			step.change()
			slave.check(mirror.CopyConfig(slave.t.Context()))
			topics, groups := master.asked[remoting.ReqGetAllTopicConfig], master.asked[remoting.ReqGetAllSubscriptionGroupConfig]
			if topics != step.topics || groups != step.groups {
				slave.t.Errorf("step %d: topics were fetched %d times and groups %d times", i, topics, groups)
			}
			if slave.Topics.Len() != master.Topics.Len() || !slices.Equal(slave.Groups.Names(), master.Groups.Names()) {
				slave.t.Errorf("step %d: the tables differ", i)
			}
		}
	})
}

func TestCopyIsCompleteOnlyWithItsOffsets(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		ctx, mirror := slave.t.Context(), slave.ExactMirror(master.peer())
		slave.copyAll(mirror)
		master.Offsets.Commit("G", "T", 0, 2)
		slave.check(mirror.CopyChanges(ctx))
		must(mirror.FetchProgress(ctx))
		if must(mirror.Save(ctx)) {
			slave.t.Error("the copy is complete although its offsets were not applied")
		}
		slave.wantOffset("G", "T", -1)
	})
}

func TestFormerMasterIsNotCopied(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		master.role = replica.Role{Slave: true}
		if err := slave.ExactMirror(master.peer()).CopyChanges(slave.t.Context()); err == nil {
			slave.t.Error("a slave was copied as a master")
		}
		slave.wantTopic("T", false, 0)
		slave.check(slave.TakeTables(slave.t.Context(), master.peer(), 0))
		slave.wantTopic("T", true, 0)
	})
}

func TestDeletedTopicDoesNotReturnWithAPromotion(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		mirror := slave.ExactMirror(master.peer())
		master.check(master.put("T", 2))
		slave.copyLog(master)
		slave.copyAll(mirror)
		slave.wantTopic("T", true, 2)
		master.check(master.Ops.Changes().DeleteTopic(master.t.Context(), "T"))
		slave.check(mirror.CopyConfig(slave.t.Context()))
		slave.promote()
		slave.wantTopic("T", false, 0)
	})
}

func TestDeletionThatTheNewMasterLacksIsUndone(t *testing.T) {
	withGroup(t, func(former, next *member) {
		former.check(former.put("T", 2))
		next.copyLog(former)
		next.copyAll(next.ExactMirror(former.peer()))
		former.check(former.Ops.Changes().DeleteTopic(former.t.Context(), "T"))
		former.Demote()
		next.promote()

		mirror := former.ExactMirror(next.peer())
		former.check(mirror.RestoreTopics(former.t.Context(), 0))
		former.copyAll(mirror)
		former.wantTopic("T", true, 2)
	})
}

func TestConnectedSlaveRepeatsARestoreAndCanMakeOne(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		ctx, mirror := master.t.Context(), slave.ExactMirror(master.peer())
		copyAll := func() {
			slave.copyLog(master)
			slave.copyAll(mirror)
		}
		master.check(master.put("T", 3))
		master.check(master.Ops.Changes().DeleteTopic(ctx, "T"))
		copyAll()
		slave.wantTopic("T", false, 0)
		master.check(master.put("T", 1))
		must(master.Ops.Changes().RestoreTopic(ctx, undo.Request{Topic: "T"}))
		copyAll()
		slave.wantTopic("T", true, 4)

		must(master.Ops.Changes().Purge(ctx, archived.Purge{Topic: "T", Before: math.MaxInt64, Erase: true}))
		master.check(master.put("T", 2))
		master.check(master.Ops.Changes().DeleteTopic(ctx, "T"))
		copyAll()
		slave.promote()
		must(slave.Ops.Changes().RestoreTopic(ctx, undo.Request{Topic: "T"}))
		slave.wantTopic("T", true, 2)

		// The old master lacks the restore, and must not end the messages again.
		slave.Demote()
		slave.check(slave.CompleteTables(ctx, master.peer(), true))
		slave.wantTopic("T", true, 2)
	})
}

// The purge of the originals ends a move of dead letters, and a slave that lags lacks their copies.
func TestSlaveRepeatsAPurgeOfDeadLettersOnlyWhenItsLogHasCaughtUp(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		const letters = "%DLQ%G"
		ctx, mirror := slave.t.Context(), slave.ExactMirror(master.peer())
		master.createTopic(letters)
		master.check(master.put(letters, 3))
		slave.copyLog(master)
		slave.copyAll(mirror)
		must(master.Ops.Changes().Purge(ctx, archived.Purge{Topic: letters, Before: math.MaxInt64, Erase: true}))
		master.check(master.put(letters, 2))

		slave.check(mirror.CopyChanges(ctx))
		must(mirror.Save(ctx))
		slave.wantTopic(letters, true, 3)
		slave.copyLog(master)
		slave.copyAll(mirror)
		slave.wantTopic(letters, true, 2)
	})
}

func TestSlaveLearnsWhichGroupsApplicationsHaveRead(t *testing.T) {
	withGroup(t, func(master, slave *member) {
		master.Offsets.Commit("G", "T", 0, 2)
		mirror := slave.ExactMirror(master.peer())
		slave.copyAll(mirror)
		for _, isApplication := range []bool{true, false} {
			master.Offsets.NoteReader("G", "T", isApplication)
			time.Sleep(absencesInterval)
			slave.copyAll(mirror)
			if got := slave.Offsets.WasReadByApplication("G", "T"); got != isApplication {
				t.Errorf("the slave has %t, and the master %t", got, isApplication)
			}
		}
	})
}
