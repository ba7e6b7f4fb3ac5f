package broker

import (
	"fmt"
	"io"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/stats"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// TestStatsRequests: 315 and 28, and that what is gone is forgotten.
func TestStatsRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		time.Sleep(stats.SampleInterval + time.Millisecond)
		for range 5 {
			r.Send("T", 0, "m")
		}
		id := r.Send("T", 0, "m").MsgID
		r.Begin("T", "half")
		r.Bodies("T", 0, 0)
		r.OK(remoting.ReqConsumerSendMsgBack, SendBack(t, id, "CG"), nil)
		r.Refused(remoting.CodeMessageIllegal, remoting.ReqSendMessageV2, SendHeader("T", 0, "DELAY", "x"), []byte("m"))
		time.Sleep(stats.SampleInterval)
		synctest.Wait()
		for _, c := range []struct {
			name, key string
			sum       int64
		}{
			{"TOPIC_PUT_NUMS", "T", 6}, {"TOPIC_PUT_NUMS", message.HalfTopic, 1}, {"GROUP_GET_NUMS", "T@CG", 6}, {"SNDBCK_PUT_NUMS", "T@CG", 1},
			{"BROKER_PUT_NUMS", "broker-a", 8}, {"BROKER_GET_NUMS", "", 6},
		} {
			got := Body(t, r.OK(remoting.ReqViewBrokerStatsData, &remoting.StatsDataRequest{StatsName: c.name, StatsKey: c.key}, nil), new(remoting.StatsData))
			if got.Minute.Sum != c.sum {
				t.Errorf("%s %s: %+v, want %d", c.name, c.key, got.Minute, c.sum)
			}
		}
		for _, name := range []string{"TOPIC_PUT_SIZE", "GROUP_GET_SIZE"} {
			key := map[string]string{"TOPIC_PUT_SIZE": "T", "GROUP_GET_SIZE": "T@CG"}[name]
			if got := Body(t, r.OK(remoting.ReqViewBrokerStatsData, &remoting.StatsDataRequest{StatsName: name, StatsKey: key}, nil), new(remoting.StatsData)); got.Minute.Sum < 6*100 {
				t.Errorf("%s: %+v", name, got.Minute)
			}
		}
		for _, key := range []string{"nope", "T@nope", "", "@"} {
			r.Refused(remoting.CodeSystemError, remoting.ReqViewBrokerStatsData, &remoting.StatsDataRequest{StatsName: "GROUP_GET_NUMS", StatsKey: key}, nil)
		}
		table := Body(t, r.OK(remoting.ReqGetBrokerRuntimeInfo, nil, nil), new(remoting.KVTable)).Table
		for name, want := range map[string]string{
			"brokerActive": "true", "msgPutTotalTodayNow": "8", "msgGetTotalTodayNow": "6", "putMessageFailedTimes": "1",
			"putTps": `0\.8 0\.4 0\.4`, "runtime": `\[ 0 days, 0 hours, 0 minutes, 20 seconds \]`, "dispatchBehindBytes": "0",
		} {
			if ok, err := regexp.MatchString("^"+want+"$", table[name]); !ok || err != nil {
				t.Errorf("%s=%q, want %s", name, table[name], want)
			}
		}
		for name, v := range table { // mqadmin reads these as numbers
			if strings.HasSuffix(name, "Tps") {
				for f := range strings.FieldsSeq(v) {
					if _, err := strconv.ParseFloat(f, 64); err != nil {
						t.Errorf("%s=%q", name, v)
					}
				}
			}
		}
		r.OK(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "T"}, nil)
		time.Sleep(stats.SampleInterval)
		synctest.Wait()
		_, topic := r.b.counters.Data("TOPIC_PUT_NUMS", "T")
		if _, group := r.b.counters.Data("GROUP_GET_NUMS", "T@CG"); topic || group {
			t.Error("what is gone is still counted")
		}
		defer r.configure(map[string]string{"brokerPermission": "4"})()
		if table := Body(t, r.OK(remoting.ReqGetBrokerRuntimeInfo, nil, nil), new(remoting.KVTable)).Table; table["brokerActive"] != "false" {
			t.Error("a broker that may not be written to is active")
		}
	})
}

