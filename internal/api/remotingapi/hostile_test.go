package remotingapi_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"flag"
	"io"
	"math"
	"net"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/lookup"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// startTCP starts an edge that listens on a network in memory.
func startTCP(t testing.TB, change ...func(*broker.Options)) *edge {
	b := openEdge(t, smallOptions(t, change...))
	b.opts.Network = memnet.New().Host()
	l := must(b.opts.Network.Listen("127.0.0.1:0"))
	b.Addr = l.Addr().String
	served := make(chan error, 1)
	go func() { served <- b.server.Serve(l) }()
	t.Cleanup(func() {
		b.stop()
		if err := <-served; err != nil {
			t.Error(err)
		}
	})
	return b
}

func dialTCP(t testing.TB, b *edge) net.Conn {
	t.Helper()
	nc, err := b.opts.Network.Dial(t.Context(), "tcp", b.Addr())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nc.Close() })
	return nc
}

// TestTooManyConnections: those beyond the bound are closed, the others work.
func TestTooManyConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const most = 10
		b := startTCP(t, func(o *broker.Options) { o.Limits.MaxConns = most })
		ping := FrameOf(t, remoting.ReqGetMaxOffset, 1, &remoting.MaxOffsetRequest{Topic: "T", Committed: true}, nil)
		works := func(nc net.Conn) bool {
			nc.SetDeadline(time.Now().Add(Limit))
			if _, err := nc.Write(ping); err != nil {
				return false
			}
			_, err := ReadFrame(nc)
			return err == nil
		}
		var good []net.Conn
		for range most {
			good = append(good, dialTCP(t, b))
		}
		WaitFor(t, func() bool { return b.server.Stats().Conns == most })
		before := heapInUse()
		for range 30 * most {
			nc, err := b.opts.Network.Dial(t.Context(), "tcp", b.Addr())
			if err != nil {
				t.Fatal(err)
			}
			if works(nc) {
				t.Error("a connection beyond the bound is served")
			}
			nc.Close()
		}
		if grown := heapInUse() - before; grown > 30*most*1024 {
			t.Errorf("%d refused connections leave %d KiB", 30*most, grown>>10)
		}
		for i, nc := range good {
			if !works(nc) {
				t.Errorf("connection %d does not work any more", i)
			}
		}
		good[0].Close() // This makes room for another connection.
		WaitFor(t, func() bool { return b.server.Stats().Conns < most })
		if !works(dialTCP(t, b)) {
			t.Error("there is room, but a new connection is not served")
		}
		if n := b.server.Stats().Refused; n < 30*most {
			t.Errorf("%d were refused", n)
		}
	})
}

// heapInUse is what is reachable, in bytes.
func heapInUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

var guard = flag.Bool("guard", false, "also bound how long hostile input delays a response; wants a quiet machine")

// wantPrompt fails the test, under -guard, if what began at start was slow.
func wantPrompt(t *testing.T, what string, start time.Time) {
	t.Helper()
	if took := time.Since(start); *guard && took > Limit/4 {
		t.Errorf("%s took %v", what, took)
	}
}

// TestNeverReads: clients that ask for much and read nothing take a bounded
// amount of memory, and others are served.
func TestNeverReads(t *testing.T) {
	tier.Slow(t, "it queues hundreds of megabytes")
	if *guard {
		testNeverReads(t) // wantPrompt needs the real clock
	} else {
		synctest.Test(t, testNeverReads)
	}
}

