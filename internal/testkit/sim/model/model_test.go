package model

import (
	"errors"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var (
	puller  = Reader{Topic: "T", Group: "pulling"}
	ordered = Reader{Topic: "T", Group: "ordered"}
	keeper  = Reader{Topic: "T", Group: "keeping"}
)

// A history writes into a ledger, and remembers the first violation.
type history struct {
	*Ledger
	first error
}

func (h *history) note(err error) {
	if h.first == nil {
		h.first = err
	}
}

// send stores a message at 100 times its offset. Its key is the first letter of its id.
func (h *history) send(id, producer string, offset int64, readers ...Reader) {
	m := &Message{ID: id, Topic: "T", Producer: producer, Key: id[:1], Readers: readers}
	h.Sending(m)
	time.Sleep(time.Second)
	h.note(h.Acknowledged(m, Place{offset, 100 * offset}))
	time.Sleep(time.Second)
}

func (h *history) receive(r Reader, ids string) {
	for id := range strings.FieldsSeq(ids) {
		h.note(h.Received(r, id))
	}
	h.note(h.CheckDelivered())
}

func (h *history) storedSomewhere(ids string) {
	h.note(h.CheckStored(Keeping, "T", func(id string) bool { return strings.Contains(ids, id) }))
}

// joinAfterPops lets a member join after a reader has popped some messages of an archived topic.
func (h *history) joinAfterPops(r Reader, next, logStart int64) {
	h.SetRules("T", Rules{Archived: true})
	h.Joined(logStart, map[Reader]int64{r: next})
}

// joinAfterA lets a member join after b, which the puller has yet to get.
func (h *history) joinAfterA() {
	h.LogHours = 1
	h.note(h.Received(puller, "a"))
	h.Joined(200, nil)
}

// expireBeforeRetry lets the log file of c expire while the puller, which is in use, has yet to get c.
func (h *history) expireBeforeRetry() {
	h.receive(puller, "a")
	h.send("c", "", 2, puller)
	h.expiredTo = 300
}

// recallB recalls b, which was sent two seconds ago.
func (h *history) recallB(delay time.Duration) (confirmed func()) {
	return h.Recalling(h.byID["b"], delay)
}

// receiveRecalledB delivers b after its recall, from a record that has waited as a timer or from one that has not.
func (h *history) receiveRecalledB(isStoredDirectly bool) {
	h.recallB(time.Minute)()
	h.ExcuseLateCopy("b", func() bool { return isStoredDirectly })
	h.receive(puller, "b")
}

// found reads ids by offset, separated by commas.
func found(ids string) (all []Found) {
	for offset, id := range strings.Split(ids, ",") {
		if id != "" {
			all = append(all, Found{ID: id, Offset: int64(offset)})
		}
	}
	return all
}

func (h *history) stored(ids string) {
	h.note(h.CheckQueue("T", 0, found(ids), time.Now(), math.MaxInt64))
}

// storedWithLog is stored for a member whose log begins at a position.
func (h *history) storedWithLog(logStart int64, ids string) {
	h.note(h.CheckQueue("T", 0, found(ids), time.Now(), logStart))
}

func (h *history) restored(by time.Time, ids string) {
	byOffset := strings.Split(ids, ",")
	h.note(h.CheckRestored("T", by.UnixMilli(), func(_ int, offset int64) (string, bool) {
		if offset >= int64(len(byOffset)) {
			return "", false
		}
		return byOffset[offset], true
	}))
}

// A ledgerCase begins with a and b at the offsets 0 and 1, which the readers in its row await.
type ledgerCase struct {
	name    string
	want    Promise
	readers []Reader
	then    func(h *history)
}

func TestLedger(t *testing.T) {
	runCases(t, func(*history) {}, []ledgerCase{
		{"all is there", "", nil, func(h *history) { h.stored("a,b") }},
		{"the last is missing", Keeping, nil, func(h *history) { h.stored("a") }},
		{"the first is missing", Keeping, nil, func(h *history) { h.stored(",b") }},
		{"the first has expired", "", nil, func(h *history) { h.Horizon(0); h.stored(",b") }},
		{"the second has not expired", Keeping, nil, func(h *history) { h.Horizon(0); h.stored(",") }},
		{"a reader holds the horizon", Keeping, []Reader{puller}, func(h *history) { h.Horizon(0); h.stored(",b") }},
		{"an archived message outlives the log", Keeping, nil, func(h *history) { h.SetRules("T", Rules{Archived: true}); h.Horizon(0); h.stored(",b") }},
		{"two have changed places", Offsets, nil, func(h *history) { h.stored("b,a") }},
		{"a message that nobody has sent", Contents, nil, func(h *history) { h.stored("a,b,x") }},

		{"one copy of each is stored", "", nil, func(h *history) { h.storedSomewhere("a b") }},
		{"one is stored nowhere", Keeping, nil, func(h *history) { h.storedSomewhere("a") }},
		{"what has expired is stored nowhere", "", nil, func(h *history) { h.Horizon(0); h.storedSomewhere("b") }},

		{"a queue goes back", Offsets, nil, func(h *history) { h.send("d", "", 3); h.send("c", "", 2) }},
		{"producers overtake each other", "", nil, func(h *history) { h.send("d", "", 3); h.send("c", "other", 2) }},
		{"an offset is acknowledged twice", Offsets, nil, func(h *history) { h.send("c", "other", 1) }},
		{"an offset is served twice", Offsets, nil, func(h *history) {
			h.note(h.Pulled(puller, 2, 3, found(",,x")))
			h.note(h.Pulled(puller, 2, 3, found(",,y")))
		}},

		{"a timer is read twice", "", nil, func(h *history) { h.Sending(&Message{ID: "t", Once: true}); h.stored("a,b,t"); h.stored("a,b,t") }},
		{"a timer is delivered twice", Repeats, nil, func(h *history) { h.Sending(&Message{ID: "t", Once: true}); h.stored("a,b,t,t") }},
		{"which a fault allows", "", nil, func(h *history) { h.Sending(&Message{ID: "t", Once: true}); h.NoteFault(); h.stored("a,b,t,t") }},

		{"a recalled timer comes", Ending, nil, func(h *history) { h.recallB(time.Minute)(); h.receive(puller, "b") }},
		{"a late copy needs a fault", Ending, nil, func(h *history) { h.receiveRecalledB(true) }},
		{"a late copy after a fault", "", nil, func(h *history) { h.NoteFault(); h.receiveRecalledB(true) }},
		{"a fault undoes no recall", Ending, nil, func(h *history) { h.NoteFault(); h.receiveRecalledB(false) }},
		{"a recall spares other timers", Delivery, []Reader{puller}, func(h *history) { h.recallB(time.Minute)(); h.receive(puller, "") }},
		{"a failed recall may work", "", []Reader{puller}, func(h *history) { h.recallB(time.Minute); h.receive(puller, "a") }},
		{"a failed recall may not work", "", nil, func(h *history) { h.recallB(time.Minute); h.receive(puller, "b") }},
		{"a recall is confirmed late", "", nil, func(h *history) { h.recallB(2 * time.Second)(); h.receive(puller, "b") }},
		{"a recall is late by a wrong clock", "", nil, func(h *history) { h.ClockSet(time.Minute); h.recallB(time.Minute)(); h.receive(puller, "b") }},
		{"a recall is at risk", "", nil, func(h *history) { h.AtRisk(time.Now()); h.recallB(time.Minute)(); h.receive(puller, "b") }},
		{"a recall is lost", "", nil, func(h *history) {
			h.recallB(time.Minute)()
			h.AcceptLoss(PowerCut, time.Now(), 0)
			h.receive(puller, "b")
		}},
		{"a recall is older than the loss", Ending, nil, func(h *history) {
			h.recallB(time.Minute)()
			h.AcceptLoss(PowerCut, time.Now().Add(time.Second), 0)
			h.receive(puller, "b")
		}},

		{"repeats", "", []Reader{ordered}, func(h *history) { h.receive(ordered, "a b a b") }},
		{"one never comes", Delivery, []Reader{puller}, func(h *history) { h.receive(puller, "a a") }},
		{"any order", "", []Reader{puller}, func(h *history) { h.receive(puller, "b a") }},
		{"out of order", Order, []Reader{ordered}, func(h *history) { h.receive(ordered, "b a b") }},
		{"another producer's order", "", []Reader{ordered}, func(h *history) { h.send("c", "other", 2, ordered); h.receive(ordered, "c a b") }},
		{"what was rolled back comes", Ending, nil, func(h *history) { h.receive(puller, Unwanted+"c") }},
		{"a pull skips", Delivery, nil, func(h *history) { h.note(h.Pulled(puller, 0, 2, found(",b"))) }},
		{"a replay skips an expired message that waits for a retry", "", nil, func(h *history) { h.expireBeforeRetry(); h.skip(ordered, 2, 3) }},
		{"the group of that retry skips it", Delivery, nil, func(h *history) { h.expireBeforeRetry(); h.skip(puller, 2, 3) }},
		{"a group that keeps unread messages skips it", Delivery, nil, func(h *history) { h.expireBeforeRetry(); h.skip(keeper, 2, 3) }},
		{"a pull skips what it has had", "", nil, func(h *history) { h.receive(puller, "a"); h.note(h.Pulled(puller, 0, 2, found(",b"))) }},

		{"too young to end", Keeping, nil, func(h *history) { h.SetRules("T", Rules{Hours: 1}); time.Sleep(59 * time.Minute); h.stored("") }},
		{"old enough by a wrong clock", "", nil, func(h *history) {
			h.SetRules("T", Rules{Hours: 1})
			h.ClockSet(time.Minute)
			time.Sleep(59 * time.Minute)
			h.stored("")
		}},
		{"age ends an unread message", "", []Reader{puller}, func(h *history) { h.LogHours = 1; time.Sleep(time.Hour); h.receive(puller, "") }},
		{"nor one of a group in use", Delivery, []Reader{puller}, func(h *history) {
			h.LogHours = 1
			h.byID["a"].neededBy = []Reader{puller}
			time.Sleep(time.Hour)
			h.ShortOfSpace()
			h.receive(puller, "")
		}},
		{"but not under keep.unread", Delivery, []Reader{keeper}, func(h *history) { h.LogHours = 1; time.Sleep(time.Hour); h.receive(keeper, "") }},

		{"a failed purge may work", "", []Reader{keeper}, func(h *history) { h.Purging("T", All); h.stored("a"); h.receive(keeper, "") }},
		{"a purge spares later messages", Keeping, nil, func(h *history) { h.Purging("T", time.Now().Add(-2500*time.Millisecond).UnixMilli())(); h.stored("") }},
		{"a purged message is back", Ending, nil, func(h *history) { h.Purging("T", All)(); time.Sleep(time.Second); h.stored("a") }},
		{"a restore undoes a purge", "", nil, func(h *history) {
			h.Purging("T", All)()
			h.AcceptLoss(PowerCut, time.Now(), 0)
			time.Sleep(time.Second)
			h.stored("a")
		}},
		{"a topic is made again", "", nil, func(h *history) { h.Deleting("T")(); h.send("c", "", 0); h.stored("c") }},

		{"a key has its newest value", "", nil, func(h *history) { h.SetRules("T", Rules{Compacted: true}); h.send("a2", "", 2); h.stored(",b,a2") }},
		{"a key has an older value", Compaction, nil, func(h *history) { h.SetRules("T", Rules{Compacted: true}); h.send("a2", "", 2); h.stored("a,b") }},
		{"a lost value takes the older one along", Compaction, nil, func(h *history) {
			h.SetRules("T", Rules{Compacted: true})
			since := time.Now()
			h.send("a2", "", 2)
			h.AcceptLoss(PowerCut, since, 0)
			h.stored(",b")
		}},
		{"an older value stays", Compaction, nil, func(h *history) { h.send("a2", "", 2); h.note(h.CheckCompacted(found("a,b,a2"))) }},

		{"an accepted loss", "", []Reader{puller}, func(h *history) {
			h.AcceptLoss(PowerCut, time.Now().Add(-2*time.Second), 0)
			h.send("c", "", 1)
			h.stored("a,c")
			h.receive(puller, "a")
		}},
		{"more than the accepted loss", Keeping, nil, func(h *history) { h.AcceptLoss(PowerCut, time.Now().Add(-2*time.Second), 0); h.stored("") }},
		{"what the slave has is not lost", Keeping, nil, func(h *history) { h.AcceptLoss(PowerCut, time.Time{}, 101); h.stored("a") }},
		{"a pop before the log", "", []Reader{puller}, func(h *history) { h.joinAfterPops(puller, 1, 200); h.receive(puller, "b") }},
		{"not yet popped", Delivery, []Reader{puller}, func(h *history) { h.joinAfterPops(puller, 1, 200); h.receive(puller, "a") }},
		{"a pop in the log", Delivery, []Reader{puller}, func(h *history) { h.joinAfterPops(puller, 2, 100); h.receive(puller, "a") }},
		{"a pop of another group", Delivery, []Reader{puller}, func(h *history) { h.joinAfterPops(keeper, 2, 200); h.receive(puller, "") }},
		{"a popped message is kept", Keeping, nil, func(h *history) { h.joinAfterPops(puller, 2, 200); h.stored("") }},
		{"a member lacks what it has left out", "", []Reader{puller}, func(h *history) { h.joinAfterA(); h.stored("") }},
		{"a reader skips what is left out", Delivery, []Reader{puller}, func(h *history) { h.joinAfterA(); h.note(h.Pulled(puller, 1, 2, nil)) }},
		{"a reader skips what is given up", "", []Reader{puller}, func(h *history) { h.joinAfterA(); h.GiveUp(GivenUp, "T", 0, 0, 2); h.receive(puller, "") }},
		{"a lone master shows older messages", "", nil, func(h *history) { h.SetAlone(true); h.receive(puller, "b") }},
		{"a lone master shows a new one", Confirmation, nil, func(h *history) {
			h.SetAlone(true)
			time.Sleep(time.Nanosecond)
			h.send("c", "", 2)
			h.receive(puller, "c")
		}},

		{"a restore is its moment", "", nil, func(h *history) { h.restored(time.Now().Add(-2500*time.Millisecond), "a") }},
		{"a restore has a later message", Restoring, nil, func(h *history) { h.restored(time.Now().Add(-2500*time.Millisecond), "a,b") }},
		{"a restore ends early", Restoring, nil, func(h *history) { h.restored(time.Now(), "a") }},
		{"a restore begins late", Restoring, nil, func(h *history) { h.restored(time.Now(), ",b") }},
		{"a restore has an earlier purge", "", nil, func(h *history) { h.Purging("T", time.Now().UnixMilli()); h.restored(time.Now(), ",") }},
		{"a restore has a later purge", Restoring, nil, func(h *history) {
			h.Purging("T", time.Now().UnixMilli())
			h.restored(time.Now().Add(-time.Second), ",b")
		}},
	})
}

func runCases(t *testing.T, prepare func(*history), cases []ledgerCase) {
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := &history{Ledger: New()}
				h.Ordered[ordered], h.Keepers[keeper.Group] = true, true
				prepare(h)
				h.send("a", "", 0, c.readers...)
				h.send("b", "", 1, c.readers...)
				c.then(h)
				var got Promise
				if v, ok := errors.AsType[*Violation](h.first); ok {
					got = v.Promise
				}
				if got != c.want {
					t.Errorf("got %q, want %q: %v", got, c.want, h.first)
				}
			})
		})
	}
}
