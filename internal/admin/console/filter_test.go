package console

import (
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestFilters(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send("m1 Ada", "TAGS", "paid", "region", "eu", "note", "a=b"))
		r.giveUp(r.send("m2 订单", "TAGS", "new", "region", "us", "KEYS", "order-17"))
		r.giveUp(r.send("m3" + strings.Repeat(" compressed", 5000) + " ada"))
		end := r.logEnd()
		for filter, want := range map[string]string{
			"tag=&property=&text=": "m3 m2 m1", "tag=*": "m3 m2 m1", "tag=paid": "m1", "tag=pai": "", "tag=paid+||+new": "m2 m1",
			"property=region": "m2 m1", "property=region+=+us": "m2", "property=region&property=note=a=b": "m1",
			"text=ADA": "m3 m1", "text=订单": "m2", "text=order-17": "m2", "text=.*": "", "text=ada&tag=paid": "m1",
		} {
			for _, path := range []string{"topic?name=Orders&", "tail?topic=Orders&", "messages?topic=Orders&", "dead-letters?group=billing&"} {
				if got := strings.Join(r.get(path+filter).want(200).all(`<code>(m\d)`), " "); got != want {
					t.Errorf("%s%s: %q, want %q", path, filter, got, want)
				}
			}
		}
		r.get("topic?name=Orders&tag=paid&to=-1h").want(200, "!m1")
		r.get("dead-letters?group=billing&tag=paid").want(200, "Resend selected", "Resend all that match")
		r.get("").want(200, "Groups 1 Lag in messages 3")
		if r.logEnd() != end {
			t.Error("looking has written to the commit log")
		}
	})
}

func TestFilterSaysHowFarItHasSearched(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.searchLimits.Messages = 20
		r.send("needle", "TAGS", "rare")
		for range 29 {
			r.send("hay")
		}
		p := r.get("topic?name=Orders&tag=rare").want(200, "None of the messages that were searched", "Searched 24 messages, back to ", "Not searched yet: 6 messages")
		r.get("topic"+p.all(`href="([^"]*)">Search older`)[0]).want(200, "needle", "Searched 6 messages. Nothing is left", "!Search older")
	})
}

func TestToIncludesItsDayOrMinute(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		time.Sleep(83*time.Second + 500*time.Millisecond)
		r.giveUp(r.send("needle"))
		for _, layout := range []string{time.DateOnly, "2006-01-02 15:04", "15:04", time.TimeOnly, time.DateTime + " MST", "2006-01-02 15:04:05.000"} {
			at := url.QueryEscape(time.Now().Format(layout))
			for _, path := range []string{"topic?name=Orders", "messages?topic=Orders", "dead-letters?group=billing", "search?topic=Orders&text=need"} {
				r.get(path+"&from="+at+"&to="+at).want(200, "needle")
			}
		}
	})
}

func TestEmptyResultNamesItsFilter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.giveUp(r.send("needle", "KEYS", "k1"))
		r.send("later", "KEYS", "k2", "TIMER_DELAY_SEC", "3600")
		const day, shownDay = "&from=1999-01-05&to=1999-01-05", "From: 1999-01-05 00:00:00.000 To: 1999-01-05 23:59:59.999"
		for _, tc := range []struct{ path, named, cleared string }{
			{"topic?name=Orders" + day, shownDay, "needle"},
			{"messages?topic=Orders" + day, shownDay, "needle"},
			{"messages?topic=Orders&key=k1" + day, "Key or id: k1 " + shownDay, "needle"},
			{"messages?topic=Orders&tag=x&property=a&property=b", "Tag: x Property: a Property: b", "needle"},
			{"tail?topic=Orders&text=hay", "Text: hay", "needle"},
			{"dead-letters?group=billing" + day, shownDay, "needle"},
			{"dead-letters?group=billing&reason=slow", "Reason: slow", "needle"},
			{"search?topic=Orders&text=need" + day, shownDay, "!None of"},
			{"delayed?topic=Orders&key=k3", "Topic: Orders Key or id: k3", "1 in all"},
			{"in-flight?group=billing", "Group: billing", "0 in all"},
		} {
			name, _, _ := strings.Cut(tc.path, "?")
			for _, link := range r.get(tc.path).want(200, tc.named+" Clear the filter").all(`href="([^"]*)">Clear the filter`) {
				r.get(name+link).want(200, tc.cleared, "!Clear")
			}
		}
	})
}
