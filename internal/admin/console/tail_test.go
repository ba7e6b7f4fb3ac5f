package console

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{ReadOnly: true})
		const tail = "tail?topic=Orders"
		wantRefresh := func(p page, want ...string) {
			t.Helper()
			if got := p.all(`http-equiv="refresh" content="(\d+)"`); !slices.Equal(got, want) {
				t.Errorf("%s refreshes after %q s, want %q", p.path, got, want)
			}
		}
		wantRefresh(r.get(tail).want(404, "does not exist"), "2")
		r.orders()
		if !slices.Contains(r.get("topic?name=Orders").all(`href="([^"]*)"`), tail) {
			t.Error("the topic does not link to its tail")
		}
		wantRefresh(r.get(tail).want(200, "No message yet"), "2")
		for i := range messagesPerPage {
			r.send(fmt.Sprintf("[%d]", i))
		}
		time.Sleep(time.Minute)
		r.send("[newest]")
		p := r.get(tail).want(200, "[1]", "![0]")
		if got := p.all(`(?s)<tr class="new">.*?<code>(.*?)</code>`); !slices.Equal(got, []string{"[newest]"}) {
			t.Errorf("marked as new: %q", got)
		}
		wantRefresh(r.get("tail"+p.all(`href="([^"]*)">Pause`)[0]).want(200, "Resume", "[newest]"))
		r.get("group?name=billing").want(200, "Lag in messages 26")

		wantRefresh(r.get("tail").want(400))
		r.cutOff(r.pair.Addr)
		wantRefresh(r.get(tail).want(502, r.pair.Addr, "!No message yet"), "2")
	})
}

func TestTailContinuesWhereItStopped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		newer := func(p page) page { return r.get("tail" + p.all(`data-newer="([^"]*)"`)[0]) }
		r.send("[first]", "TAGS", "paid")
		p := r.get("tail?topic=Orders&tag=paid").want(200, "[first]")
		r.send("[second]", "TAGS", "paid")
		r.send("[other]")
		p = newer(p).want(200, "[second]", "![first]", "![other]", "!Not searched")
		for i := range messagesPerPage + 2 {
			r.send(fmt.Sprintf("[%d]", i), "TAGS", "paid")
		}
		p = newer(p).want(200, "[2]", "![1]", "Not searched yet: 2 messages")
		r.get(p.all(`href="([^"]*)">Continue from here`)[0]).want(200, "[1]", "[0]", "![2]", "![other]")
		newer(p).want(200, "![")
	})
}
