package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// TestImportToServers replays an exported store into a running broker: bodies,
// keys and queues come back, and what is a broker's own does not.
func TestImportToServers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		in := `{"topic":"Orders","queueId":0,"properties":{"KEYS":"k0","TAGS":"a","DELAY":"3","REAL_TOPIC":"x","REAL_QID":"1"},"body":"zero"}
{"topic":"Orders","queueId":1,"properties":{"KEYS":"k1"},"body":"one"}
{"topic":"Orders","queueId":9,"flag":7,"bornTimestamp":1796000000000,"properties":{"KEYS":"k9"},"body":"nine"}
{"topic":"Orders","queueId":1,"sysFlag":1,"bodyCompression":"zlib","properties":{"KEYS":"z"},"body":"` + strings.Repeat("packed ", 1000) + `"}
{"topic":"Orders","queueId":1,"properties":{"KEYS":"k1"},"body":"one again"}
{"topic":"SCHEDULE_TOPIC_XXXX","queueId":2,"body":"waits"}
{"topic":"Orders","sysFlag":4,"body":"prepared"}
not JSON
`
		got := s.askIn(in, "store", "import", "--json")
		if sum := jsonLines[importJSON](t, got.stdout); got.code != exitFound || len(sum) != 1 || sum[0] != (importJSON{Stored: 5, Refused: 3}) {
			t.Fatalf("exit code %d, %s%s", got.code, got.stdout, got.stderr)
		}
		for _, want := range []string{"line 6 rejected: topic SCHEDULE_TOPIC_XXXX is a broker's own", "line 7 rejected: the message was not committed", "line 8 rejected"} {
			if !strings.Contains(got.stderr, want) {
				t.Errorf("no %q in %s", want, got.stderr)
			}
		}
		queues := map[string][]int32{}
		for _, m := range jsonLines[msgtext.Message](t, s.must(exitOK, "receive", "Orders", "--from-earliest", "-n", "5", "--json")) {
			body := *m.Body
			queues[body] = append(queues[body], m.QueueID)
			props := message.Properties(m.Properties).Map()
			if props["DELAY"] != "" || props["REAL_TOPIC"] != "" || props["KEYS"] == "" {
				t.Errorf("%.20s has the properties %v", body, props)
			}
			if body == "nine" && (m.Flag != 7 || m.BornTimestamp != 1796000000000) {
				t.Errorf("%+v", m)
			}
		}
		if q := queues; len(q) != 5 || len(q["one"]) != 1 || q["one"][0] != q["one again"][0] || q["zero"][0] == q["one"][0] {
			t.Errorf("queues %v", q)
		}
	})
}

// The export of a whole log, as after a disaster, has the records of POP, retries and transactions too.
func TestImportSkipsTheRecordsOfTheBroker(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		half := func(key string, offset int) string {
			return fmt.Sprintf(`{"topic":"RMQ_SYS_TRANS_HALF_TOPIC","queueOffset":%d,"properties":{"UNIQ_KEY":%q,"REAL_TOPIC":"Orders","REAL_QID":"0"},"body":%[2]q}`, offset, key)
		}
		in := strings.Join([]string{
			`{"topic":"Orders","body":"plain"}`,
			`{"topic":"rmq_sys_REVIVE_LOG_DefaultCluster","body":"checkpoint"}`,
			`{"topic":"rmq_sys_wheel_timer","properties":{"REAL_TOPIC":"rmq_sys_REVIVE_LOG_DefaultCluster","REAL_QID":"0","TIMER_OUT_MS":"1"},"body":"checkpoint"}`,
			`{"topic":"SCHEDULE_TOPIC_XXXX","properties":{"REAL_TOPIC":"%RETRY%billing","REAL_QID":"0","DELAY":"3"},"body":"retry"}`,
			`{"topic":"%RETRY%billing_Orders","body":"retry"}`,
			`{"topic":"RMQ_SYS_TRACE_TOPIC","body":"trace"}`,
			half("committed", 0), half("rolled back", 1), half("rolled back", 2),
			`{"topic":"Orders","sysFlag":8,"properties":{"UNIQ_KEY":"committed"},"body":"committed"}`,
			`{"topic":"RMQ_SYS_TRANS_OP_HALF_TOPIC","body":"2,"}`,
		}, "\n")
		for _, flag := range []string{"--delayed=false", "--delayed"} {
			got := s.askIn(in, "store", "import", "--json", flag)
			if sum := jsonLines[importJSON](t, got.stdout); got.code != exitOK || sum[0] != (importJSON{Stored: 2, Skipped: 9}) {
				t.Errorf("%s: %+v", flag, got)
			}
		}
		got := s.askIn(in+"\n"+half("open", 3), "store", "import")
		if got.code != exitFound || !strings.Contains(got.stderr, "line 12 rejected: its transaction was neither") || !strings.Contains(got.stdout, "1 rejected; skipped 9") {
			t.Errorf("with an open transaction: %+v", got)
		}
	})
}

