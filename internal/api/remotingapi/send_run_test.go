package remotingapi_test

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func syncFlush(o *broker.Options)  { o.Store.Flush = store.FlushSync }
func asyncFlush(o *broker.Options) { o.Store.Flush = store.FlushAsync }

// everyKindOfSend returns sends that succeed or fail in each layer, with the code that each gets.
func everyKindOfSend(t *testing.T) (reqs []*remoting.Command, codes []int32) {
	add := func(code int32, topic string, queue int32, text string, props ...string) *remoting.Command {
		req := SendOf(topic, queue, text, append(props, message.PropUniqKey, fmt.Sprint("KEY", len(reqs)))...)
		reqs, codes = append(reqs, req), append(codes, code)
		return req
	}
	const ok = remoting.CodeSuccess
	add(ok, "T", 0, "plain")
	add(ok, "T", 1, "binary").Header = remoting.HeaderBinary
	add(ok, "U", 0, "other topic")
	add(ok, "Static", 0, "static")
	add(ok, "T", 0, "half", message.PropTransactionPrepared, "true")
	add(ok, "T", 0, "delayed", message.PropDelay, "3")
	add(ok, "T", 0, "timer", message.PropTimerDelaySec, "60")
	add(ok, "T", 0, string(BatchOf(t, "a", "b"))).Ext.Set("m", "true")
	add(ok, "Inner", 0, string(BatchOf(t, "a", "b"))).Ext.Set("m", "true")
	add(remoting.CodeSystemError, "T", 0, "no header").Ext.Delete("g")
	add(remoting.CodeNoPermission, "ReadOnly", 0, "refused for its topic")
	add(remoting.CodeInvalidParameter, "T", 2, "refused for its queue")
	add(remoting.CodeMessageIllegal, "T", 0, "refused by the store", message.PropDelay, "soon")
	add(remoting.CodeMessageIllegal, "T", 0, "no batch").Ext.Set("m", "true")
	return reqs, codes
}

// sendInRuns sends every kind of send in a random order, length at a time. It returns the
// responses, the log and the counters as text.
func sendInRuns(t *testing.T, seed uint64, length int, change ...func(*broker.Options)) (seen []string) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, change...)
		r.CreateTopic("T", 2)
		r.CreateTopic("U", 1)
		r.CreateTopic("Inner", 1, func(h *remoting.CreateTopicRequest) { h.Attributes = "+queue.type=BatchCQ" })
		r.CreateTopic("ReadOnly", 1, func(h *remoting.CreateTopicRequest) { h.Perm = remoting.PermRead })
		mapping := must(statictopic.ParseMapping([]byte(`{"topic":"Static","bname":"broker-a","totalQueues":1,"epoch":1,
			"hostedQueues":{"0":[{"bname":"broker-a","gen":1,"logicOffset":10000,"endOffset":-1}]}}`)))
		static := remoting.TopicConfig{TopicName: "Static", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG"}
		if err := r.b.Ops.Changes().UpdateStaticTopic(t.Context(), static, mapping, false); err != nil {
			t.Fatal(err)
		}
		reqs, codes := everyKindOfSend(t)
		order, p := rand.New(rand.NewPCG(seed, 0)).Perm(len(reqs)), NewPipeline(t, r.b.server)
		seen = make([]string, len(reqs))
		isInOrder := r.b.Store.Tuning().Flush == store.FlushAsync // a rejection does not wait for a sync
		for part := range slices.Chunk(order, length) {
			var run []*remoting.Command
			for _, i := range part {
				run = append(run, reqs[i])
			}
			p.Write(run...)
			for _, req := range run {
				resp := p.Read()
				if resp.Code != codes[order[resp.Opaque-1]] || resp.Opaque != req.Opaque && isInOrder {
					t.Errorf("%v in place of opaque %d", resp, req.Opaque)
				}
				seen[resp.Opaque-1] = fmt.Sprint(resp, resp.Header, resp.Ext)
			}
		}
		info := r.b.RuntimeInfo()
		log := must(r.b.Store.Replication().Read(0, make([]byte, 0, 1<<16)))
		seen = append(seen, fmt.Sprintf("%q", log), info["putMessageTimesTotal"], info["putMessageSizeTotal"], info["putMessageFailedTimes"], info["putMessageDistributeTime"])
	})
	return seen
}