func testNeverReads(t *testing.T) {
	const queued = 8 << 20
	b := startTCP(t, func(o *broker.Options) {
		o.Limits.MaxQueued, o.Limits.MaxQueuedTotal, o.Limits.WriteTimeout = queued, 4*queued, time.Second
		o.Store.CommitLogFileSize = 64 << 20
	})
	client := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: b.opts.Network}, Timeout: Limit})
	defer client.Close()
	call := func(req *remoting.Command) *remoting.Command {
		t.Helper()
		resp, err := client.Invoke(t.Context(), b.Addr(), req)
		if err != nil {
			t.Fatal(err)
		}
		return resp
	}
	for range 16 {
		req := remoting.NewRequest(remoting.ReqSendMessageV2, SendHeader("T", 0, "KEYS", "k"))
		req.Body = make([]byte, 1<<20)
		if resp := call(req); resp.Code != 0 {
			t.Fatal(resp)
		}
	}
	if err := b.Store.WaitDispatched(t.Context()); err != nil {
		t.Fatal(err)
	}
	pull := FrameOf(t, remoting.ReqPullMessage, 1, PullHeader("T", 0, 0), nil)
	query := FrameOf(t, remoting.ReqQueryMessage, 2, &remoting.QueryMessageRequest{Topic: "T", Key: "k", MaxNum: 1024, EndTimestamp: math.MaxInt64}, nil)

	var heap runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&heap)
	before, most := heap.HeapAlloc, uint64(0)
	var wg sync.WaitGroup
	var silent []net.Conn
	for range 20 {
		silent = append(silent, dialTCP(t, b))
	}
	WaitFor(t, func() bool { return b.server.Stats().Conns == 1+len(silent) })
	for _, nc := range silent {
		wg.Go(func() {
			for range 200 { // until it is closed, or not read any more
				nc.SetWriteDeadline(time.Now().Add(2 * time.Second))
				if _, err := nc.Write(append(slices.Clone(pull), query...)); err != nil {
					return
				}
			}
		})
	}
	stop := make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := 1; ; i++ {
			if i%50 == 0 { // virtual time passes only while nothing runs
				select {
				case <-stop:
					return
				case <-time.After(100 * time.Millisecond):
				}
			}
			runtime.ReadMemStats(&heap)
			most = max(most, heap.HeapAlloc)
			start := time.Now()
			if resp := call(remoting.NewRequest(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "T"})); resp.Code != 0 {
				t.Errorf("a good client gets %v", resp)
			}
			wantPrompt(t, "the request of a good client", start)
		}
	}()
	wg.Wait()
	// A connection that got only SYSTEM_BUSY has nothing queued and stays open, so the
	// silent clients ask on until each is closed.
	WaitFor(t, func() bool {
		for _, nc := range silent {
			_ = nc.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
			_, _ = nc.Write(query) // fails when the connection is closed or not read
		}
		return b.server.Stats().Conns == 1
	})
	close(stop)
	<-done
	// Queued answers, one beyond the bound for each connection at most; answers
	// that are being made; garbage that is not collected yet.
	bound := uint64(2 * (4*queued + 20*(12<<20) + ops.MaxPulls*(2<<20) + lookup.MaxQueries*(24<<20)))
	grown := max(most, before) - before
	if grown > bound {
		t.Errorf("the heap grew by %d MiB, at most %d MiB", grown>>20, bound>>20)
	}
	t.Logf("the heap grew by %d MiB", grown>>20)
}

