package admincmd

import (
	"strings"
	"testing"
	"testing/synctest"
)

func TestTopicVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Put(r.B, 1, "x")
		r.SetOffset("G", r.B, 1, 0)
		r.both("topicList", "\nT\n", `{"topic":"T"}`)
		r.both("topicList -c", "DefaultCluster T G ", `"group":"G","topic":"T"`)
		r.both("topicRoute -t T", "\t\t\t\t0:\"$A\"", `"0":"$B"`)
		r.both("topicRoute -t T -l", "Total: 2 4 4", `"readQueueNums":2`)
		r.both("topicStatus -t T", `broker-b 1 0 1 \d{4}-`, `"queueId":1,"minOffset":0,"maxOffset":1`)
		r.both("topicClusterList -t T", "^DefaultCluster\n$", "DefaultCluster")
		r.both("allocateMQ -t T -i x,y,z", `"z":\[{"brokerName":"broker-b","queueId":1,"topic":"T"}\]`, "result")
		r.Cut(r.A.Addr())
		if out := r.refuses("topicStatus -t T", "cut off"); !strings.Contains(out, "broker-b") {
			t.Errorf("the broker that answers is missing:\n%s", out)
		}
	})
}
