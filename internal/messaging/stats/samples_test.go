package stats

import (
	"testing"

	"github.com/gantrymq/gantry/remoting"
	"github.com/google/go-cmp/cmp"
)

// TestCounter: sums and rates of the last minute, hour and day.
func TestCounter(t *testing.T) {
	var c counter
	if got := c.rates(); got != [3]float64{} {
		t.Errorf("rates of nothing: %v", got)
	}
	c.sample(0, 0)
	for n := 1; n <= 2*dayEvery; n++ {
		c.add(20) // in two parts
		c.add(10)
		c.sample(int64(n)*10_000, n)
	}
	want := &remoting.StatsData{
		Minute: remoting.StatsItem{Sum: 6 * 30, TPS: 3, AvgPT: 15},
		Hour:   remoting.StatsItem{Sum: 360 * 30, TPS: 3, AvgPT: 15},
		Day:    remoting.StatsItem{Sum: 720 * 30, TPS: 3, AvgPT: 15},
	}
	if diff := cmp.Diff(want, c.data()); diff != "" {
		t.Error(diff)
	}
	for n := 2*dayEvery + 1; n < 2*dayEvery+4; n++ { // silence
		c.sample(int64(n)*10_000, n)
	}
	if got := c.rates(); got[0] != 0 || got[1] != 1.5 || got[2] != 0 {
		t.Errorf("rates %v", got)
	}
	if len(c.minute) != minuteSamples || len(c.hour) != hourSamples || len(c.day) > daySamples {
		t.Errorf("%d, %d, %d samples", len(c.minute), len(c.hour), len(c.day))
	}
}