func TestImportDoesNotSucceedWithoutTheMessagesThatWereChosen(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		const retry = `{"topic":"%RETRY%billing","body":"retry"}`
		for _, c := range []struct {
			in, says string
			code     int
		}{
			{retry, `rejected 1 message for the retry topic "%RETRY%billing"`, exitFound},
			{`{"topic":"SCHEDULE_TOPIC_XXXX","properties":{"REAL_TOPIC":"%RETRY%billing","REAL_QID":"0","DELAY":"3"},"body":"retry"}`, "--delayed also sends", exitFound},
			{`{"topic":"Orders","body":"plain"}` + "\n" + retry, `skipped 1 message for the retry topic "%RETRY%billing"`, exitOK},
			{`{"topic":"RMQ_SYS_ROCKSDB_TRANS_HALF_TOPIC","body":"open"}`, "line 1 rejected", exitFound},
			{`{"topic":"RMQ_SYS_Orders","body":"a user's"}`, "line 1 rejected", exitFound},
		} {
			if got := s.askIn(c.in, "store", "import"); got.code != c.code || !strings.Contains(got.stderr, c.says) {
				t.Errorf("%s: %+v", c.in, got)
			}
		}
	})
}

func TestImportOfALogWithPopRecords(t *testing.T) {
	inRack(t, func(t *testing.T, s *rack) {
		old := s.startOld()
		old.must(exitOK, "send", "Orders", "--body", "popped")
		old.must(exitOK, "receive", "Orders", "--pop", "--from-earliest", "-n", "1")
		old.stop()
		export := old.b.must(exitOK, "store", "export", "/data")
		got := newBench(t).serve().askIn(export, "store", "import", "--json")
		if sum := jsonLines[importJSON](t, got.stdout); got.code != exitOK || sum[0].Stored != 1 || sum[0].Skipped == 0 {
			t.Errorf("%+v\n%s", got, export)
		}
	})
}

func TestImportOfDelayedMessages(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		began := time.Now().UnixMilli()
		in := fmt.Sprintf(`{"topic":"rmq_sys_wheel_timer","properties":{%[1]s,"TIMER_OUT_MS":"%[2]d"},"body":"overdue"}
{"topic":"rmq_sys_wheel_timer","properties":{%[1]s,"TIMER_DELIVER_MS":"%[3]d"},"body":"timer"}
{"topic":"SCHEDULE_TOPIC_XXXX","queueId":1,"properties":{%[1]s,"DELAY":"2"},"body":"level"}
{"topic":"rmq_sys_wheel_timer","properties":{%[1]s,"TIMER_OUT_MS":"%[3]d","TIMER_DEL_UNIQKEY":"k"},"body":"recall"}
`, `"REAL_TOPIC":"Orders","REAL_QID":"1"`, began-60_000, began+10_000)
		if got := s.askIn(in, "store", "import"); strings.Count(got.stderr, "--delayed sends this message to Orders") != 3 {
			t.Errorf("without the flag: %+v", got)
		}
		if got := s.askIn(in, "store", "import", "--delayed"); !strings.Contains(got.stdout, "3 messages stored, 0 rejected; skipped 1 record") {
			t.Fatalf("%+v", got)
		}
		time.Sleep(15 * time.Second)
		for _, m := range jsonLines[msgtext.Message](t, s.must(exitOK, "receive", "Orders", "--from-earliest", "-n", "3", "--json")) {
			want := map[string]int64{"overdue": 0, "level": 5000, "timer": 10_000}[*m.Body]
			if after := m.StoreTimestamp - began; after < want || after > want+4000 {
				t.Errorf("%s came after %d ms", *m.Body, after)
			}
		}
	})
}

func TestImportToServersUsage(t *testing.T) {
	b := newBench(t)
	for args, want := range map[string]string{
		"store import": "DIR is missing; to send the messages to servers, give --namesrv ADDR or --context NAME",
		"store import /data --namesrv 127.0.0.1:1":                     "into DIR or",
		"store import --namesrv 127.0.0.1:1 --keep-times":              "--keep-times is for DIR",
		"store import --namesrv 127.0.0.1:1 --set brokerName=x --in /": "brokerName",
	} {
		if got := b.run(strings.Fields(args)...); got.code != exitUsage || !strings.Contains(got.stderr, want) {
			t.Errorf("%s: exit code %d, %s", args, got.code, got.stderr)
		}
	}
}

func TestDeletionOfAKeyIsSentAndImported(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve()
		s.must(exitOK, strings.Fields("admin updateTopic -c DefaultCluster -t Kv -a +cleanup.policy=COMPACTION")...)
		s.must(exitOK, "send", "Kv", "--key", "k", "--body", "")
		got := s.askIn(`{"topic":"Orders","body":""}
{"topic":"Kv","properties":{"KEYS":"k"},"body":""}
{"topic":"Kv","body":""}
`, "store", "import", "--json")
		if sum := jsonLines[importJSON](t, got.stdout); len(sum) != 1 || sum[0] != (importJSON{Stored: 2, Refused: 1}) {
			t.Errorf("exit code %d, %s%s", got.code, got.stdout, got.stderr)
		}
	})
}

func TestImportStopsAtAnUnconfirmedMessage(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--set", "brokerRole=SYNC_MASTER")
		if got := s.askIn("topic,body\nOrders,1\n", "store", "import"); got.code != exitFailed || !strings.Contains(got.stderr, "too few slaves") {
			t.Errorf("%+v", got)
		}
	})
}
