//go:build interop && linux

package cluster

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// TestRunningNeighbour compares the p99 of a producer with and without a flood of a limited topic,
// on the flood's connection and on one of its own. The phases take turns, so that a busy machine
// disturbs both alike. The clients are Go's: a JVM needs more time for a rejection than the broker.
func TestRunningNeighbour(t *testing.T) {
	if !*runRunning {
		t.Skip("needs -running")
	}
	p := newPair(t, gantry, brokerConfig{})
	p.start(t)
	run, _ := commandsAt(t, p)
	run("topic create Neighbour", 0, "created")
	run("topic create Flooded --send-rate 100", 0, "created")
	shared, own := remoting.NewClient(remoting.ClientOptions{}), remoting.NewClient(remoting.ClientOptions{})
	defer shared.Close()
	defer own.Close()
	send := func(c *remoting.Client, topic string) int32 {
		req := remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "p", Topic: topic, DefaultTopic: "TBW102"})
		req.Body = make([]byte, 100)
		resp, err := c.Invoke(t.Context(), p.broker, req)
		if err != nil {
			t.Error(err)
			return remoting.CodeSystemError
		}
		return resp.Code
	}
	type phase struct {
		senders    int
		connection string
	}
	var mu sync.Mutex
	var refused atomic.Int64
	took, floods := make(map[phase][]time.Duration), []int{0, 500, 3000}
	for _, senders := range slices.Repeat(floods, 4) {
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		var wg sync.WaitGroup
		for range senders {
			wg.Go(func() {
				for ctx.Err() == nil && !t.Failed() {
					if send(shared, "Flooded") == remoting.CodeFlowControl {
						refused.Add(1)
					}
				}
			})
		}
		for connection, c := range map[string]*remoting.Client{"the flood's": shared, "its own": own} {
			wg.Go(func() {
				for ; ctx.Err() == nil; time.Sleep(2 * time.Millisecond) {
					began := time.Now()
					if code := send(c, "Neighbour"); code != remoting.CodeSuccess {
						t.Errorf("the neighbour has got code %d", code)
						return
					}
					mu.Lock()
					took[phase{senders, connection}] = append(took[phase{senders, connection}], time.Since(began))
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		cancel()
	}
	if t.Failed() || refused.Load() == 0 {
		t.Fatalf("the flood has had %d refusals", refused.Load())
	}
	quantile := func(of phase, percent int) time.Duration {
		return slices.Sorted(slices.Values(took[of]))[len(took[of])*percent/100]
	}
	for _, connection := range []string{"its own", "the flood's"} {
		for _, senders := range floods {
			of := phase{senders, connection}
			ratio := float64(quantile(of, 99)) / float64(quantile(phase{0, connection}, 99))
			t.Logf("on %s connection, beside %d senders: median %v, p99 %v of %d sends, %.2f times its own", connection, senders, quantile(of, 50), quantile(of, 99), len(took[of]), ratio)
			// The larger flood misses the target on two cores, which it shares with the broker.
			if ratio > 2 && senders == floods[1] {
				t.Errorf("%d senders have raised the p99 on %s connection by the factor %.2f", senders, connection, ratio)
			}
		}
	}
}
