//go:build interop && linux

package cluster

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
)

// sendTimes is a result of gantry bench.
type sendTimes struct{ PerSecond, P50Ms, P99Ms, MaxMs float64 }

// bench sends messages of 1 KiB at a fixed rate. It fails if one send does.
func (s *twoSites) bench(rate, seconds int) (sendTimes, error) {
	return s.benchWith(fmt.Sprintf("--rate %d --count %d", rate, rate*seconds))
}

func (s *twoSites) benchWith(flags string) (r sendTimes, _ error) {
	out, err := s.try("%s gantry bench broker --json --topic Load --mode sync --callers 256 --size 1024 %s 2>bench.log || { cat bench.log; false; }", s.inEast, flags)
	if err != nil {
		return r, err
	}
	return r, json.Unmarshal([]byte(out), &r)
}

// separateProcessors gives east's servers and the sender one processor, and all other servers and the link another.
// A real standby has machines of its own. On east's processors, its work would count as a cost of east.
func (s *twoSites) separateProcessors() (undo func()) {
	var allowed unix.CPUSet
	s.check(unix.SchedGetaffinity(0, &allowed))
	var all []string
	for i := 0; len(all) < allowed.Count(); i++ {
		if allowed.IsSet(i) {
			all = append(all, strconv.Itoa(i))
		}
	}
	s.confine(all[0], all[len(all)-1])
	return func() { s.confine(strings.Join(all, ","), strings.Join(all, ",")) }
}

// confine takes two lists of processors. The link is a part of this process.
func (s *twoSites) confine(east, others string) {
	s.run("taskset -apc %s %d", others, os.Getpid())
	for name, host := range s.hosts {
		processors := others
		if host.site == "east" {
			processors = east
		}
		s.run(`pid="$MACHINES/%s/var/pid"; [ ! -e "$pid" ] || taskset -apc %s "$(cat "$pid")"`, name, processors)
	}
	s.inEast = "taskset -c " + east
}

const (
	costTurns = 3
	// leastShare is the part of its rate that a group must keep with a standby. The master then sends each
	// message to five replicas instead of two.
	leastShare = 0.5
	// busySends are sent without a limit of the rate.
	busySends = 30000
)

// A sendCost has the best figures of some turns. Other work on the machine only makes a turn worse.
type sendCost struct {
	paced     sendTimes // of the turn with the lowest p99
	perSecond float64   // without a limit
}

// measure adds a turn: sends without a limit, and then for some seconds at a rate.
func (c *sendCost) measure(s *twoSites, rate func() int, seconds int) {
	defer s.separateProcessors()()
	busy, err := s.benchWith(fmt.Sprint("--count ", busySends))
	s.check(err)
	c.perSecond = max(c.perSecond, busy.PerSecond)
	paced, err := s.bench(rate(), seconds)
	s.check(err)
	if c.paced == (sendTimes{}) || paced.P99Ms < c.paced.P99Ms {
		c.paced = paced
	}
}

// TestStandbyCost gives a running group a standby, and prints what that costs its sends. The group is measured
// without and with the standby in turns, and each load is a share of what it takes alone. The test wants a quiet machine.
func TestStandbyCost(t *testing.T) {
	if !*runStandby {
		t.Skip("needs -standby")
	}
	if os.Getenv(inNamespace) == "" {
		runInNamespaces(t, nil, append(os.Args[1:], "-test.run", "^TestStandbyCost$")...)
		return
	}
	s := newTwoSites(t)
	s.startEast()

	var alone, beside, cut sendCost
	// The first turn sets the rate, so that all turns have the same.
	lightRate := sync.OnceValue(func() int { return max(int(alone.perSecond/10), 1) })
	inWest := func(verb string) {
		s.run("for host in %s; do ssh root@$host systemctl %s gantry; done", strings.Join(s.machinesIn("west", ""), " "), verb)
	}
	alone.measure(s, lightRate, 5)
	s.addStandby()
	beside.measure(s, lightRate, 5)
	for range costTurns - 1 {
		inWest("kill --signal KILL") // a stop would linger for half a minute
		alone.measure(s, lightRate, 5)
		inWest("start")
		s.awaitStandby("east")
		beside.measure(s, lightRate, 5)
	}

	repair := s.wan.cutLink("east", "west")
	for range costTurns {
		cut.measure(s, lightRate, 7) // together more than the 20 s of lag that are expected below
	}

	fmt.Printf("| | most sends a second | p50 at %d a second | p99 | max |\n|---|---|---|---|---|\n", lightRate())
	for _, row := range []struct {
		name string
		sendCost
	}{{"without a standby", alone}, {fmt.Sprint("with a standby at ", wanRoundTrip), beside}, {"while the link is cut", cut}} {
		share, r, base := row.perSecond/alone.perSecond, row.paced, alone.paced
		fmt.Printf("| %s | %.0f (%.2f×) | %.2f ms (%.2f×) | %.2f ms (%.2f×) | %.1f ms (%.2f×) |\n",
			row.name, row.perSecond, share, r.P50Ms, r.P50Ms/base.P50Ms, r.P99Ms, r.P99Ms/base.P99Ms, r.MaxMs, r.MaxMs/base.MaxMs)
		if r.P99Ms > base.P99Ms+float64(wanRoundTrip.Milliseconds())/2 {
			t.Errorf("%s, sends seem to wait for the link", row.name)
		}
		if share < leastShare {
			t.Errorf("%s, the group takes %.2f times as many sends, want at least %v", row.name, share, leastShare)
		}
	}

	if _, r := s.masterIn("east", defaultBroker); slices.ContainsFunc(r.Lags, func(l sitewire.Lag) bool { return l.Millis < 19000 }) {
		t.Errorf("after 20 s without a link, the master reports %+v", r.Lags)
	}
	for range 4 { // a client begins with any name server
		s.show("gantry send Orders --body cut")
	}
	s.show("gantry send New --body cut")
	repair()
	repaired := time.Now()
	s.awaitStandby("east")
	fmt.Printf("\nThe standby has caught up %.1f s after the link was back.\n", time.Since(repaired).Seconds())
	fmt.Print(s.measureLag(int(leastShare*alone.perSecond), 20))
}

// measureLag samples the lag of the slowest standby broker under a load.
func (s *twoSites) measureLag(rate, seconds int) string {
	var sent sendTimes
	ended := make(chan error, 1)
	go func() {
		var err error
		sent, err = s.bench(rate, seconds)
		ended <- err
	}()
	var lags []int64
	for ; len(ended) == 0; time.Sleep(wanRoundTrip) {
		_, r := s.masterIn("east", defaultBroker)
		lags = append(lags, slices.Max(admin.Map(r.Lags, func(l sitewire.Lag) int64 { return l.Millis })))
	}
	s.check(<-ended)
	slices.Sort(lags)
	median := lags[len(lags)/2]
	// The master learns of a copy a round trip later, so a smaller lag means that the link has no delay.
	if trip := wanRoundTrip.Milliseconds(); sent.PerSecond < 0.95*float64(rate) || median < trip*9/10 || median > 5*trip {
		s.t.Errorf("want %d sends a second, and a lag of one to five round trips", rate)
	}
	return fmt.Sprintf("At %.0f sends of 1 KiB a second, its lag is %d ms at the median, and at most %d ms.\n", sent.PerSecond, median, slices.Max(lags))
}
