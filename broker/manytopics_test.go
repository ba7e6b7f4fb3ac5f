package broker

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"testing/synctest"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// TestManyTopics: more topics than fit into a frame are registered, and listed
// in pages on request.
func TestManyTopics(t *testing.T) {
	tier.Slow(t, "registers 50 000 topics")
	synctest.Test(t, func(t *testing.T) {
		const count = 50_000
		long := strings.Repeat("x", 100)
		var file strings.Builder
		file.WriteString(`{"dataVersion":{"counter":1,"stateVersion":0,"timestamp":1700000000000},"topicConfigTable":{`)
		for i := range count {
			if i > 0 {
				file.WriteByte(',')
			}
			name := fmt.Sprintf("%s-%06d", long, i)
			fmt.Fprintf(&file, `%q:{"attributes":{},"order":false,"perm":6,"readQueueNums":4,"topicFilterType":"SINGLE_TAG","topicName":%q,"topicSysFlag":0,"writeQueueNums":4}`, name, name)
		}
		file.WriteString("}}")
		mem := memfs.New()
		if err := mem.MkdirAll("/store/config"); err != nil {
			t.Fatal(err)
		}
		if err := vfs.WriteFileAtomic(mem, "/store/config/topics.json", []byte(file.String())); err != nil {
			t.Fatal(err)
		}
		host := memnet.New().Host()
		names := servertest.NameServer(t, host, "127.0.0.1:0").Addr().String()
		r := startRegistered(t, withNames(host, names), func(o *Options) { o.FS = mem })
		client := newClient(t, host)
		last := fmt.Sprintf("%s-%06d", long, count-1)
		if got := route(t, client, names, last); got == nil || got.QueueDatas[0].ReadQueueNums != 4 || got.QueueDatas[0].Perm != 6 {
			t.Errorf("route of the last topic: %+v", got)
		}
		if got := route(t, client, names, metadata.TemplateTopic); got == nil || got.QueueDatas[0].Perm != 7 {
			t.Errorf("route of the template: %+v", got)
		}

		// As the Java client does, its end one short included.
		all := make(map[string]remoting.TopicConfig)
		h := remoting.AllTopicConfigRequest{MaxTopicNum: 20_000}
		for {
			resp := r.OK(remoting.ReqGetAllTopicConfig, &h, nil)
			table := Body(t, resp, new(remoting.TopicConfigTable))
			maps.Copy(all, table.Topics)
			h.TopicSeq += int32(len(table.Topics))
			h.DataVersion = string(remoting.EncodeBody(&table.DataVersion))
			to := Decode(t, resp, new(remoting.AllTopicConfigResponse))
			if len(table.Topics) == 0 || h.TopicSeq >= to.TotalTopicNum-1 {
				break
			}
		}
		if len(all) != r.b.topics.Len() || len(all) < count {
			t.Errorf("%d topics in pages, there are %d", len(all), r.b.topics.Len())
		}
	})
}