// TestJSONBombs: every handler rejects small bodies that decode to much,
// without taking much memory. The clock is real, for wantPrompt.
func TestJSONBombs(t *testing.T) {
	tier.Slow(t, "decodes 160 large bodies")
	r := clientOfBroker(t, smallOptions(t))
	deep := func(open, shut string) []byte {
		return []byte(strings.Repeat(open, 100_000) + strings.Repeat(shut, 100_000))
	}
	const million = 1 << 17 // nearly
	bombs := map[string][]byte{
		"deep lists":       deep("[", "]"),
		"deep objects":     deep(`{"a":`, "}"),
		"open for ever":    bytes.Repeat([]byte("["), 2*million),
		"many groups":      []byte(`{"clientID":"c","consumerDataSet":[` + strings.Repeat(`{},`, million) + `{}]}`),
		"many tags":        []byte(`{"clientID":"c","consumerDataSet":[{"groupName":"G","subscriptionDataSet":[{"topic":"T","tagsSet":[` + strings.Repeat(`"",`, million) + `""]}]}]}`),
		"many queues":      []byte(`{"clientId":"c","consumerGroup":"G","mqSet":[` + strings.Repeat(`{},`, million) + `{}]}`),
		"many topics":      []byte(`{"topicConfigList":[` + strings.Repeat(`{},`, million) + `{}]}`),
		"many acks":        []byte(`{"acks":[` + strings.Repeat(`{},`, million) + `{}]}`),
		"many configs":     []byte(`{"groupConfigList":[` + strings.Repeat(`{},`, million) + `{}]}`),
		"many attributes":  []byte(`{"groupName":"G","attributes":{` + strings.Repeat(`"a":"",`, million) + `"b":""}}`),
		"long number":      []byte(`{"clientID":` + strings.Repeat("9", 4*million) + `}`),
		"long text":        []byte(`{"clientID":"` + strings.Repeat("x", 4*million) + `"}`),
		"many members":     []byte(`{` + strings.Repeat(`"a":1,`, million) + `"b":1}`),
		"long expression":  []byte(`{"clientId":"c","group":"G","subscriptionData":{"topic":"T","expressionType":"SQL92","subString":"` + strings.Repeat("(", 4*million) + `"}}`),
		"wide expression":  []byte(`{"clientId":"c","group":"G","subscriptionData":{"topic":"T","expressionType":"SQL92","subString":"a=1` + strings.Repeat(" OR a=1", million/4) + `"}}`),
		"escapes":          []byte(`{"clientID":"` + strings.Repeat(`\u0000`, million) + `"}`),
		"no JSON":          bytes.Repeat([]byte{0xff}, million),
		"properties, long": bytes.Repeat([]byte("a=b\n"), million),
	}
	codes := []int32{
		remoting.ReqHeartBeat, remoting.ReqLockBatchMQ, remoting.ReqUnlockBatchMQ, remoting.ReqCheckClientConfig,
		remoting.ReqUpdateAndCreateTopicList, remoting.ReqUpdateAndCreateSubscriptionGroup, remoting.ReqUpdateSubscriptionGroupList,
		remoting.ReqUpdateBrokerConfig, remoting.ReqBatchAckMessage,
	}
	// In lists of configurations unknown members are ignored, and then
	// nothing is left.
	strict := []int32{remoting.ReqHeartBeat, remoting.ReqLockBatchMQ, remoting.ReqUnlockBatchMQ, remoting.ReqUpdateAndCreateSubscriptionGroup}
	var heap runtime.MemStats
	for name, bomb := range bombs {
		for _, code := range codes {
			runtime.ReadMemStats(&heap)
			before := heap.TotalAlloc
			start := time.Now()
			resp := r.Call(code, nil, bomb)
			wantPrompt(t, name+" to "+remoting.RequestName(code), start)
			runtime.ReadMemStats(&heap)
			// The total of allocations includes the arrays that slices have outgrown.
			if used := heap.TotalAlloc - before; used > 80*uint64(len(bomb))+32<<20 {
				t.Errorf("%s to %s took %d MiB for %d KiB", name, remoting.RequestName(code), used>>20, len(bomb)>>10)
			}
			// A heartbeat takes "clientId" for its own member, and skips the members of other requests.
			emptyHeartbeat := code == remoting.ReqHeartBeat && bytes.HasPrefix(bomb, []byte(`{"clientId":"c"`))
			if resp.Code == 0 && slices.Contains(strict, code) && !emptyHeartbeat {
				t.Errorf("%s to %s: success", name, remoting.RequestName(code))
			}
		}
	}
	if n := len(Body(t, r.OK(remoting.ReqGetAllSubscriptionGroupConfig, nil, nil), new(remoting.GroupConfigTable)).Groups); n > 10 {
		t.Errorf("there are %d groups", n)
	}
}

// hostileNames are invalid or unknown as names of topics and groups.
var hostileNames = []string{
	"", ".", "..", "../x", "a/b", `a\b`, "a\x00b", "a b", "a.b", "\xff", "%RETRY%", "%DLQ%", "%RETRY%../x", "a@b", "a\x01b\x02",
	strings.Repeat("x", 128), strings.Repeat("x", 300), strings.Repeat("x", 1<<16), "TBW102", message.HalfTopic, "CID_RMQ_SYS_TRANS",
}

