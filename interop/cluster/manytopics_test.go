//go:build interop

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// TestManyTopics: our broker registers more topics than fit into a frame with name
// servers of all kinds.
func TestManyTopics(t *testing.T) {
	skipIfShort(t)
	k := ours(t)
	if k != gantry {
		t.Skip("genuine brokers cannot by default")
	}
	t.Parallel()
	addrs := startAllNamesrvs(t)
	dir := filepath.Join(t.TempDir(), "store")
	b := newBroker(t, k, brokerConfig{namesrv: addrs, dir: dir})
	const count = 100_000
	writeTopics(t, dir, count)
	b.start(t)
	for _, addr := range addrs {
		for _, topic := range []string{"Topic-0", fmt.Sprint("Topic-", count-1), "TBW102"} {
			if names, err := routed(t, addr, topic); err != nil || !slices.Contains(names, b.brokerName) {
				t.Errorf("%s: %s is at %v, %v", addr, topic, names, err)
			}
		}
	}
}

// TestTopicAddedToMany: name servers of all kinds learn of topics that are added to a
// large table, and a genuine broker finds them in the directory of our killed one.
func TestTopicAddedToMany(t *testing.T) {
	skipIfShort(t)
	if ours(t) != gantry {
		t.Skip("genuine brokers replace the file")
	}
	t.Parallel()
	addrs := startAllNamesrvs(t)
	dir := filepath.Join(t.TempDir(), "store")
	b := newBroker(t, gantry, brokerConfig{namesrv: addrs, dir: dir, set: map[string]string{"flushConsumerOffsetInterval": "3600000"}})
	writeTopics(t, dir, 300)
	b.start(t)
	for _, topic := range []string{"First", "InPlace"} {
		must(t, b.broker, remoting.ReqUpdateAndCreateTopic, &remoting.CreateTopicRequest{
			Topic: topic, DefaultTopic: "TBW102", ReadQueueNums: 4, WriteQueueNums: 4, Perm: 6, TopicFilterType: remoting.FilterTypeSingle,
		}, nil)
	}
	for _, addr := range addrs {
		await(t, 20*time.Second, "the route at "+addr, func() (bool, error) {
			names, err := routed(t, addr, "InPlace")
			return slices.Contains(names, b.brokerName), err
		})
	}
	b.kill(t)
	b = newBroker(t, java540, brokerConfig{namesrv: addrs[len(addrs)-1:], dir: dir})
	b.start(t)
	if all := must(t, b.broker, remoting.ReqGetAllTopicConfig, nil, nil); !strings.Contains(string(all.Body), `"InPlace"`) {
		t.Error("the genuine broker lacks the topic")
	}
}

func startAllNamesrvs(t *testing.T) []string {
	var addrs []string
	for _, kind := range append(slices.Clone(javaKinds), gantry) {
		ns := newNamesrv(t, kind)
		ns.start(t)
		addrs = append(addrs, ns.namesrvs...)
	}
	return addrs
}

// writeTopics writes a topics.json of count topics into the store in dir.
func writeTopics(t *testing.T, dir string, count int) {
	var file strings.Builder
	file.WriteString(`{"dataVersion":{"counter":1,"stateVersion":0,"timestamp":1700000000000},"topicConfigTable":{`)
	for i := range count {
		if i > 0 {
			file.WriteByte(',')
		}
		fmt.Fprintf(&file, `"Topic-%d":{"attributes":{},"order":false,"perm":6,"readQueueNums":4,"topicFilterType":"SINGLE_TAG","topicName":"Topic-%d","topicSysFlag":0,"writeQueueNums":4}`, i, i)
	}
	file.WriteString("}}")
	config := filepath.Join(dir, "config")
	if err := os.MkdirAll(config, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(config, "topics.json"), []byte(file.String()), 0o644); err != nil {
		t.Fatal(err)
	}
}
