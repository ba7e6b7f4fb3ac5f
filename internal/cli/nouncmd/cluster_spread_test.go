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
			`(?s)G group create.*Payments topic leave-out ordered.*T topic create read from the start by G\nThese topics may be ordered: T\..*would be spread to broker-c from broker-a, broker-b: users 0, groups 1, topics 2`,
			`"name":"T","action":"create","mayBeOrdered":true,"groups":\["G"\]`)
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
