package stats

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// counter sums up values. times is how many values there were.
type counter struct {
	sum, times atomic.Int64

	mu                sync.Mutex
	minute, hour, day []sample // the newest last
}

type sample struct {
	at         int64 // ms
	sum, times int64
}

// Samples: every ten seconds for a minute, every ten minutes for an hour, every
// hour for a day, as upstream.
const (
	SampleInterval = 10 * time.Second
	minuteSamples  = 7
	hourSamples    = 7
	hourEvery      = 60 // of the ten-second samples
	daySamples     = 25
	dayEvery       = 360
)

func (c *counter) add(n int64) {
	c.sum.Add(n)
	c.times.Add(1)
}

// sample takes the n-th sample.
func (c *counter) sample(at int64, n int) {
	s := sample{at, c.sum.Load(), c.times.Load()}
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.minute) == 0 && s.times > 0 { // it began since the last samples were taken
		before := sample{at: at - SampleInterval.Milliseconds()}
		c.minute, c.hour, c.day = []sample{before}, []sample{before}, []sample{before}
	}
	c.minute = push(c.minute, s, minuteSamples)
	if n%hourEvery == 0 {
		c.hour = push(c.hour, s, hourSamples)
	}
	if n%dayEvery == 0 {
		c.day = push(c.day, s, daySamples)
	}
}

func push(ring []sample, s sample, most int) []sample {
	if len(ring) == most {
		copy(ring, ring[1:])
		ring = ring[:most-1]
	}
	return append(ring, s)
}

// item returns the difference between the first and the last sample.
func item(ring []sample) remoting.StatsItem {
	if len(ring) < 2 {
		return remoting.StatsItem{}
	}
	first, last := ring[0], ring[len(ring)-1]
	it := remoting.StatsItem{Sum: last.sum - first.sum}
	if d := last.at - first.at; d > 0 {
		it.TPS = float64(it.Sum) * 1000 / float64(d)
	}
	if n := last.times - first.times; n > 0 {
		it.AvgPT = float64(it.Sum) / float64(n)
	}
	return it
}

func (c *counter) data() *remoting.StatsData {
	c.mu.Lock()
	defer c.mu.Unlock()
	return &remoting.StatsData{Minute: item(c.minute), Hour: item(c.hour), Day: item(c.day)}
}

// rates are per second over the last ten seconds, the last minute and the last
// ten minutes or what there is of them.
func (c *counter) rates() [3]float64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.minute
	if len(m) == 0 {
		return [3]float64{}
	}
	long := m
	if len(c.hour) > 0 {
		long = []sample{c.hour[len(c.hour)-1], m[len(m)-1]}
		if long[0].at == long[1].at && len(c.hour) > 1 {
			long[0] = c.hour[len(c.hour)-2]
		}
	}
	return [3]float64{item(m[max(0, len(m)-2):]).TPS, item(m).TPS, item(long).TPS}
}

// dailyTotals are the sums as they stood when the last days began (upstream:
// BrokerStats): tools show the messages of today and of yesterday by them.
type dailyTotals struct {
	mu               sync.Mutex
	date             string // of today
	today, yesterday struct{ puts, gets int64 }
}

// roll starts a new day if the date has changed since the last call.
func (m *dailyTotals) roll(now time.Time, puts, gets int64) {
	date := now.Format(time.DateOnly)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.date == date {
		return
	}
	if m.date != "" {
		m.yesterday = m.today
		m.today.puts, m.today.gets = puts, gets
	}
	m.date = date
}
