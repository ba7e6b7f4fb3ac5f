//go:build interop && linux

package faults

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// The time from killing the master to the next acknowledged send, with default time-outs.
// The median decides, because a busy machine can delay any single fail-over.
func TestFailOverTime(t *testing.T) {
	skipUnlessAsked(t)
	if testing.Short() {
		t.Skip("depends on the speed of the machine")
	}
	const kills, target = 20, 5 * time.Second
	l := startLoad(startCluster(t, modes[0], ""))
	stopConsumers := l.startConsumers()
	var times []time.Duration
	for range kills {
		master := l.awaitHealth()
		killed := time.Now()
		master.kill()
		dead := time.Now()
		must(t, poll(patience, func() error {
			a, err := l.firstAck(dead)
			if err == nil {
				times = append(times, a.answered.Sub(killed).Round(time.Millisecond))
			}
			return err
		}))
		master.start()
	}
	l.finish(stopConsumers)
	slices.Sort(times)
	fmt.Printf("fail-over in %d kills: least %v, median %v, most %v\n", kills, times[0], times[kills/2], times[kills-1])
	if times[kills/2] > target {
		t.Errorf("want at most %v, got %v", target, times)
	}
}

const (
	// runLength is how long one cluster suffers faults before it is checked.
	runLength = time.Minute
	// checkTime is kept free at the end for the last check.
	checkTime = 15 * time.Second
	// shortTimeouts let faults of a few seconds cause elections and changes of the set.
	shortTimeouts = "brokerHeartbeatInterval=400 controllerHeartBeatTimeoutMills=1500 haMaxTimeSlaveNotCatchup=1500 cleanResourceInterval=1000"
)

// totals are the sums over the runs that passed.
type totals struct {
	sync.Mutex
	runs, acks, epochs int
	awaited, changes   int
	faults             map[string]int
	recoveries         []time.Duration
}

func TestFaults(t *testing.T) {
	skipUnlessAsked(t)
	first, end := cmp.Or(*firstSeed, 1+rand.Uint64N(1e9)), began.Add(*duration-checkTime)
	sum := totals{faults: map[string]int{}}
	var started atomic.Uint64
	var wg sync.WaitGroup
	for range *clusters {
		wg.Go(func() {
			for more := true; more; more = !t.Failed() && time.Until(end) > checkTime {
				seed := first + started.Add(1) - 1
				m := modes[seed%uint64(len(modes))]
				t.Run(fmt.Sprintf("seed=%d,%s", seed, m.name), func(t *testing.T) {
					runFaults(t, m, seed, min(runLength, max(checkTime, time.Until(end))), &sum)
				})
			}
		})
	}
	wg.Wait()
	if t.Failed() {
		return
	}
	all, kinds := 0, []string{}
	for _, name := range slices.Sorted(maps.Keys(sum.faults)) {
		all, kinds = all+sum.faults[name], append(kinds, fmt.Sprint(name, " ", sum.faults[name]))
	}
	fmt.Printf("faults: %d in %d runs from seed %d (%s); %d epochs\n", all, sum.runs, first, strings.Join(kinds, ", "), sum.epochs)
	if r := slices.Sorted(slices.Values(sum.recoveries)); len(r) > 0 {
		fmt.Printf("faults: in sync again after a median of %v, at most %v\n", r[len(r)/2], r[len(r)-1])
	}
	fmt.Printf("faults: %d messages acknowledged, none lost, all received in order by %d subscriptions, replicas equal\n", sum.acks, len(subscriptions))
	fmt.Printf("faults: %d timers, delayed, popped, committed and idle messages came; %d changes done, none lost, tables equal\n", sum.awaited, sum.changes)
}

func runFaults(t *testing.T, m mode, seed uint64, length time.Duration, sum *totals) {
	n := &nemesis{load: startLoad(startCluster(t, m, shortTimeouts)), random: rand.New(rand.NewPCG(seed, 0)), counts: map[string]int{}}
	defer func() {
		diary := strings.Join(n.diary, "")
		if t.Failed() {
			t.Logf("-faults.seed %d draws these faults again:\n%s", seed, diary)
		}
		must(t, os.WriteFile(filepath.Join(t.ArtifactDir(), "faults.log"), []byte(diary), 0o600))
	}()
	stopConsumers := n.startConsumers()
	n.awaitHealth()
	for i, begin := 0, time.Now(); time.Since(begin) < length && !t.Failed(); i++ {
		n.episode()
		if i%8 == 0 { // not by lot, so that the shortest run has it
			n.replaceAfterRetention()
		}
	}
	_, info, _ := n.view()
	n.finish(stopConsumers)
	sum.Lock()
	defer sum.Unlock()
	sum.runs, sum.acks, sum.epochs = sum.runs+1, sum.acks+len(n.history.acks), sum.epochs+int(info.MasterEpoch)
	sum.changes += n.history.changesDone
	for _, acks := range n.history.awaited {
		sum.awaited += len(acks)
	}
	sum.recoveries = append(sum.recoveries, n.recoveries...)
	for name, count := range n.counts {
		sum.faults[name] += count
	}
}
