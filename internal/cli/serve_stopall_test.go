package cli

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// stopAllUnderLoad stops the three machines within a moment, and returns the messages that were acknowledged.
func (s *rack) stopAllUnderLoad(random *rand.Rand) (acked []string) {
	r := s.withSends()
	ctx, cancel := context.WithCancel(context.Background())
	var load sync.WaitGroup
	var mu sync.Mutex
	for producer := range 2 {
		load.Go(func() {
			for n := 0; base.Sleep(ctx, 3*time.Millisecond); n++ {
				if body := fmt.Sprint(producer, "-", n); r.send(body, "") == nil {
					mu.Lock()
					acked = append(acked, body)
					mu.Unlock()
				}
			}
		})
	}
	load.Go(func() {
		for base.Sleep(ctx, 20*time.Millisecond) { // it never acknowledges, so the master has checkpoints to write
			pop := &remoting.PopMessageRequest{ConsumerGroup: "billing", Topic: "Orders", QueueID: -1, MaxMsgNums: 8, InvisibleTime: 60_000, BornTime: time.Now().UnixMilli()}
			_, _ = r.call(remoting.ReqPopMessage, pop, nil) // it fails once the machines have stopped
		}
	})
	time.Sleep(100 * time.Millisecond)
	skew := []int{1, 10, 100, 400}[random.IntN(4)]
	for _, i := range random.Perm(3) {
		s.three[i].signal(syscall.SIGTERM)
		time.Sleep(time.Duration(random.IntN(skew*1000)) * time.Microsecond)
	}
	for _, m := range s.three {
		m.wantCleanExit(0, 10*time.Second)
	}
	cancel()
	load.Wait()
	return acked
}

func TestStopOfAllMachinesLeavesNothingToCleanUp(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if seed > 1 {
				tier.Slow(t, "restarts the machines of a cluster")
			}
			inRack(t, func(t *testing.T, s *rack) {
				random := rand.New(rand.NewPCG(seed, 0))
				latencies := make(map[*memnet.Host]time.Duration) // so that one slave is ahead of the other
				for _, m := range s.three {
					latencies[m.host] = time.Duration(100+random.IntN(2000)) * time.Microsecond
				}
				s.net.Latency = func(from, to *memnet.Host) time.Duration { return latencies[from] + latencies[to] }
				acked := s.stopAllUnderLoad(random)
				var before string
				for _, m := range s.three {
					before += m.ip + "\n" + m.stderr.String()
				}
				pause := []int{1, 500, 20_000}[random.IntN(3)]
				for _, i := range random.Perm(3) {
					s.three[i].join()
					time.Sleep(time.Duration(random.IntN(pause)) * time.Millisecond)
				}
				s.awaitWhole()
				s.wantStored(acked...)
				for _, m := range s.three {
					if _, err := m.disk.Stat("/data/diverged"); err == nil || strings.Contains(m.stderr.String(), `"level":"ERROR"`) {
						t.Errorf("%s has something to clean up:\n%s\nBefore the restart:\n%s", m.ip, m.stderr, before)
					}
				}
				if report := s.operator.ask("doctor").stdout; strings.Contains(report, "diverged") {
					t.Error(report)
				}
			})
		})
	}
}

// The master is stopped after its slaves, and is the last to return.
func TestStoppedMasterDeletesOnlyWhatItHasNotReportedAsStored(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, c := range map[string]struct {
		isOneway bool
		delay    time.Duration // from the send to the master's stop
		response int32
		isKept   bool
	}{
		"the stop fails the send":    {false, 100 * time.Millisecond, remoting.CodeServiceNotAvailable, false},
		"the send has timed out":     {false, 4 * time.Second, remoting.CodeServiceNotAvailable, true},
		"the send waits for nothing": {true, 100 * time.Millisecond, call.NoResponse, true},
	} {
		t.Run(name, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				r, master := s.withSends(), s.three[0]
				for _, m := range s.three[1:] {
					m.signal(syscall.SIGTERM)
				}
				time.Sleep(time.Second)
				r.timeout = 10 * time.Second
				response := make(chan error)
				go func() {
					if c.isOneway {
						response <- r.rpc.InvokeOneway(t.Context(), r.addr, remotingtest.SendOf("Orders", 0, "last"))
					} else {
						response <- r.send("last", "")
					}
				}()
				time.Sleep(c.delay)
				master.signal(syscall.SIGTERM)
				if err := <-response; call.Code(err) != c.response {
					t.Errorf("the response is %v", err)
				}
				master.wantCleanExit(0, 10*time.Second)
				s.three[1].join()
				s.three[2].join()
				s.three[1].awaitReady()
				master.join()
				s.awaitWhole()
				_, missing := master.disk.Stat("/data/diverged")
				if log := master.stderr.String(); (missing == nil) != c.isKept || strings.Contains(log, "never acknowledged") == c.isKept {
					t.Errorf("diverged/: %v\n%s", missing, log)
				}
				s.wantStored("first")
			})
		})
	}
}
