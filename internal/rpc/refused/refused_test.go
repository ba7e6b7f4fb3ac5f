package refused

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

var someone = netip.MustParseAddrPort("10.0.0.7:4711")

func TestSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Record
		for _, wait := range []time.Duration{0, pause, 10 * time.Second} {
			time.Sleep(wait)
			r.Note(Refusal{Kind: Denied, Topic: "A", Remote: someone})
			r.Note(Refusal{Kind: Unavailable, Topic: "B", Remote: someone})
		}
		if got := r.Recent(); len(got) != 2 || got[0].Count != 3 || got[0].Lasted != 40*time.Second || got[1].Count != 2 || got[1].Lasted != 10*time.Second {
			t.Errorf("got %+v", got)
		}
		time.Sleep(Memory)
		if got := r.Recent(); len(got) > 0 {
			t.Errorf("still has %+v", got)
		}
	})
}

func TestAFloodKeepsTheProducer(t *testing.T) {
	var r Record
	r.Note(Refusal{Kind: NoTopic, Topic: "Orders", Remote: someone})
	r.NoteProducer(someone, NoTopic)
	for i := range 3 * maxSeries {
		r.Note(Refusal{Kind: NoTopic, Topic: fmt.Sprint(i, strings.Repeat("x", 1000)), Remote: someone})
	}
	got, err := Decode(Encode(r.Recent()))
	if err != nil || len(r.series) != maxSeries || !slices.ContainsFunc(got, func(s Series) bool { return s.Topic == "Orders" && s.Producer }) {
		t.Errorf("%d series without the producer, %v", len(r.series), err)
	}
}

func TestAReasonIsItsFirstLine(t *testing.T) {
	var r Record
	r.Note(Refusal{Kind: NoTopic, Topic: "Orders", Remote: someone, Reason: "no such topic\nSee the FAQ."})
	if got := r.Recent()[0].Reason; got != "no such topic" {
		t.Errorf("got %q", got)
	}
}

func TestAReportKeepsTheServersOwnSeries(t *testing.T) {
	var r Record
	n := Refusal{Kind: Denied, Topic: "Orders", Remote: someone}
	r.Note(n)
	r.Adopt([]Series{{Refusal: n, Count: 5, Age: time.Minute}})
	r.Adopt([]Series{{Refusal: n, Count: 6, Age: time.Minute}})
	if got := r.Recent(); len(got) != 2 || got[0].AtProxy || got[0].Count != 1 || !got[1].AtProxy || got[1].Count != 6 {
		t.Errorf("got %+v", got)
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(`[{"kind":"denied","topic":"a\u001b[2J","remote":"[fe80::1%x]:1","ageNanos":-1},null]`)
	f.Fuzz(func(t *testing.T, text string) {
		all, _ := Decode(text)
		for _, s := range all {
			if strings.ContainsAny(s.Topic+s.Group+s.Client+s.Reason+s.Remote.String(), "\x1b\n") || s.Age < 0 || s.Lasted < 0 {
				t.Errorf("%+v", s)
			}
		}
	})
}
