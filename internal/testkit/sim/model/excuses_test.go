package model

import (
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

const day = 24 * time.Hour

// wrongClock has a clock wrong for a second, after which the broker's last log file begins at a position.
func (h *history) wrongClock(by time.Duration, lastFile int64) {
	right := h.ClockFarWrong(by)
	time.Sleep(time.Second)
	right(lastFile)
	time.Sleep(time.Second)
}

// sendByWrongClock sends c while a clock is wrong.
func (h *history) sendByWrongClock(by time.Duration) {
	right := h.ClockFarWrong(by)
	h.send("c", "", 2)
	right(1000)
	time.Sleep(time.Second)
}

// purgeSoFar purges by the present time, and lets a second pass.
func (h *history) purgeSoFar() {
	h.Purging("T", time.Now().UnixMilli())()
	time.Sleep(time.Second)
}

func (h *history) skip(r Reader, from, next int64) { h.note(h.Pulled(r, from, next, nil)) }

func TestWrongClockExcusesOnlyWhatItCanExpire(t *testing.T) {
	archived := func(h *history) {
		h.SetRules("T", Rules{Archived: true, Hours: 4})
		h.wrongClock(day, 200)
	}
	runCases(t, func(h *history) { h.LogHours = 2 }, []ledgerCase{
		{"closed files expire", "", []Reader{puller}, func(h *history) { h.wrongClock(day, 200); h.stored(""); h.receive(puller, "") }},
		{"while it is wrong", "", nil, func(h *history) { h.ClockFarWrong(day); h.send("c", "", 2); h.stored("") }},
		{"the last file stays", Keeping, nil, func(h *history) { h.wrongClock(day, 100); h.stored("") }},
		{"it is not ahead by enough", Keeping, nil, func(h *history) { h.wrongClock(time.Hour, 200); h.stored("") }},
		{"later age does not add to it", Keeping, nil, func(h *history) { h.wrongClock(time.Hour, 200); time.Sleep(time.Hour); h.stored("") }},
		{"a later message is kept", Keeping, nil, func(h *history) { h.wrongClock(day, 1000); h.send("c", "", 2); h.stored("") }},
		{"a later message is delivered", Delivery, nil, func(h *history) { h.wrongClock(day, 1000); h.send("c", "", 2, puller); h.receive(puller, "") }},
		{"later messages are in order", Order, nil, func(h *history) {
			h.wrongClock(day, 1000)
			h.send("c", "", 2, ordered)
			h.send("d", "", 3, ordered)
			h.receive(ordered, "d c")
		}},
		{"a later message is restored", Restoring, nil, func(h *history) { h.wrongClock(day, 1000); h.send("c", "", 2); h.restored(time.Now(), ",,") }},
		{"keep.unread holds", Delivery, []Reader{keeper}, func(h *history) { h.wrongClock(day, 200); h.receive(keeper, "") }},
		{"reserve.time reaches the last file", "", nil, func(h *history) { h.SetRules("T", Rules{Hours: 1}); h.wrongClock(day, 0); h.stored("") }},
		{"reserve.time spares a later message", Keeping, nil, func(h *history) {
			h.SetRules("T", Rules{Hours: 1})
			h.wrongClock(day, 0)
			h.send("c", "", 2)
			h.stored("")
		}},

		{"archived messages end for a while", "", nil, func(h *history) { archived(h); h.stored("") }},
		{"archived messages come back", Keeping, nil, func(h *history) { archived(h); h.BringingBack(time.Time{}); h.stored("") }},
		{"readers skip them until then", "", nil, func(h *history) { archived(h); h.BringingBack(time.Time{}); h.skip(puller, 0, 2) }},
		{"readers get them afterwards", Delivery, nil, func(h *history) { archived(h); h.BringingBack(time.Time{})(); h.skip(puller, 0, 2) }},
		{"a full archive erases them", "", nil, func(h *history) { archived(h); h.BringingBack(time.Now()); h.stored("") }},

		{"a clock that is behind expires nothing", Keeping, nil, func(h *history) { h.wrongClock(-day, 200); h.stored("") }},
		{"store times stand still", Keeping, nil, func(h *history) { h.sendByWrongClock(-day); h.stored("a,b") }},
		{"at the time of the last message", "", nil, func(h *history) { time.Sleep(2 * time.Hour); h.sendByWrongClock(-day); h.stored("") }},
		{"which a loss may take", "", nil, func(h *history) {
			right := h.ClockFarWrong(-day)
			h.AcceptLoss(PowerCut, time.Time{}, 0)
			h.send("c", "", 0)
			right(0)
			h.stored("")
		}},

		{"a purge spares what follows a clock that was behind", Keeping, nil, func(h *history) {
			h.wrongClock(-day, 0)
			h.purgeSoFar()
			h.send("c", "", 2)
			h.stored("")
		}},
		{"a purge ends what was before the wrong clock", Ending, nil, func(h *history) { h.wrongClock(day, 0); h.purgeSoFar(); h.stored("a") }},
		{"a purge misses store times that are ahead", "", nil, func(h *history) { h.wrongClock(day, 0); h.send("c", "", 2); h.purgeSoFar(); h.stored(",,c") }},
		{"a purge ends what follows the correction", Ending, nil, func(h *history) {
			h.wrongClock(day, 0)
			h.StoreTimesCorrected()
			time.Sleep(time.Second)
			h.send("c", "", 2)
			h.purgeSoFar()
			h.stored(",,c")
		}},
		{"a loss undoes the correction", "", nil, func(h *history) {
			h.wrongClock(day, 0)
			h.StoreTimesCorrected()
			h.AcceptLoss(PowerCut, time.Now(), 0)
			time.Sleep(time.Second)
			h.send("c", "", 2)
			h.purgeSoFar()
			h.stored(",,c")
		}},

		{"it may deliver a timer before its recall", "", nil, func(h *history) { h.wrongClock(day, 0); h.recallB(time.Minute)(); h.receive(puller, "b") }},
		{"a later timer is recalled", Ending, nil, func(h *history) {
			h.wrongClock(day, 0)
			h.send("c", "", 2)
			h.Recalling(h.byID["c"], time.Minute)()
			h.receive(puller, "c")
		}},
	})
}

// A restore accepts the loss of all that came after its moment, which a broker's clock has dated.
func TestEarliestKnowsWhenAClockWasWrong(t *testing.T) {
	for _, by := range []time.Duration{day, -day} {
		synctest.Test(t, func(t *testing.T) {
			h := &history{Ledger: New()}
			time.Sleep(time.Hour)
			during := time.Now()
			h.wrongClock(by, 0)
			after := time.Now()
			if got := h.Earliest(during.Add(by).UnixMilli()); !got.Equal(during) {
				t.Errorf("by %v: the wrong time is taken for %v, want %v", by, got, during)
			}
			if got := h.Earliest(after.UnixMilli()); !got.Equal(after) {
				t.Errorf("by %v: a later time is taken for %v, want %v", by, got, after)
			}
		})
	}
}

// cleanArchived removes the log before a position, which the archive had up to another.
func (h *history) cleanArchived(archivedTo, logStart int64) {
	h.SetRules("T", Rules{Archived: true})
	h.CleanedByForce(Cleaning{ArchivedTo: archivedTo, LogStart: logStart, DeadLetterQueue: func(m *Message) string {
		return map[string]string{"a": "dead"}[m.ID]
	}})
	time.Sleep(time.Second)
}

// sendTimer stores the timer t at position 200.
func (h *history) sendTimer(delay time.Duration) {
	m := &Message{ID: "t", Topic: "T", Producer: "timers", Readers: []Reader{puller}, Indirect: true, Delay: delay}
	h.Sending(m)
	h.note(h.Acknowledged(m, Place{At: 200}))
}

func TestForcedCleaningExcusesOnlyWhatItRemoves(t *testing.T) {
	clean := func(h *history, logStart int64) { h.note(h.CleanedByForce(Cleaning{LogStart: logStart})) }
	runCases(t, func(*history) {}, []ledgerCase{
		{"a removed file", "", []Reader{keeper}, func(h *history) { clean(h, 100); h.stored(",b"); h.receive(keeper, "b") }},
		{"a pull skips what is being removed", "", nil, func(h *history) { h.CleaningByForce(); h.skip(puller, 0, 1); clean(h, 100) }},
		{"a pull skips more meanwhile", Delivery, nil, func(h *history) { h.CleaningByForce(); h.skip(puller, 0, 2); clean(h, 100) }},
		{"a pull skips more afterwards", Delivery, nil, func(h *history) { h.CleaningByForce(); clean(h, 100); h.skip(puller, 0, 2) }},
		{"a file that stays is kept", Keeping, nil, func(h *history) { clean(h, 100); h.stored("") }},
		{"a file that stays is delivered", Delivery, []Reader{puller}, func(h *history) { clean(h, 100); h.receive(puller, "") }},
		{"a file that stays is restored", Restoring, nil, func(h *history) { clean(h, 100); h.restored(time.Now(), ",") }},
		{"a later message at such a position", Keeping, nil, func(h *history) { clean(h, 1000); time.Sleep(time.Second); h.send("c", "", 2); h.stored("") }},
		{"a protocol that tells no position", Delivery, nil, func(h *history) {
			m := &Message{ID: "c", Topic: "T", Readers: []Reader{puller}}
			h.Sending(m)
			h.note(h.Acknowledged(m, Place{Offset: 2}))
			clean(h, 100)
			h.receive(puller, "")
		}},

		{"a message whose queue a server has chosen", Delivery, nil, func(h *history) {
			m := &Message{ID: "c", Topic: "T", Producer: "grpc", Readers: []Reader{puller}, Indirect: true}
			h.Sending(m)
			h.note(h.AcknowledgedIn(m, 1, Place{Offset: 0, At: 200}))
			h.cleanArchived(300, 300)
			h.receive(puller, "")
		}},
		{"not archived and reported", "", []Reader{puller}, func(h *history) {
			h.cleanArchived(100, 200)
			h.ReportedLost("T", 0, 1, 2)
			h.stored("a")
			h.receive(puller, "a")
		}},
		{"not reported", Keeping, nil, func(h *history) { h.cleanArchived(0, 200); h.ReportedLost("T", 0, 0, 1); h.stored("") }},
		{"reported of another queue", Keeping, nil, func(h *history) { h.cleanArchived(0, 200); h.ReportedLost("T", 1, 0, 2); h.stored("") }},
		{"archived before", Keeping, nil, func(h *history) { h.cleanArchived(101, 200); h.ReportedLost("T", 0, 1, 2); h.stored("a") }},
		{"reported and not removed", Keeping, nil, func(h *history) { h.cleanArchived(0, 100); h.ReportedLost("T", 0, 0, 2); h.stored("") }},
		{"reported without a cleaning", Keeping, nil, func(h *history) { h.SetRules("T", Rules{Archived: true}); h.ReportedLost("T", 0, 0, 2); h.stored("") }},
		{"a report of an offset that is given again", Keeping, nil, func(h *history) {
			h.ReportedLost("T", 0, 2, 3)
			time.Sleep(time.Second)
			h.send("c", "", 2)
			h.cleanArchived(0, 300)
			h.stored("a,b")
		}},
		{"a reader skips the archive", Delivery, nil, func(h *history) { h.cleanArchived(200, 200); h.skip(puller, 0, 2) }},
		{"a restored log lacks archived messages", "", nil, func(h *history) { h.cleanArchived(200, 200); h.restored(time.Now(), ",") }},

		{"a message in flight or in a retry", Delivery, []Reader{puller}, func(h *history) { h.cleanArchived(200, 200); h.receive(puller, "a") }},
		{"a dead letter that is reported", "", []Reader{puller}, func(h *history) { h.cleanArchived(200, 200); h.ReportedLost("dead", 0, 0, 1); h.receive(puller, "b") }},
		{"a dead letter that is not", Delivery, []Reader{puller}, func(h *history) { h.cleanArchived(200, 200); h.receive(puller, "b") }},
		{"the original of a dead letter is kept", Keeping, nil, func(h *history) { h.cleanArchived(200, 200); h.ReportedLost("dead", 0, 0, 1); h.stored(",b") }},
		{"a message that waits", "", nil, func(h *history) { h.sendTimer(0); h.cleanArchived(300, 300); h.receive(puller, "") }},
		{"a message that waits in a file that stays", Delivery, nil, func(h *history) { h.sendTimer(0); clean(h, 200); h.receive(puller, "") }},
		{"a pending timer stays", Delivery, nil, func(h *history) { h.sendTimer(day); clean(h, 300); time.Sleep(day); h.receive(puller, "") }},
		{"a timer that a wrong clock has delivered", "", nil, func(h *history) {
			h.sendTimer(day)
			h.wrongClock(2*day, 0)
			clean(h, 300)
			time.Sleep(day)
			h.receive(puller, "")
		}},
		{"a recall stays", Ending, nil, func(h *history) { h.recallB(time.Minute)(); clean(h, 200); h.receive(puller, "b") }},
	})
}

func TestUnreadCountsWhatCleaningTookApart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &history{Ledger: New()}
		for i, id := range []string{"a", "b", "c", "d", "e"} {
			h.send(id, "", int64(i), puller)
		}
		h.note(h.Received(puller, "a"))
		h.CleanedByForce(Cleaning{LogStart: 200})
		if taken, awaited := h.TakenByForce()[puller], h.Unread()[puller]; taken != 1 || awaited != 3 {
			t.Errorf("%d taken and %d awaited, want 1 and 3", taken, awaited)
		}
	})
}

func TestExcusedCountsEachMessageOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &history{Ledger: New()}
		for i, id := range []string{"a", "b", "c", "d", "e"} {
			h.send(id, "", int64(i), puller)
		}
		h.Sending(&Message{ID: "unanswered", Topic: "T"})
		h.Purging("T", All)
		h.CleanedByForce(Cleaning{LogStart: 200})
		h.ArchiveMayLack("T", func(*Message) bool { return true })
		h.GiveUp(GivenUp, "T", 0, 1, 3)
		h.AcceptLoss(PowerCut, time.Time{}, 400)
		want := map[string]int{"forced-cleaning": 1, "given-up": 2, "power-cut": 1}
		if checked, excused := h.Excused(); checked != 5 || !maps.Equal(excused, want) {
			t.Errorf("%d checked and %v excused, want 5 and %v", checked, excused, want)
		}
	})
}

// sendAtRisk sends c to a master that waits for no slave.
func (h *history) sendAtRisk() {
	h.SetMaster("master", true)
	h.AtRisk(time.Now())
	h.send("c", "", 2)
}

func TestExcuseNeedsItsCause(t *testing.T) {
	only := func(id string) func(*Message) bool { return func(m *Message) bool { return m.ID == id } }
	all := func(*Message) bool { return true }
	giveUp := func(h *history, match func(*Message) bool, from, to int64) {
		h.ArchiveMayLack("T", match)
		h.GiveUp(GivenUp, "T", 0, from, to)
	}
	runCases(t, func(h *history) { h.LogHours = 2 }, []ledgerCase{
		{"a gap that a fault has caused", "", nil, func(h *history) { giveUp(h, all, 0, 2); h.stored("") }},
		{"a gap without a fault", Keeping, nil, func(h *history) { h.GiveUp(GivenUp, "T", 0, 0, 2); h.stored("") }},
		{"a gap that is wider than its fault", Keeping, nil, func(h *history) { giveUp(h, only("a"), 0, 2); h.stored("") }},
		{"a loss that is wider than its gap", Keeping, nil, func(h *history) { giveUp(h, all, 1, 2); h.stored("") }},
		{"a lost value has replaced older ones", "", nil, func(h *history) { h.SetRules("T", Rules{Compacted: true}); giveUp(h, only("b"), 1, 2); h.stored("") }},
		{"a gap may have a timer", "", nil, func(h *history) { h.sendTimer(0); giveUp(h, all, 5, 6); h.receive(puller, "") }},
		{"an empty gap has none", Delivery, nil, func(h *history) { h.sendTimer(0); giveUp(h, all, 5, 5); h.receive(puller, "") }},
		{"a pending timer is in no gap", Delivery, nil, func(h *history) {
			h.sendTimer(day)
			giveUp(h, all, 0, 9)
			time.Sleep(day)
			h.receive(puller, "")
		}},

		{"a timer before a joined log", "", nil, func(h *history) { h.sendTimer(0); h.Joined(300, nil); h.receive(puller, "") }},
		{"a timer in a joined log", Delivery, nil, func(h *history) { h.sendTimer(0); h.Joined(200, nil); h.receive(puller, "") }},
		{"a position that is given after the join", Keeping, nil, func(h *history) { h.Joined(1000, nil); time.Sleep(time.Second); h.send("c", "", 2); h.stored("") }},
		{"the member that has joined", "", nil, func(h *history) { h.Joined(200, nil); h.storedWithLog(200, "") }},
		{"a member with the older log", Keeping, nil, func(h *history) { h.Joined(200, nil); h.storedWithLog(0, "") }},
		{"a member that was not cleaned", Keeping, nil, func(h *history) { h.CleanedByForce(Cleaning{LogStart: 200}); h.storedWithLog(100, "") }},
		{"a member whose clock was right", Keeping, nil, func(h *history) { h.wrongClock(day, 200); h.storedWithLog(0, "") }},

		{"a risk without a fail-over", Keeping, nil, func(h *history) { h.sendAtRisk(); h.stored("a,b") }},
		{"a risk with a fail-over", "", nil, func(h *history) { h.sendAtRisk(); h.failOver(); h.stored("a,b") }},
		{"a lost retry stays excused when the risk of its message ends", "", []Reader{puller}, func(h *history) {
			h.AcceptLoss(AsyncFailOver, time.Time{}, 0)
			h.ExcuseAwaited(LostRetry, all)
			h.Survived(all)
			h.receive(puller, "")
		}},
		{"a risk spares earlier messages", Keeping, nil, func(h *history) { h.sendAtRisk(); h.failOver(); h.stored("a") }},
		{"a message has not survived a loss", "", nil, func(h *history) { h.AcceptLoss(PowerCut, time.Time{}, 0); h.Survived(only("a")); h.stored("a") }},
		{"a survivor is kept", Keeping, nil, func(h *history) { h.AcceptLoss(PowerCut, time.Time{}, 0); h.Survived(all); h.stored("a") }},
		{"a survivor is delivered", Delivery, []Reader{puller}, func(h *history) { h.AcceptLoss(PowerCut, time.Time{}, 0); h.Survived(all); h.receive(puller, "a") }},
	})
}

func TestWarningCoversOnlyMessagesUpToItsFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &history{Ledger: New()}
		for i, id := range []string{"a", "b", "c"} {
			h.send(id, "", int64(i), puller)
		}
		h.WarnedOfFile(100)
		h.CleanedByForce(Cleaning{LogStart: 300})
		if warned := h.TakenWithWarning()[puller]; warned != 1 {
			t.Errorf("the warning covers %d messages, want 1", warned)
		}
	})
}

func TestCheckDuringARunLeavesOutLaterMessages(t *testing.T) {
	runCases(t, func(*history) {}, []ledgerCase{
		{"an earlier one is stuck", Delivery, []Reader{puller}, func(h *history) { h.note(h.CheckDeliveredBefore(time.Now())) }},
		{"a later one is on its way", "", nil, func(h *history) {
			began := time.Now()
			h.send("c", "", 2, puller)
			h.note(h.CheckDeliveredBefore(began))
		}},
	})
}