// hostileNumbers are the ends of ranges.
var hostileNumbers = []int64{math.MinInt64, math.MinInt32, -1, 0, 1, 1 << 17, math.MaxInt32, 1 << 40, math.MaxInt64 - 100, math.MaxInt64}

// TestHostileFields sends each request that there is with hostile values in each
// of its fields. It is answered, nothing panics, nothing appears beside the
// directories of the store, and no value costs more than 4 MiB on the way: the
// bound for what follows from a field, whatever it says.
func TestHostileFields(t *testing.T) {
	tier.Slow(t, "sends 8000 requests")
	synctest.Test(t, func(t *testing.T) {
		opts := smallOptions(t, func(o *broker.Options) { o.Config.LongPolling, o.Config.ShortPolling = false, time.Millisecond })
		r := clientOfBroker(t, opts)
		r.CreateTopic("T", 2)
		r.Send("T", 0, "m", "KEYS", "k")
		r.Heartbeat("G", "T")
		sent := 0
		began := heapInUse()
		var heap runtime.MemStats
		for _, code := range startRig(t).b.api.Mux().Codes() {
			h := remoting.RequestHeader(code)
			if h == nil {
				continue
			}
			for i, f := range fullHeader(t, code) {
				var values []string
				for _, n := range hostileNumbers {
					values = append(values, strconv.FormatInt(n, 10))
				}
				values = append(values, hostileNames...)
				for _, v := range values {
					req := remoting.NewRequest(code, nil)
					req.Ext = fullHeader(t, code)
					req.Ext[i].Value = v
					req.Body = []byte("body")
					if code == remoting.ReqEndTransaction && f.Name == "commitOrRollback" && v == "0" {
						continue // not answered
					}
					runtime.ReadMemStats(&heap)
					before := heap.TotalAlloc
					ctx, cancel := context.WithTimeout(t.Context(), Limit)
					resp, err := r.Invoke(ctx, req)
					cancel()
					if err != nil {
						t.Fatalf("%s, %s=%.80q: %v", remoting.RequestName(code), f.Name, v, err)
					}
					if runtime.ReadMemStats(&heap); heap.TotalAlloc-before > 4<<20 {
						t.Errorf("%s, %s=%.80q took %d KiB", remoting.RequestName(code), f.Name, v, (heap.TotalAlloc-before)>>10)
					}
					if strings.Contains(resp.Remark, "internal error") {
						t.Errorf("%s, %s=%.80q: %v", remoting.RequestName(code), f.Name, v, resp)
					}
					sent++
				}
			}
		}
		grown := heapInUse() - began
		t.Logf("%d requests, which leave %d KiB", sent, grown>>10)
		if grown > 32<<20 {
			t.Errorf("%d requests leave %d MiB", sent, grown>>20)
		}
		entries, err := opts.FS.List("/")
		if err != nil || len(entries) != 1 {
			t.Errorf("beside the store: %v, %v", entries, err)
		}
		r.CreateTopic("T", 2)
		r.Send("T", 0, "it still works")
	})
}

