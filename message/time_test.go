package message

import (
	"slices"
	"testing"
	"time"
)

func TestTimes(t *testing.T) {
	m := Ext{Message: Message{BornTimestamp: 1001}, StoreTimestamp: 2002}
	h := Header{BornTimestamp: 3003, StoreTimestamp: 4004}
	got := []time.Time{m.BornTime(), m.StoreTime(), h.BornTime(), h.StoreTime(), new(Message).BornTime()}
	want := []time.Time{time.Unix(1, 1e6), time.Unix(2, 2e6), time.Unix(3, 3e6), time.Unix(4, 4e6), {}}
	if !slices.EqualFunc(got, want, time.Time.Equal) {
		t.Errorf("got %v, want %v", got, want)
	}
}
