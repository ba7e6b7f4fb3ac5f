package nouncmd

import "testing"

func TestMessagesInDroppedQueuesStayInTheLag(t *testing.T) {
	withRig(t, func(r *rig) {
		r.AddTopic("T", 6, 6)
		for id := range int32(6) {
			for range 5 {
				r.Put(r.A, id, "a")
			}
		}
		r.SetOffset("G", r.A, 0, 0)
		r.SetOffset("G", r.A, 3, 2)
		r.SetOffset("G", r.A, 4, 5)
		r.Put(r.B, 5, "b") // the group has no offset on this broker
		r.prints("topic update T --queues 2 --force", "")
		r.prints("group list", `\nG 0 24 `)
		r.both("group describe G", `(?s)\nT 24 .*\nT broker-a 3 2 5 3 -\nT broker-a 5 0 5 5 `, `"lag":24,`)
		r.both("topic describe T", `(?s)broker-a \S+ 2 30 .*on broker-a in queues that consumers no longer read: 20\. --read-queues 6 .*\nG 24 `, `"messagesOutOfReach":20`)
	})
}
