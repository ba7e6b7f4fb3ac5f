package nouncmd

import (
	"testing"
	"time"
)

func TestSpread(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic create Payments --type fifo", "created")
		r.prints("topic create Audit --type normal", "created")
		r.SetOffset("G", r.A, 0, 0)
		r.refuses("cluster spread broker-c", "not registered")
		r.StartBroker("broker-c")
		r.refuses("cluster spread broker-c --exclude Audti", "--exclude Audti: no other broker")
		r.refuses("cluster spread broker-c --topic Payments", "ordered")
		r.refuses("cluster spread broker-c --lead -1s", "--lead")
		r.both("cluster spread broker-c --dry-run",
			`(?s)G group create.*Payments topic leave-out ordered.*T topic create read from the start by G\nwould be spread to broker-c from broker-a, broker-b: users 0, groups 1, topics 2`,
			`"name":"T","action":"create","groups":\["G"\]`)
		r.prints("topic describe T", "does not exist on broker-c")

		began := time.Now()
		r.prints("cluster spread broker-c --if-new --exclude Au* --broker broker-a --lead 40s", `(?s)Audit topic leave-out excluded.*spread to broker-c from broker-a: users 0, groups 1, topics 1`)
		r.noted("only after 40s")
		if time.Since(began) < 40*time.Second {
			t.Errorf("the lead time was %v", time.Since(began))
		}
		r.prints("topic describe T", "topic T on broker-a, broker-b, broker-c")
		r.prints("cluster spread broker-c --if-new", "has topics already")
		r.prints("cluster spread broker-c --topic T", "nothing to spread")

		time.AfterFunc(5*time.Second, func() { r.StartBroker("broker-d") })
		r.prints("cluster spread broker-d --wait 1m", "topics 2")
		r.noted("waiting")
	})
}

func TestSpreadIsRefusedWithTheDifferences(t *testing.T) {
	withRig(t, func(r *rig) {
		r.StartBroker("broker-c", "flushDiskType=ASYNC_FLUSH")
		for _, difference := range []string{"fileReservedTime is 720 on broker-a, but 72 on broker-c", "settings set flushDiskType=SYNC_FLUSH", "messageDelayLevel is '1h 2h' on", "--force"} {
			r.refuses("cluster spread broker-c --wait 1h", difference)
		}
		r.prints("topic describe T", "does not exist on broker-c")
		r.prints("cluster spread broker-c --dry-run --json", `"kind":"setting","names":\["fileReservedTime"\]`)
		r.prints("cluster spread broker-c --dry-run", "would be rejected")
		r.noted("needs --force: fileReservedTime")
		r.refuses("cluster spread broker-c --no-new-topics --topic T", "no-new-topics")
		r.prints("cluster spread broker-c --no-new-topics", "groups 1, topics 0")
		r.prints("cluster spread broker-c --force", "topics 1")
		r.noted("forced: flushDiskType")
		r.prints("cluster spread broker-c", "nothing to spread")
	}, "fileReservedTime=720", "messageDelayLevel=1h 2h")
}

func TestSpreadNamesOnlyTopicsWithASignOfOrder(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("topic create Single --queues 1 --broker broker-a", "created")
		r.both("cluster spread broker-b --dry-run", "These topics have one queue, or are read in order: Single\\.", `"name":"Single","action":"create","mayBeOrdered":true`)
	})
}