// Whatever stands beside a send in a run, it is stored, answered and counted as it is alone.
func TestRunEqualsItsSendsOneByOne(t *testing.T) {
	for seed := range uint64(2) {
		for _, flush := range [][]func(*broker.Options){{asyncFlush}, {syncFlush}} {
			together, alone := sendInRuns(t, seed, 7, flush...), sendInRuns(t, seed, 1, flush...)
			for i := range alone {
				if together[i] != alone[i] {
					t.Errorf("seed %d:\nin a run %s\nalone    %s", seed, together[i], alone[i])
				}
			}
		}
	}
}

func TestEachSendOfARunGoesToItsOwnQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, asyncFlush)
		r.CreateTopic("T", 3)
		r.CreateTopic("U", 2)
		p := NewPipeline(t, r.b.server)
		p.Write(SendOf("T", 2, "a"), SendOf("T", 0, "b"), SendOf("U", 1, "c"), SendOf("T", 1, "d"), SendOf("T", 2, "e"), SendOf("U", 0, "f"))
		for i, want := range []string{"2@0", "0@0", "1@0", "1@0", "2@1", "0@0"} {
			resp := p.Want(int32(1+i), remoting.CodeSuccess)
			if got := resp.Ext.Value("queueId") + "@" + resp.Ext.Value("queueOffset"); got != want {
				t.Errorf("the response to send %d names the queue and offset %s, want %s", i, got, want)
			}
		}
		synctest.Wait()
		got := fmt.Sprint(r.Bodies("T", 0, 0), r.Bodies("T", 1, 0), r.Bodies("T", 2, 0), r.Bodies("U", 0, 0), r.Bodies("U", 1, 0))
		if want := "[b] [d] [a e] [f] [c]"; got != want {
			t.Errorf("the queues have %s, want %s", got, want)
		}
	})
}

// nextSync lets the next sync of the log take some time and end with err.
func (r *rig) nextSync(takes time.Duration, err error) {
	synctest.Wait() // the store may still be making its next file, which has a sync too
	r.b.opts.FS.(*faultfs.FS).Inject(faultfs.Rule{
		Ops: syncs, Count: 1, Err: err, Hook: func(faultfs.Call) { time.Sleep(takes) },
		Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog") },
	})
}

func TestRunWaitsForTheDiskOnce(t *testing.T) {
	for name, c := range map[string]struct {
		takes time.Duration
		fails error
		code  int32
	}{
		"in time":     {takes: time.Second, code: remoting.CodeSuccess},
		"too late":    {takes: 6 * time.Second, code: remoting.CodeServiceNotAvailable},
		"failed sync": {takes: time.Second, fails: faultfs.ErrIO, code: remoting.CodeServiceNotAvailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t, withFaults, syncFlush)
				r.CreateTopic("T", 1)
				r.Send("T", 0, "first")
				r.b.failsToClose = c.fails != nil
				r.nextSync(c.takes, c.fails)
				p, began := NewPipeline(t, r.b.server), time.Now()
				p.Write(SendOf("T", 0, "a"), SendOf("T", 0, "lax", "WAIT", "false"), SendOf("T", 1, "no queue"),
					SendOf("T", 0, "half", message.PropTransactionPrepared, "true"), Oneway(SendOf("T", 0, "b")))
				p.Want(3, remoting.CodeInvalidParameter)
				p.Write(remoting.NewRequest(remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "G", Topic: "T"}))
				p.Read()
				if got := r.b.server.Stats().InFlight; time.Since(began) > 0 || got != 4 {
					t.Errorf("after %v, %d requests run", time.Since(began), got)
				}
				p.Want(1, c.code)
				p.Want(2, c.code)
				p.Want(4, c.code)
				if time.Since(began) < time.Second {
					t.Error("the sends have not waited for the sync")
				}
			})
		})
	}
}

