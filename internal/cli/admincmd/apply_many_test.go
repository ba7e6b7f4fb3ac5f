package admincmd

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

// manyEntries returns a manifest of 50 topics and 50 groups with these fields.
func manyEntries(topic, group string) string {
	var topics, groups strings.Builder
	for i := range 50 {
		fmt.Fprintf(&topics, "  - {name: T%d, %s}\n", i, topic)
		fmt.Fprintf(&groups, "  - {name: G%d, %s}\n", i, group)
	}
	return "topics:\n" + topics.String() + "groups:\n" + groups.String()
}

func TestApplyWritesListsAndOnlyWhatDiffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		var writes atomic.Int32
		r.connect = func() (*client.Client, error) {
			return r.Watched(func(req *remoting.Command) error {
				switch req.Code {
				case remoting.ReqUpdateAndCreateTopic, remoting.ReqUpdateAndCreateTopicList, remoting.ReqUpdateAndCreateSubscriptionGroup,
					remoting.ReqUpdateSubscriptionGroupList, remoting.ReqSetMessageRequestMode, remoting.ReqPutKVConfig:
					writes.Add(1)
				}
				return nil
			}).Client(), nil
		}
		const ordered, popped = "order: true, queues: 4, retention: 2h", "retries: 5, consumeModes: [{topic: T0, mode: POP}]"
		for _, c := range []struct {
			topic, group string
			want         int32 // for two brokers; -1: any number
		}{
			{"queues: 2, type: fifo", "retries: 3, retry-delays: [1s, 2s]", 4},
			{"queues: 2, type: fifo", "retries: 3, retry-delays: [1s, 2s]", 0},
			{"queues: 4, retention: 2h", "retries: 3", 2},
			{ordered, popped, -1},
			{ordered, popped, 0},
		} {
			writes.Store(0)
			r.write("m.yaml", manyEntries(c.topic, c.group))
			r.prints("apply -c DefaultCluster -f m.yaml", "50 topics, 50 groups")
			if got := writes.Load(); got != c.want && c.want >= 0 {
				t.Errorf("%+v: %d writes", c, got)
			}
		}
	})
}

func TestApplyReadsWholeTablesAFewTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("m.yaml", manyEntries("queues: 2", "retries: 3"))
		r.prints("apply -c DefaultCluster -f m.yaml", "50 topics, 50 groups")
		for i := range 50 {
			r.prints(fmt.Sprintf("resetOffsetByTime -g G%d -t T%[1]d -s now", i), "")
		}
		if groups, err := r.GroupsAt(t.Context(), r.B.Addr(), "T49"); len(groups) != 1 {
			t.Fatalf("the readers of a topic are %v: %v", groups, err)
		}
		var reads atomic.Int32
		r.connect = func() (*client.Client, error) {
			return r.Watched(func(req *remoting.Command) error {
				switch req.Code {
				case remoting.ReqGetAllTopicConfig, remoting.ReqGetAllSubscriptionGroupConfig, remoting.ReqGetBrokerConfig, remoting.ReqGetBrokerRuntimeInfo:
					reads.Add(1)
				}
				return nil
			}).Client(), nil
		}
		r.write("m.yaml", manyEntries("queues: 4, retention: 2h", "retries: 5"))
		r.prints("apply -c DefaultCluster -f m.yaml", "50 topics, 50 groups")
		if n := reads.Load(); n >= 50 {
			t.Errorf("%d reads of a whole table for 50 topics", n)
		}
	})
}

func TestApplyWritesWhatAListHasLeftOut(t *testing.T) {
	for name, response := range map[string]error{
		"a broker without lists":  remoting.Errorf(remoting.CodeRequestCodeNotSupported, "not supported"),
		"a list that is not read": remoting.Errorf(remoting.CodeSuccess, ""),
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			r.AsJava(r.B).Before(func(req *remoting.Command) error {
				if req.Code == remoting.ReqUpdateAndCreateTopicList || req.Code == remoting.ReqUpdateSubscriptionGroupList {
					return response
				}
				return nil
			})
			r.write("m.yaml", manyEntries("queues: 3", "retries: 3"))
			r.prints("apply -c DefaultCluster -f m.yaml", "applied to $B")
			topic, _, _ := r.TopicConfigAt(t.Context(), r.B.Addr(), "T49")
			group, _, _ := r.GroupConfigAt(t.Context(), r.B.Addr(), "G49")
			if topic.ReadQueueNums != 3 || group.RetryMaxTimes != 3 {
				t.Errorf("%s has %+v and %+v", name, topic, group)
			}
		})
	}
}

func TestApplyNamesTheEntryThatStopsAList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("m.yaml", "topics: [{name: A, attributes: {queue.type: BatchCQ}}, {name: SCHEDULE_TOPIC_XXXX, perm: 4}, {name: C}]")
		r.refuses("apply -c DefaultCluster -f m.yaml", "topic SCHEDULE_TOPIC_XXXX: ")
		r.prints("topicList", "C\n")
	})
}