// fullHeader returns the fields of a request with good values.
func fullHeader(t testing.TB, code int32) remoting.Fields {
	t.Helper()
	good := map[string]string{
		"topic": "T", "b": "T", "consumerGroup": "G", "group": "G", "groupName": "G", "producerGroup": "PG", "a": "PG", "defaultTopic": "TBW102", "c": "TBW102",
		"key": "k", "clientId": "c", "srcGroup": "G", "destGroup": "G2", "statsName": "TOPIC_PUT_NUMS", "statsKey": "T", "topicFilterType": "SINGLE_TAG",
		"subscription": "*", "commitOrRollback": "8", "properties": "a\x01b\x02", "i": "a\x01b\x02", "perm": "6", "sysFlag": "4",
		"bornTime": "0", "exp": "*", "expType": "TAG", "extraInfo": "0 1 1 0 0 broker-a 0 0",
	}
	// Names of all fields, optional ones too, from a header whose fields are not
	// their defaults: what is decoded from text that fits everything.
	probe := remoting.Fields{}
	h := remoting.RequestHeader(code)
	for _, name := range allFieldNames {
		probe = append(probe, remoting.Field{Name: name, Value: "7"})
	}
	for _, name := range []string{"order", "isOrder", "isForce", "unitMode", "k", "batch", "m", "cleanOffset", "offline", "jstackEnable", "fromTransactionCheck", "setZeroIfNotFound", "committed", "lo", "_UNIQUE_KEY_QUERY", "force"} {
		probe.Set(name, "true")
	}
	for _, name := range []string{"setZeroIfNotFound", "committed", "batch", "m"} {
		probe.Set(name, "false")
	}
	if err := remoting.DecodeHeader(probe, h); err != nil {
		t.Fatalf("%s: %v", remoting.RequestName(code), err)
	}
	fields := remoting.EncodeHeader(h)
	for i := range fields {
		if v, ok := good[fields[i].Name]; ok && code != remoting.ReqSendMessageV2 && code != remoting.ReqSendBatchMessage && code != remoting.ReqSendReplyMessageV2 {
			fields[i].Value = v
		} else if ok && len(fields[i].Name) == 1 {
			fields[i].Value = v
		} else if fields[i].Value == "7" {
			fields[i].Value = "0"
		}
	}
	return fields
}

var allFieldNames = strings.Fields(`invisibleTime pollTime bornTime initMode exp expType attemptId extraInfo parentTopic liteTopic topK maxCount
	a b c d e f g h i j l n topic group groupName consumerGroup producerGroup recallHandle defaultTopic defaultTopicQueueNums queueId sysFlag
	bornTimestamp flag properties reconsumeTimes maxReconsumeTimes queueOffset maxMsgNums maxMsgNum commitOffset suspendTimeoutMillis subscription subVersion
	expressionType maxMsgBytes requestSource proxyFrowardClientId key maxNum beginTimestamp endTimestamp indexType lastKey offset timestamp boundaryType
	clientID clientId clientAddr delayLevel originMsgId originTopic tranStateTableOffset commitLogOffset commitOrRollback msgId transactionId
	readQueueNums writeQueueNums perm topicFilterType topicSysFlag groupSysFlag attributes index count srcGroup destGroup statsName statsKey topicList
	brokerName topicSeq dataVersion maxTopicNum groupSeq maxGroupNum name value namespace compareGroup filterGroups`)

// TestSlowFrames: a frame that arrives byte by byte, or never to its end, holds up
// no other client and is not waited for without end.
func TestSlowFrames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startRig(t, largeLog, func(o *broker.Options) { o.Limits.FrameTimeout = 300 * time.Millisecond }).b
		dial := func() net.Conn {
			ours, theirs := net.Pipe()
			b.server.ServeConn(theirs)
			t.Cleanup(func() { _ = ours.Close() })
			return ours
		}
		half := dial()
		frame := FrameOf(t, remoting.ReqSendMessageV2, 1, SendHeader("T", 0), make([]byte, 1<<20))
		if _, err := half.Write(frame[:1000]); err != nil {
			t.Fatal(err)
		}
		good := dial()
		if _, err := good.Write(frame); err != nil {
			t.Fatal(err)
		}
		if c, err := ReadFrame(good); err != nil || c.Code != 0 {
			t.Errorf("a good client gets %v, %v", c, err)
		}
		half.SetReadDeadline(time.Now().Add(Limit))
		if _, err := io.ReadAll(half); err != nil {
			t.Errorf("half a frame: %v", err) // closed by the broker: no error
		}
		lengths := []uint32{1<<31 - 1, 1 << 31, math.MaxUint32, 16<<20 + 1}
		for _, n := range lengths {
			nc := dial()
			nc.SetReadDeadline(time.Now().Add(Limit))
			if _, err := nc.Write(binary.BigEndian.AppendUint32(nil, n)); err != nil {
				t.Fatal(err)
			}
			if data, err := io.ReadAll(nc); err != nil || len(data) > 0 {
				t.Errorf("length %d: %q, %v", n, data, err)
			}
		}
		synctest.Wait()
		if n := b.server.Stats().RequestBytes; n != 0 {
			t.Errorf("%d bytes of requests are still counted", n)
		}
	})
}