// scrape returns the metrics by name and labels.
func scrape(t testing.TB, b *Broker) map[string]float64 {
	t.Helper()
	w := httptest.NewRecorder()
	b.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	text, err := io.ReadAll(w.Result().Body)
	if err != nil || w.Code != 200 {
		t.Fatalf("status %d, %v: %s", w.Code, err, text)
	}
	got := make(map[string]float64)
	for line := range strings.Lines(string(text)) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		i := strings.LastIndexByte(line, ' ')
		v, err := strconv.ParseFloat(line[i+1:], 64)
		if err != nil {
			t.Fatal(err)
		}
		got[strings.ReplaceAll(line[:i], `cluster="DefaultCluster",`, "")] = v
	}
	return got
}

// TestMetrics: the metrics say what has happened, and a client cannot make up
// labels.
func TestMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 2)
		id := r.Send("T", 0, "m").MsgID
		r.Send("T", 0, "m")
		time.Sleep(2 * time.Second)
		r.OK(remoting.ReqSendMessageV2, SendHeader("T", 0, "__SHARDINGKEY", "s"), make([]byte, 1024))
		r.OK(remoting.ReqSendMessageV2, SendHeader("T", 0, "DELAY", "1"), []byte("m"))
		p := r.newPeer("c")
		p.Heartbeat("CG", "T")
		p.Heartbeat("PG")
		h := PullHeader("T", 0, 0)
		h.MaxMsgNums = 2
		r.OK(remoting.ReqPullMessage, h, nil)
		r.Commit("CG", "T", 0, 1)
		r.OK(remoting.ReqConsumerSendMsgBack, SendBack(t, id, "CG", func(h *remoting.SendBackRequest) { h.DelayLevel = -1 }), nil)
		r.CommitTx(r.Begin("T", "tx"))
		r.RollbackTx(r.Begin("T", "tx"))
		r.Begin("T", "tx")
		time.Sleep(6 * time.Second)
		held := r.Later(remoting.ReqPullMessage, HoldHeader("T", 1, 0))
		synctest.Wait()

		// Unknown codes, and answers of a client with codes of its own.
		r.Call(123456, nil, nil)
		i := int32(0)
		p.Answer = func(*remoting.Command) *remoting.Command { i++; return remoting.NewResponse(7000+i, "") }
		for range 5 {
			r.Call(remoting.ReqGetConsumerRunningInfo, &remoting.RunningInfoRequest{ConsumerGroup: "CG", ClientID: "c"}, nil)
		}
		synctest.Wait() // a call is counted after its answer is queued

		got := scrape(t, r.b)
		const node = `node_id="broker-a",node_type="broker"`
		for name, want := range map[string]float64{
			`rocketmq_messages_in_total{is_system="false",message_type="normal",` + node + `,topic="T"}`:                                     2,
			`rocketmq_messages_in_total{is_system="false",message_type="fifo",` + node + `,topic="T"}`:                                       1,
			`rocketmq_messages_in_total{is_system="false",message_type="transaction",` + node + `,topic="T"}`:                                1,
			`rocketmq_messages_in_total{is_system="true",message_type="transaction",` + node + `,topic="RMQ_SYS_TRANS_HALF_TOPIC"}`:          3,
			`rocketmq_messages_in_total{is_system="true",message_type="delay",` + node + `,topic="SCHEDULE_TOPIC_XXXX"}`:                     1,
			`rocketmq_messages_in_total{is_system="false",message_type="delay",` + node + `,topic="T"}`:                                      1,
			`rocketmq_message_size_count{is_system="false",message_type="normal",` + node + `,topic="T"}`:                                    2,
			`rocketmq_message_size_bucket{is_system="false",message_type="fifo",` + node + `,topic="T",le="1024"}`:                           0,
			`rocketmq_message_size_bucket{is_system="false",message_type="fifo",` + node + `,topic="T",le="4096"}`:                           1,
			`rocketmq_message_size_bucket{is_system="false",message_type="fifo",` + node + `,topic="T",le="+Inf"}`:                           1,
			`rocketmq_messages_out_total{consumer_group="CG",is_system="false",` + node + `,topic="T"}`:                                      2,
			`rocketmq_consumer_lag_messages{consumer_group="CG",is_retry="false",is_system="false",` + node + `,topic="T"}`:                  4,
			`rocketmq_consumer_inflight_messages{consumer_group="CG",is_retry="false",is_system="false",` + node + `,topic="T"}`:             1,
			`rocketmq_consumer_ready_messages{consumer_group="CG",is_retry="false",is_system="false",` + node + `,topic="T"}`:                3,
			`rocketmq_consumer_lag_latency_milliseconds{consumer_group="CG",is_retry="false",is_system="false",` + node + `,topic="T"}`:      8000,
			`rocketmq_consumer_queueing_latency_milliseconds{consumer_group="CG",is_retry="false",is_system="false",` + node + `,topic="T"}`: 6000,
			`rocketmq_send_to_dlq_messages_total{consumer_group="CG",is_system="false",` + node + `,topic="T"}`:                              1,
			`rocketmq_half_messages{` + node + `,topic="T"}`:                                                                                 1,
			`rocketmq_commit_messages_total{` + node + `,topic="T"}`:                                                                         1,
			`rocketmq_rollback_messages_total{` + node + `,topic="T"}`:                                                                       1,
			`rocketmq_finish_message_latency_milliseconds_count{` + node + `,topic="T"}`:                                                     1,
			`rocketmq_finish_message_latency_milliseconds_bucket{` + node + `,topic="T",le="5"}`:                                             1,
			`rocketmq_broker_permission{` + node + `}`:                                                                                       6,
			`rocketmq_processor_watermark{` + node + `,processor="send"}`:                                                                    0,
			`rocketmq_processor_watermark{` + node + `,processor="held"}`:                                                                    1,
			`rocketmq_producer_connections{language="go",` + node + `,protocol_type="remoting",version="v5_3_3"}`:                            1,
			`gantry_store_read_only`: 0,
			`gantry_connections`:     2,
		} {
			if v, ok := got[name]; !ok || v != want {
				t.Errorf("%s is %v (there: %v), want %v", name, v, ok, want)
			}
		}
		calls := 0
		for name, v := range got {
			if strings.HasPrefix(name, "rocketmq_rpc_latency_milliseconds_count") && strings.Contains(name, "get_consumer_running_info") {
				calls += int(v)
				if strings.Contains(name, "700") {
					t.Errorf("the label is the client's: %s", name)
				}
			}
			if strings.Contains(name, "123456") {
				t.Errorf("the label is the client's: %s", name)
			}
		}
		if calls != 5 {
			t.Errorf("%d calls counted, want 5", calls)
		}
		r.Send("T", 1, "m")
		Await(t, held)
		synctest.Wait()
		const pulls = `rocketmq_rpc_latency_milliseconds_count{is_long_polling="%v",` + node + `,protocol_type="remoting",request_code="pull_message",response_code="success",result="success"}`
		got = scrape(t, r.b)
		for _, held := range []bool{false, true} {
			if n := got[fmt.Sprintf(pulls, held)]; n != 1 {
				t.Errorf("%v pulls, held %v", n, held)
			}
		}
	})
}

// TestHealthy: nil, then why not.
func TestHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		if err := r.b.Healthy(); err != nil {
			t.Error(err)
		}
		stopBroker(t, r.b)
		if err := r.b.Healthy(); err == nil {
			t.Error("a closed broker is healthy")
		}
		scrape(t, r.b) // and can still be asked
	})
}

// Case: with 10 000 topics the histograms make a scrape large.
func TestTopicHistogramsCanBeLeftOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		r.Send("T", 0, "m")
		for _, on := range []string{"true", "false"} {
			if err := r.b.UpdateSettings(t.Context(), remoting.Fields{{Name: "metricsTopicHistograms", Value: on}}); err != nil {
				t.Fatal(err)
			}
			names := fmt.Sprint(scrape(t, r.b))
			if strings.Contains(names, "rocketmq_message_size") != (on == "true") || !strings.Contains(names, "rocketmq_messages_in_total") {
				t.Errorf("with the setting %s: %s", on, names)
			}
		}
	})
}
