package archived

import (
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/internal/storage/objects/objectstest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/store"
)

const listingLag = 3 * time.Second

// lagOfTest returns the lag of the bucket in the subtests of withLateListings, and otherwise nil.
func lagOfTest(t *testing.T) func(string) time.Duration {
	switch {
	case strings.Contains(t.Name(), "/listsEvenlyLate"):
		return objectstest.Evenly(listingLag)
	case strings.Contains(t.Name(), "/listsUnevenlyLate"):
		return objectstest.Unevenly(listingLag)
	}
	return nil
}

func withLateListings(t *testing.T, test func(*testing.T)) {
	t.Run("listsEvenlyLate", test)
	t.Run("listsUnevenlyLate", test)
}

func withLateRig(t *testing.T, attributes string, f func(*rig)) {
	withLateListings(t, func(t *testing.T) { withRig(t, attributes, f) })
}

// restartAtOnce does not wait until the master may write.
func (r *rig) restartAtOnce() {
	r.stop()
	r.launch()
}

func (r *rig) wantNoComplaint() {
	r.t.Helper()
	if s := r.Status(); s.Errors+s.Dropped > 0 || s.Dispute != "" || len(r.generationIDs()) != 1 {
		r.t.Fatalf("the generations are %v: %+v", r.generationIDs(), s)
	}
}

// copyNow archives the numbers and removes them from the log, within much less than the lag.
func (r *rig) copyNow(from, to int) {
	r.send(from, to)
	r.closeLogFile()
	r.ahead.Add(int64(2 * logTime))
	r.update("T", "")
	must(r.Clean(background, store.CleanOptions{AnyHour: true}))
	if firstInLog, end, _ := r.Store.Store.QueueRange("T", 0); firstInLog != end {
		r.t.Fatalf("the log keeps the offsets from %d to %d: %+v", firstInLog, end, r.Status())
	}
}

func TestSegmentsAreReadBeforeTheyAreListed(t *testing.T) {
	withLateRig(t, forADay, func(r *rig) {
		for from := 0; from < 30; from += 10 {
			r.copyNow(from, from+10)
		}
		r.want(numbers(0, 30))
		r.wantNoComplaint()
		var read int64
		for _, q := range must(archive.Survey(background, objects.Corrected(r.bucket), archive.Selection{Broker: r.topicOf("T").generation.Broker, Topic: "T", IDs: r.generationIDs()}))[0].Queues {
			r.check(q.Damage)
			r.check(q.Verify(background, archive.Verification{Report: func(p archive.Problem) { r.t.Error(p) }, Progress: func(n, _ int64) { read += n }}))
		}
		if read != 30 {
			r.t.Errorf("a tool reads %d messages", read)
		}
		r.restartAtOnce()
		r.want(numbers(0, 30))
		r.archiveNumbers(30, 40)
		r.want(numbers(0, 40))
		r.wantNoComplaint()
	})
}

func TestUndoHoldsAcrossARestartWithinTheLag(t *testing.T) {
	withLateRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 20)
		r.check(r.purge(Purge{}))
		r.pass(time.Minute)
		r.undo()
		r.restartAtOnce()
		r.want(numbers(0, 20))
		r.pass(2 * time.Hour) // the purge would have been erased
		r.want(numbers(0, 20))
		r.wantNoComplaint()
	})
}

func TestAnotherProcessReadsAllWhileTheMasterCompactsAndErases(t *testing.T) {
	withLateRig(t, compaction, func(r *rig) {
		r.slaveLags.Store(true)
		for range 3 {
			r.send(0, 5)
			r.pass(5 * time.Second)
		}
		watch := func(end int) {
			g := r.topicOf("T").generation
			for range 100 {
				g.Objects = objects.Corrected(r.bucket)
				src, keys := must(archive.Lineage{g}.Open(background, 0)), 0
				r.check(src.Read(background, src.First, src.End, func(archive.Record) error { keys++; return nil }, func(g archive.Gap) error { return g.Err }))
				if int(src.End) != end || keys < min(5, int(src.End-src.First)) {
					r.t.Fatalf("%d records from %d to %d", keys, src.First, src.End)
				}
				r.pass(150 * time.Millisecond)
			}
		}
		r.slaveLags.Store(false)
		watch(15)
		if segments := r.objects(".seg"); len(segments) != 1 {
			r.t.Fatalf("the segments are %v", segments)
		}
		r.check(r.purge(Purge{Erase: true}))
		watch(15)
		if segments := r.objects(".seg"); len(segments) != 0 {
			r.t.Fatalf("the segments are %v", segments)
		}
		r.wantNoComplaint()
	})
}

func TestPromotedSlaveDiscardsAClaimThatIsListedAfterItsOwn(t *testing.T) {
	withLateRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 10)
		r.check(r.TakeLedger(nil)) // the copy is a slave's
		slave := r.copyOfDirectory()
		r.restartAtOnce()
		r.stop()
		slave.launch()
		slave.archiveNumbers(10, 20)
		slave.want(numbers(0, 20))
		slave.wantNoComplaint()
	})
}

func TestWhatWasJustPutBackIsNotGivenUp(t *testing.T) {
	withLateRig(t, forADay, func(r *rig) {
		r.archiveNumbers(0, 40)
		segments := r.objects(".seg") // the newest first
		r.takeAway(segments[2:3])
		putBack := r.takeAway(segments[1:2])
		r.pass(time.Minute)
		putBack()
		must(r.GiveUp(background, "T", true, false))
		r.want(numbers(0, 10), numbers(20, 40))
	})
}

