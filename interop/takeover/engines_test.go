//go:build interop && linux

package takeover

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// What waited in RocksDB's engines continues: the open transaction is checked and committed,
// and the popped messages without an ack are redelivered.
func TestRocksDBEngines(t *testing.T) {
	for name, unacknowledged := range map[string][]int64{"5.5.1-rocksdb-engines": {0, 2}, "5.4.0-rocksdb-killed": {0, 2, 3, 4}} {
		t.Run(name, func(t *testing.T) {
			settings := append(goldenSettings(name), "transactionCheckInterval=1000", "transactionCheckMax=100000")
			source, out := golden.Unpack(t, "takeover/"+name), filepath.Join(t.TempDir(), "new")
			args := []string{source, "--out", out, "--config", newBroker(t, gantry, source, settings...).conf}
			// Java's wheel forgets the timers that are overdue by a week, and these stores grow older.
			if popped := time.UnixMilli(1798309653951); time.Since(popped) > 5*24*time.Hour {
				args = append(args, "--set", "timerWheelEnable=false")
			}
			convert(t, args...)
			var want []string
			for _, l := range golden.List(t, "takeover/"+name) {
				if l.Kind == "message" && l.Topic == "Orders" && l.Queue == 0 && slices.Contains(unacknowledged, l.Offset) {
					want = append(want, l.Key)
				}
			}
			slices.Sort(want)
			serve(t, out, java5, settings, func(t *testing.T, b *broker) {
				commitOpenTransaction(t, b)
				if got := popRedelivered(t, b, len(unacknowledged)); !slices.Equal(got, want) {
					t.Errorf("redelivered %q, want %q", got, want)
				}
			})
		})
	}
}

func keyOf(m message.Ext) string {
	key, _ := m.Properties.Get(message.PropKeys)
	return key
}

// commitOpenTransaction is the producer of txn-open. It commits when the broker checks.
func commitOpenTransaction(t *testing.T, b *broker) {
	checks, mux := make(chan *remoting.Command, 1), remoting.NewMux()
	mux.Handle(func(_ context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
		check := &remoting.Command{Body: bytes.Clone(req.Body)}
		for _, field := range []string{"tranStateTableOffset", "commitLogOffset", "msgId"} {
			check.Ext.Set(field, string(bytes.Clone([]byte(req.Ext.Value(field)))))
		}
		select {
		case checks <- check:
		default:
		}
		return nil, nil
	}, remoting.ReqCheckTransactionState)
	producer := &broker{addr: b.addr, client: remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Mux: mux}})}
	defer producer.client.Close()
	await(t, "a check", func() error {
		if len(checks) > 0 {
			return nil
		}
		_, err := producer.ask(remoting.ReqHeartBeat, []byte(`{"clientID":"producer","producerDataSet":[{"groupName":"pg"}],"consumerDataSet":[]}`))
		return errors.Join(errors.New("none has come"), err)
	})
	check := <-checks
	half := decode(t, check.Body)[0]
	if keyOf(half) != "txn-open" || half.Topic != "Orders" {
		t.Fatalf("the broker checks %+v", half)
	}
	end := b.offset(t, remoting.ReqGetMaxOffset, half.Topic, half.QueueID)
	_, err := producer.ask(remoting.ReqEndTransaction, nil, "topic", half.Topic, "producerGroup", "pg", "commitOrRollback", int(message.TxCommit), "fromTransactionCheck", true,
		"tranStateTableOffset", check.Ext.Value("tranStateTableOffset"), "commitLogOffset", check.Ext.Value("commitLogOffset"), "msgId", check.Ext.Value("msgId"))
	must(t, err)
	await(t, "the committed message", func() error {
		for ; end < b.offset(t, remoting.ReqGetMaxOffset, half.Topic, half.QueueID); end++ {
			if m := b.pull(t, half.Topic, half.QueueID, end)[0]; keyOf(m) == "txn-open" && bytes.Equal(m.Body, half.Body) {
				return nil
			}
		}
		return errors.New("it is not in its queue")
	})
}

// popRedelivered pops until n messages have been redelivered, and returns their sorted keys.
func popRedelivered(t *testing.T, b *broker, n int) (keys []string) {
	await(t, "redeliveries", func() error {
		resp, err := b.ask(remoting.ReqPopMessage, nil, "consumerGroup", "workers", "topic", "Orders", "queueId", -1, "maxMsgNums", 32,
			"invisibleTime", 3600_000, "pollTime", 0, "bornTime", time.Now().UnixMilli(), "initMode", 0, "expType", "TAG", "exp", "*")
		if err == nil {
			for _, m := range decode(t, resp.Body) {
				if m.ReconsumeTimes > 0 {
					keys = append(keys, keyOf(m))
				}
			}
		}
		if len(keys) < n {
			return errors.Join(fmt.Errorf("only %q", keys), err)
		}
		return nil
	})
	slices.Sort(keys)
	return keys
}
