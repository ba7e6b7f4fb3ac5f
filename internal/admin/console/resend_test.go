package console

import (
	"testing"
	"testing/synctest"
)

func TestResend(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		first, second := r.send("a"), r.send("b")
		r.giveUp(first)
		r.giveUp(second)
		list := r.get("dead-letters?group=billing")
		list.submit("resend", "").want(400, "tick at least one")
		list.submit("resend", "id="+first.OffsetMsgID).want(404, "no dead letter")

		list.submit("resend", "id="+list.all(`name="id" value="(\w+)`)[0]).want(200, "Only this group").submit("confirm", "").want(200, "1 of 1")
		r.get("message?id="+first.OffsetMsgID).want(200, "!retry scheduled")
		r.get("message?id="+second.OffsetMsgID).want(200, "billing retry scheduled")

		asked := list.submit("resend", "all=1&target=topic").want(200, "Send 2 dead letters", "Every group")
		r.giveUp(r.send("after the question"))
		asked.submit("confirm", "").want(200, "2 of 2")
		r.logEnd()
		r.get("topic?name=Orders").want(200, "Messages 5")
	})
}
