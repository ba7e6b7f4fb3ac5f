package console

import (
	"strings"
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
		list.submit("resend", "id=unknown").want(404, "no dead letter")

		list.submit("resend", "id="+list.all(`name="id" value="(\w+)`)[0]).want(200, "Only this group").submit("confirm", "").want(200, "1 of 1")
		r.get("message?id="+first.OffsetMsgID).want(200, "!billing retried")
		r.get("message?id="+second.OffsetMsgID).want(200, "billing retried")

		asked := list.submit("resend", "all=1&target=topic&again=on").want(200, "Send 2 dead letters", "Every group")
		r.giveUp(r.send("after the question"))
		asked.submit("confirm", "").want(200, "2 of 2")
		r.logEnd()
		r.get("topic?name=Orders").want(200, "Messages 5")
	})
}

func TestResentDeadLettersAreMarkedAndSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send("short"))
		r.giveUp(r.send(strings.Repeat("lengthy ", inRow.bytes)))
		const path = "dead-letters?group=billing"
		list := r.get(path).want(200, "!s ago")
		resend := func(form, want string) {
			t.Helper()
			list.submit("resend", form).submit("confirm", "").want(200, want)
			r.logEnd()
		}
		resend("id="+list.all(`name="id" value="(\w+)`)[0], "1 of 1")
		r.get(path).want(200, "1 not resent, 1 resent", "short", "!lengthy")
		r.get("dead-letters").want(200, "billing 1 ")
		for filter, want := range map[string]int{"": 0, "&resent=1": 1, "&resent=1&text=lengthy": 1, "&resent=1&text=short": 0} {
			if got := r.get(path+filter).want(200, "!may have been").all(`(resent \d+ s ago)`); len(got) != want {
				t.Errorf("%q: the marks are %q", filter, got)
			}
		}
		resend("all=1&target=topic", "1 of 1 dead letter sent again.")
		r.get(path).want(200, "All dead letters have been resent")
		list.submit("resend", "all=1").want(400, "None of these dead letters is left")
		resend("all=1&again=on", "2 of 2")
	})
}

func TestActionsOnDeadLettersTakeWhatThePageShows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send("oldest", "KEYS", "k1"))
		for range messagesPerPage + 1 {
			r.giveUp(r.send("of alice", "__SHARDINGKEY", "alice"))
		}
		r.giveUp(r.send("newest"))
		const path = "dead-letters?group=billing"
		r.get("dead-letters?group=biling").want(404, "does not exist", "!No dead letters")
		r.get(path+"&key=k1").want(200, "oldest", "!of alice")

		filtered := r.get(path+"&messageGroup=alice").want(200, "Resend all that match", "whatever the filter")
		filtered.submit("purge-dead-letters", "group=billing&messageGroup=alice").want(200, "Delete 28 dead letters", "The filter does not apply")
		filtered.submit("resend", "all=1").want(200, "Send 26 dead letters").submit("confirm", "").want(200, "26 of 26")

		list := r.get(path).want(200, "2 not resent, 26 resent", "oldest", "!of alice")
		list.submit("resend", "all=1").want(200, "Send 2 dead letters")
		list.submit("purge-dead-letters", "group=billing").want(200, "Delete 2 dead letters of billing, and 26 already resent", "!The filter")
		r.get("export?group=billing&format=csv").want(200, "reason", "oldest", "!of alice")
		r.get("export?group=billing&format=csv&resent=1&messageGroup=alice").want(200, "!oldest", "of alice")
	})
}
