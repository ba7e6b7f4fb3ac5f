package trace

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestJoin(t *testing.T) {
	got := Join(Parse(body("SubBefore|9|R|C|Q2|A|2|;SubAfter|Q1|A|3|false|;SubBefore|7|R|C|Q1|A|1|;SubAfter|Q1|A|3|false|;"), "h"))
	want := []Line{
		{Kind: SubAfter, Timestamp: 7, Group: "C", ClientHost: "h", MsgID: "A", RequestID: "Q1", Retries: 1, Cost: 3},
		{Kind: SubBefore, Timestamp: 9, Group: "C", ClientHost: "h", MsgID: "A", RequestID: "Q2", Retries: 2, Success: true},
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
}