// TestPropertiesHoldWithLateListings runs tests of the other files. Those that are left out have a bucket of their own, or
// expect something sooner than the lag allows.
func TestPropertiesHoldWithLateListings(t *testing.T) {
	for _, test := range tier.Sample(8, []func(*testing.T){
		TestArchivedQueueThatTheStoreLacksIsReported,
		TestMasterWithAShortLogCopiesFromTheOldGeneration,
		TestPurgeByTimeMissesNoMessageThatIsStillToBeCopied,
		TestMasterWhoseLogHasPartedEarlierBeginsAnotherGeneration,
		TestOldGenerationIsSweptOnlyUpToTheMarkUntilItIsCopiedAgain,
		TestOldGenerationsLoseTheValuesThatNewerOnesReplace,
		TestSnapshotOfAnOldGenerationServesNoQueueWithKeysMissing,
		TestOriginalReportsWhatACopyHasErasedAndKeepsWhatItsLogHas,
		TestOriginalReportsWhatACopyHasErasedWhileItsLogHasNothing,
		TestOriginalReportsWhatLeavesItsLogBeforeAnOperatorActs,
		TestOriginalReportsWhatACopyWithTheFirstReleaseHasErased,
		TestMarkFromBeforeAnUpgradeIsNoLoss,
		TestReplacedMasterDoesNotReportTheMarksOfItsSuccessor,
		TestSnapshotDoesNotBlameACopyForWhatItsBrokerHasErasedLater,
		TestPromotedSlaveKnowsTheMarksOfItsMasterFromThoseOfACopy,
		TestOwnMarksAreNoLoss,
		TestAbsenceIsAnErrorUntilItIsPutBackOrGivenUp,
		TestAbsentQueueIsNotBegunAgainAlthoughTheLogHasAll,
		TestLostLogIsNotServedWhereAFullDiskHasTakenThisOne,
		TestSurveyFindsAnAbsentQueue,
		TestAbsentQueueOfAnEarlierReleaseIsAnError,
		TestMissingMessagesExpireOnlyBeforeAnOlderOne,
		TestHoleIsCopiedAgainFromTheLog,
		TestForcedCleaningIsCountedAlsoBeforeAQueueHasBegun,
		TestMasterReportsNoLossThatASlaveMayMend,
		TestLossIsClosedWhereASlaveHasOnlySomeOfTheMessages,
		TestSuccessorClosesTheLossThatOnlyItsMasterHasSeen,
		TestMasterAsksItsSlavesInTheGenerationThatAnotherQueueBegins,
		TestSlaveFillsAHoleOfAnOldGeneration,
		TestSlaveKeepsWhatAnAbsentOldGenerationLacks,
		TestPromotedSlaveKeepsWhatAnAbsentOldGenerationLacks,
		TestHoleWhereTheLogsPartIsNotInherited,
		TestGiveUpNamesAHoleThatWaitsForOtherQueues,
		TestHoleOfAnOldGenerationIsLostWhenNoSlaveHasIt,
		TestCompactionGoesOnAfterAHoleIsGivenUp,
		TestHoleDoesNotMultiplyTheNotesOfExpiry,
		TestDeletedGenerationIsErasedWhenItArrives,
		TestGenerationThatGoesWhileTheBrokerRunsIsNotBegunAgain,
		TestCopyOfADirectoryDestroysNothingOfTheOriginal,
		TestCopyThatIsStartedBesideItsOriginalErasesNothing,
		TestOwnerRemovesTheNotesOfACopyBeforeItResponds,
		TestOperatorCanNameTheOtherBrokerAfterAll,
		TestSnapshotServesNoCompactedQueueWithKeysMissing,
		TestSnapshotThatHasAllThatWasCompactedIsServed,
		TestPurgeAtACopyDoesNotCountForAPromotedSlave,
		TestCopyWithoutItsLedgerMeetsTheOriginal,
		TestPurgeOfACopyHidesNothingFromARestoredBroker,
		TestPurgeOfTheOriginalCountsForARestoredBroker,
		TestRestoredBrokerNoticesThatItsOriginalCompacts,
		TestControlledMasterClaimsItsArchiveBack,
		TestInterruptedDeletionLeavesNoHole,
		TestInterruptedDeletionCanBeUndone,
		TestInterruptedDeletionExcusesNoLaterMessage,
		TestWarningsOfWhatTheOriginalHasEnded,
		TestSlaveWarnsOfWhatTheOriginalHasEnded,
		TestReserveTimeThatIsSetAgainBringsMessagesBack,
		TestMessagesThatAWrongClockHasEndedComeBack,
		TestArchivedMessagesOfAWrongClockExpireByTheirAge,
		TestPurgeIsUndoneWithThePartInTheLog,
		TestUndoNamesWhatWasNotArchived,
		TestPurgeOfAnOldGenerationIsUndone,
		TestDeletedTopicComesBackAndGoesOn,
		TestRestoredTopicIsNoNewerOneAfterANewGeneration,
		TestEndedSegmentsStayForTheRunningTime,
		TestPurgeSucceedsOnAShareThatStaysFull,
		TestSegmentsStayUntilTheSlavesKnowOfAPurgeWithoutANote,
		TestFullDiskOfTheLogErasesNothingElsewhere,
		TestPurgeInAnOldGenerationBecomesFinal,
		TestPurgeOfANewerTopicHidesNoRestoredMessage,
		TestPrematureExpiryInAnOldGenerationIsUndone,
		TestPurgedMessagesStayEndedWithoutTheirNoteOrMark,
		TestDeletionIsUndoneWithThePurgeBeforeIt,
		TestTopicIsNotErasableWhileItsArchiveIsAway,
		TestOldGenerationOfAnEarlierReleaseIsErased,
	}) {
		name := runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name()
		t.Run(name[strings.LastIndexByte(name, '.')+1:], func(t *testing.T) { t.Run("listsUnevenlyLate", test) })
	}
}
