//go:build interop

package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"strconv"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const timedTopic = "Timed"

// timerLoad is what a broker has confirmed, by unique key.
type timerLoad struct{ sent, recalled []string }

// sendTimers sends timers of up to six seconds, and recalls some, until ctx ends or
// the broker is gone.
func sendTimers(ctx context.Context, addr, prefix string) (l timerLoad) {
	cl := remoting.NewClient(remoting.ClientOptions{})
	defer cl.Close()
	pace := time.NewTicker(2 * time.Millisecond)
	defer pace.Stop()
	for i := 0; ; i++ {
		<-pace.C
		key, delay, recall := prefix+strconv.Itoa(i), 1000+i*37%5000, i%20 == 0
		if recall {
			delay = 2900 // not rolled: Java delivers a rolled timer that is overdue in spite of its recall
		}
		req := remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{
			ProducerGroup: "P", Topic: timedTopic, DefaultTopic: "TBW102", DefaultTopicQueueNums: 1, BornTimestamp: time.Now().UnixMilli(),
			Properties: string(message.NewProperties(message.PropUniqKey, key, message.PropTimerDelayMS, strconv.Itoa(delay))),
		})
		req.Body = []byte(key)
		resp, err := cl.Invoke(ctx, addr, req)
		if err == nil && recall {
			resp, err = cl.Invoke(ctx, addr, remoting.NewRequest(remoting.ReqRecallMessage,
				&remoting.RecallMessageRequest{ProducerGroup: "P", Topic: timedTopic, RecallHandle: resp.Ext.Value("recallHandle")}))
		}
		switch {
		case err != nil:
			return l
		case resp.Code != remoting.CodeSuccess:
		case recall:
			l.recalled = append(l.recalled, key)
		default:
			l.sent = append(l.sent, key)
		}
	}
}

// timerReader counts the deliveries of each key.
type timerReader struct {
	next   int64
	counts map[string]int
	rolled int
}

func (r *timerReader) readOn(t *testing.T, addr string) {
	for {
		resp, err := ask(t, addr, remoting.ReqPullMessage, &remoting.PullMessageRequest{
			ConsumerGroup: "G", Topic: timedTopic, QueueOffset: r.next, MaxMsgNums: 1000, MaxMsgBytes: 1 << 20,
			SysFlag: remoting.PullSubscription, Subscription: "*", ExpressionType: "TAG",
		}, nil)
		if err != nil || len(resp.Body) == 0 {
			return
		}
		for rest := resp.Body; len(rest) > 0; r.next++ {
			h, err := message.ParseHeader(rest)
			if err != nil {
				t.Fatal(err)
			}
			m, err := message.Decode(rest[:h.Size])
			props := m.Properties.Map()
			if delay, _ := strconv.ParseInt(props[message.PropTimerDelayMS], 10, 64); err != nil || m.StoreTimestamp < m.BornTimestamp+delay {
				t.Fatalf("delivered early: %+v, %v", m, err)
			}
			if props["TIMER_ROLL_TIMES"] != "" {
				r.rolled++
			}
			r.counts[m.UniqKey()]++
			rest = rest[h.Size:]
		}
	}
}

// count returns how many of the keys were delivered at least n times.
func (r *timerReader) count(keys []string, n int) (found int) {
	for _, key := range keys {
		if r.counts[key] >= n {
			found++
		}
	}
	return found
}

// TestTimersChangeHands ends a broker while timers come in, roll and fall due. Java
// 5.4.0 takes the directory over, is ended likewise, and ours takes it back.
func TestTimersChangeHands(t *testing.T) {
	skipIfShort(t)
	if ours(t) != gantry {
		t.Skip("a genuine broker repeats timers")
	}
	t.Parallel()
	for how, end := range map[string]func(*server, testing.TB){"stopped": (*server).stop, "killed": (*server).kill} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			namesrv := newNamesrv(t, gantry)
			namesrv.start(t)
			config := brokerConfig{namesrv: namesrv.namesrvs, dir: t.TempDir(), set: map[string]string{
				"timerRollWindowSlot": "4", "mappedFileSizeTimerLog": "16384", "recallMessageEnable": "true",
			}}
			r := timerReader{counts: make(map[string]int)}
			var load timerLoad
			for turn, k := range []kind{gantry, java540, gantry} {
				b := newBroker(t, k, config)
				b.start(t)
				await(t, 2*time.Minute, "all confirmed timers", func() (bool, error) {
					r.readOn(t, b.broker)
					n := r.count(load.sent, 1)
					return n == len(load.sent), fmt.Errorf("%s has delivered %d of %d", k, n, len(load.sent))
				})
				twice, recalled := r.count(load.sent, 2), r.count(load.recalled, 1)
				t.Logf("%s: %d timers, %d twice; %d of %d recalled ones delivered", k, len(load.sent), twice, recalled, len(load.recalled))
				// Java repeats what followed the last checkpoint.
				if k == java540 && how == "stopped" && twice+recalled > 0 || k == gantry && twice > 0 {
					t.Errorf("%s has delivered too much", k)
				}
				if turn == 2 {
					b.stop(t)
					break
				}
				done, before := make(chan timerLoad, 1), r.rolled
				go func() { done <- sendTimers(t.Context(), b.broker, fmt.Sprint(turn, "-")) }()
				await(t, 2*time.Minute, "rolled timers", func() (bool, error) { r.readOn(t, b.broker); return r.rolled > before+50, nil })
				end(b, t)
				load = <-done
				if out, _ := exec.CommandContext(t.Context(), gantryBinary(t), "store", "verify", config.dir).CombinedOutput(); how == "stopped" && bytes.Contains(out, []byte("timer.wheel")) {
					t.Errorf("after %s: %s", k, out)
				}
			}
		})
	}
}
