//go:build interop && linux

package takeover

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/interop/artifacts"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// goldenSettings are those with which a golden store was written.
func goldenSettings(name string) []string {
	settings := []string{"mappedFileSizeCommitLog=16384", "mappedFileSizeConsumeQueue=2000"}
	if strings.HasSuffix(name, "-mixed") {
		settings = []string{"mappedFileSizeCommitLog=1048576", "mappedFileSizeConsumeQueue=20000"}
	}
	settings = append(settings, "maxHashSlotNum=500", "maxIndexNum=2000", "mappedFileSizeTimerLog=52000")
	if strings.HasSuffix(name, "-lmq") {
		settings = append(settings, "enableLmq=true", "enableMultiDispatch=true")
	}
	return settings
}

func TestGolden(t *testing.T) {
	dir, err := golden.Dir()
	must(t, err)
	lists, _ := filepath.Glob(filepath.Join(dir, "takeover", "*.ndjson"))
	if len(lists) == 0 {
		t.Fatal("no golden stores")
	}
	for _, list := range lists {
		name := strings.TrimSuffix(filepath.Base(list), ".ndjson")
		t.Run(name, func(t *testing.T) {
			settings := goldenSettings(name)
			source, out := golden.Unpack(t, "takeover/"+name), filepath.Join(t.TempDir(), "new")
			convert(t, source, "--out", out, "--config", newBroker(t, gantry, source, settings...).conf)
			must(t, artifacts.Run(t.Context(), "", "diff", "-r", source, golden.Unpack(t, "takeover/"+name)))
			version := java5
			if strings.HasPrefix(name, "4.") {
				version = java4
			}
			facts := golden.List(t, "takeover/"+name)
			for i, l := range facts {
				// With POP state in RocksDB the offset is where the last pop began. With checkpoints it is where it ended.
				if name == "5.5.1-rocksdb-engines" && l.Kind == "offset" && l.Group == "workers" {
					facts[i].Offset = 3
				}
			}
			serve(t, out, version, settings, func(t *testing.T, b *broker) { compareWithList(t, b, facts) })
		})
	}
}

func compareWithList(t *testing.T, b *broker, list []golden.Listed) {
	var tables struct {
		Topics map[string]golden.Listed `json:"topicConfigTable"`
		Groups map[string]golden.Listed `json:"subscriptionGroupTable"`
	}
	for _, code := range []int32{remoting.ReqGetAllTopicConfig, remoting.ReqGetAllSubscriptionGroupConfig} {
		resp, err := b.ask(code, nil)
		must(t, err)
		must(t, javajson.Unmarshal(resp.Body, &tables))
	}
	for _, want := range list {
		got := want
		switch want.Kind {
		case "topic":
			c := tables.Topics[want.Topic]
			got.ReadQueueNums, got.WriteQueueNums, got.Perm = c.ReadQueueNums, c.WriteQueueNums, c.Perm
		case "group":
			got.RetryMaxTimes = tables.Groups[want.Group].RetryMaxTimes
		case "offset":
			got.Offset = b.offset(t, remoting.ReqQueryConsumerOffset, want.Topic, want.Queue, "consumerGroup", want.Group)
		case "queue":
			got.Min, got.Max = b.offset(t, remoting.ReqGetMinOffset, want.Topic, want.Queue), b.offset(t, remoting.ReqGetMaxOffset, want.Topic, want.Queue)
			for got.Max > want.Max && fellDue(b.pull(t, want.Topic, want.Queue, got.Max-1)[0], list) {
				got.Max--
			}
		case "message":
			m := b.pull(t, want.Topic, want.Queue, want.Offset)[0]
			got.Key, _ = m.Properties.Get(message.PropKeys)
			got.BodySHA256 = fmt.Sprintf("%x", sha256.Sum256(m.Body))
		}
		if got != want {
			t.Errorf("got  %+v\nwant %+v", got, want)
		}
	}
}

// fellDue reports whether m has waited in the source, and is delivered or rolled because time has passed since.
func fellDue(m message.Ext, list []golden.Listed) bool {
	key, _ := m.Properties.Get(message.PropKeys)
	_, waited := m.Properties.Get(message.PropRealTopic)
	delivered := slices.ContainsFunc(list, func(l golden.Listed) bool { return l.Kind == "message" && l.Topic == m.Topic && l.Key == key })
	return m.Topic == message.TimerTopic || waited && !delivered
}