func TestOtherWritesOfClientsFailWhenTheSyncIsLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, withFaults, syncFlush)
		r.CreateTopic("T", 1)
		r.newPeer("asker").Heartbeat("PG")
		failed, timer := r.Send("T", 0, "failed"), r.Send("T", 0, "timer", "TIMER_DELAY_SEC", "3600", "UNIQ_KEY", "K")
		open := r.Begin("T", "half")
		for _, c := range []struct {
			request, want int32
			header        remoting.Header
		}{
			{remoting.ReqSendReplyMessageV2, remoting.CodeServiceNotAvailable, SendHeader("T", 0, "REPLY_TO_CLIENT", "asker", "WAIT", "false")},
			{remoting.ReqConsumerSendMsgBack, remoting.CodeSystemError, SendBack(t, failed.MsgID, "CG")},
			{remoting.ReqRecallMessage, remoting.CodeFlushDiskTimeout, &remoting.RecallMessageRequest{Topic: "T", RecallHandle: timer.RecallHandle}},
			{remoting.ReqEndTransaction, remoting.CodeFlushDiskTimeout, open.End(remoting.TransactionCommit, false)},
		} {
			r.nextSync(6*time.Second, nil)
			if why := r.Refused(c.want, c.request, c.header, nil); !strings.Contains(why, "in time") {
				t.Errorf("%s: %s", remoting.RequestName(c.request), why)
			}
			time.Sleep(2 * time.Second) // the sync ends
		}
	})
}

func TestSendsThatWaitForTheDiskTakeNoGoroutines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, withFaults, syncFlush)
		r.CreateTopic("T", 1)
		r.Send("T", 0, "first")
		r.nextSync(time.Second, nil)
		p := NewPipeline(t, r.b.server)
		const n = 100
		for range n {
			p.Write(SendOf("T", 0, "m"))
		}
		synctest.Wait()
		stacks := make([]byte, 1<<20)
		if got := strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "AwaitFlush("); got > 0 || r.b.server.Stats().InFlight != n {
			t.Errorf("%d goroutines wait for %d sends", got, r.b.server.Stats().InFlight)
		}
	})
}

// Large sends join no run. They too are stored in the order of their connection, and share a sync.
func TestLargeSendsKeepTheirOrderWhileTheyWaitForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, withFaults, largeLog)
		r.CreateTopic("T", 1)
		r.Send("T", 0, "first")
		r.nextSync(time.Second, nil)
		p, began := NewPipeline(t, r.b.server), time.Now()
		var sends []*remoting.Command
		for range 8 {
			sends = append(sends, SendOf("T", 0, strings.Repeat("x", base.LargeRequest+1)))
		}
		p.Write(sends...)
		synctest.Wait()
		if stored, running := r.b.Store.Stats().Puts, r.b.server.Stats().InFlight; stored != 9 || running > 0 || time.Since(began) > 0 {
			t.Errorf("after %v, %d messages are stored, and %d requests run", time.Since(began), stored, running)
		}
		for range sends {
			resp := p.Read()
			if resp.Code != remoting.CodeSuccess || resp.Ext.Value("queueOffset") != fmt.Sprint(resp.Opaque) || time.Since(began) != time.Second {
				t.Errorf("after %v: %v with %v", time.Since(began), resp, resp.Ext)
			}
		}
	})
}

func TestAcknowledgedRunSurvivesAPowerCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, syncFlush, func(o *broker.Options) { o.FS = memfs.NewCrashable(1) })
		r.CreateTopic("T", 1)
		p := NewPipeline(t, r.b.server)
		p.Write(SendOf("T", 0, "a"), SendOf("T", 0, "b"), SendOf("T", 0, "c"))
		for opaque := range int32(3) {
			p.Want(1+opaque, remoting.CodeSuccess)
		}
		r.crash(memfs.LoseUnsynced)
		r.wantVisible("T", "a", "b", "c")
	})
}

// A send that creates its topic must not keep the connection's other sends waiting.
func TestNewTopicJoinsNoRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, withFaults)
		r.CreateTopic("T", 1)
		r.stall(syncs, "topics.json")
		p := NewPipeline(t, r.b.server)
		p.Write(SendOf("T", 0, "a"), SendOf("New", 0, "b"), Oneway(SendOf("T", 0, "c")), SendOf("T", 0, "d"))
		p.Want(1, remoting.CodeSuccess)
		p.Want(4, remoting.CodeSuccess)
		r.wantVisible("T", "a", "c", "d")
	})
}
