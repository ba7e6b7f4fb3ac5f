package dispatch

import (
	"testing"
	"time"
)

func TestPause(t *testing.T) {
	var p pace
	now := time.Unix(1, 0)
	for _, c := range []struct {
		name          string
		rate, records int
		followed      bool
		want          time.Duration
	}{
		{"a short burst", 10_000, 100, false, 0},
		{"a steady producer", 10_000, 1000, false, unreadPause},
		{"a consumer reaches the end", 10_000, 1, true, 0},
		{"it waits for each message", 10_000, 2000, true, 0},
		{"a fast producer and a consumer", 50_000, 5000, true, 0},
		{"a producer at full speed and a consumer", 500_000, 20_000, true, busyPause},
		{"a slow producer", 1000, 200, false, 0},
	} {
		var got time.Duration
		for range c.records {
			now = now.Add(time.Second / time.Duration(c.rate))
			got = p.after(1, c.followed, now)
		}
		if got != c.want {
			t.Errorf("%s: a pause of %v, want %v", c.name, got, c.want)
		}
	}
}
