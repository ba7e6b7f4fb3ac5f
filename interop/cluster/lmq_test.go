//go:build interop

package cluster

import (
	"encoding/binary"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const javaWithLite kind = "java-5.5.1"

func verifyDirectory(t *testing.T, dir string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), gantryBinary(t), "store", "verify", dir).CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Errorf("store verify: %v", err)
	}
}

// Brokers take turns on one directory. Each finds the LMQs and the offsets of the one before.
func TestLMQsAsMQTTUsesThem(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	names, dir := newNamesrv(t, gantry), filepath.Join(t.TempDir(), "store")
	names.start(t)
	client := newJavaClient(t, "4.9.8", names.namesrvs[0])
	start := func(k kind) *server {
		b := newBroker(t, k, brokerConfig{namesrv: names.namesrvs, dir: dir, set: withLMQs})
		b.env = []string{"LC_ALL=C.UTF-8"} // Java encodes the names of directories by the locale
		b.start(t)
		return b
	}
	for round, k := range []kind{java494, gantry, javaWithLite, gantry} {
		b := start(k)
		if round == 0 {
			onCluster(t, gantryAdmin(t, names.namesrvs[0], t.TempDir()), "updateTopic -t T_lmq_1")
		}
		client.run(t, "lmq", "1", nil, fmt.Sprint(round)).check(t)
		for _, code := range []int32{remoting.ReqGetAllTopicConfig, remoting.ReqGetAllSubscriptionGroupConfig} {
			if table := string(must(t, b.broker, code, nil, nil).Body); strings.Contains(table, message.LightPrefix) {
				t.Errorf("%s has an entry for an LMQ: %s", k, table)
			}
		}
		if t.Failed() {
			t.FailNow()
		}
		b.stop(t)
	}
	verifyDirectory(t, dir)

	// 4.9.4 only reads here, because it forgets the ends of its LMQs whenever it starts.
	const queue = "%LMQ%%p2p%GID@@@lamp.1%"
	b := start(java494)
	resp := must(t, b.broker, remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: "%LMQ%GID@@@lamp.1", Topic: queue}, nil)
	if offset, messages := resp.Ext.Value("offset"), len(pullLMQ(t, b.broker, queue)); offset != "8" || messages != 8 {
		t.Errorf("4.9.4 finds the offset %s and %d messages, want 8", offset, messages)
	}
}

// pullLMQ returns the messages of an LMQ.
func pullLMQ(t *testing.T, broker, queue string) (list []message.Ext) {
	h := remoting.PullMessageRequest{ConsumerGroup: "G", Topic: queue, MaxMsgNums: 32, SysFlag: remoting.PullSubscription, Subscription: "*", MaxMsgBytes: 1 << 20}
	resp, err := ask(t, broker, remoting.ReqPullMessage, &h, nil)
	if err != nil {
		t.Fatal(err)
	}
	for rest := resp.Body; len(rest) > 0; {
		m, err := message.Decode(rest[:binary.BigEndian.Uint32(rest)])
		if err != nil {
			t.Fatal(err)
		}
		list, rest = append(list, m), rest[m.StoreSize:]
	}
	return list
}

// RocketMQ 5.5.1 leaves the original's offset in a dead letter, and dispatches it.
func TestDeadLettersOfJavasLiteTopics(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	names, dir := newNamesrv(t, gantry), filepath.Join(t.TempDir(), "store")
	names.start(t)
	config := brokerConfig{namesrv: names.namesrvs, dir: dir, set: withLMQs}
	b := newBroker(t, javaWithLite, config)
	b.start(t)
	send := func(body string) {
		h := remoting.SendMessageRequest{ProducerGroup: "P", Topic: "Talk", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1}
		h.Properties = string(message.NewProperties(message.PropLiteTopic, body[:1]))
		must(t, b.broker, remoting.ReqSendMessage, &h, []byte(body))
	}
	for name, dead := range map[string]int{"a": 0, "b": 1, "c": 0} {
		send(name + "0")
		send(name + "1")
		var list []message.Ext
		await(t, time.Minute, "two messages", func() (bool, error) {
			list = pullLMQ(t, b.broker, message.LiteQueue("Talk", name))
			return len(list) == 2, nil
		})
		must(t, b.broker, remoting.ReqConsumerSendMsgBack, &remoting.SendBackRequest{Group: "G", OriginTopic: "Talk", Offset: int64(list[dead].PhysicalOffset), DelayLevel: -1}, nil)
	}
	for _, body := range []string{"b2", "c2", "c3"} {
		send(body)
	}
	b.stop(t)
	verifyDirectory(t, dir)

	b = newBroker(t, gantry, config)
	b.start(t)
	send("a2")
	// Java has put the dead letter in the place of c2. That of a0 keeps the offset that it has got.
	for name, want := range map[string]string{"a": "a0a1a0a2", "b": "b0b1b2", "c": "c0c1c2c3"} {
		await(t, 20*time.Second, want, func() (bool, error) {
			var got []byte
			for _, m := range pullLMQ(t, b.broker, message.LiteQueue("Talk", name)) {
				got = append(got, m.Body...)
			}
			return string(got) == want, fmt.Errorf("got %s", got)
		})
	}
	b.stop(t)
	verifyDirectory(t, dir)
}
