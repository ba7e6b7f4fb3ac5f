package admincmd

import (
	"os"
	"testing"
	"testing/synctest"
)

func TestUpdateTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.both("updateTopic -c DefaultCluster -t N -r 3 -w 3 -o true -a +message.type=FIFO", "$A success.\n.*$B success", `"readQueueNums":3`)
		r.prints("updateTopic -b $A -t N -r 5 -w 5 -o true", `orderConf=\[broker-a:5\]`)
		r.both("updateOrderConf -t N -m get", "broker-a:5;broker-b:3", "broker-a:5;broker-b:3")
		r.both("updateTopicPerm -c DefaultCluster -t N -p 4", "from 6 to 4 in $B", `"previousPerm":4`)
		table, err := r.TopicConfigs(t.Context(), r.B.Addr())
		if n := table.Topics["N"]; err != nil || n.Perm != 4 || n.ReadQueueNums != 3 || !n.Order || n.Attributes["message.type"] != "FIFO" {
			t.Errorf("after changing the permission: %+v, %v", n, err)
		}
		r.prints("deleteTopic -c DefaultCluster -t N", "from NameServer success")
		r.refuses("deleteTopic -c DefaultCluster -t N", "does not exist")
		r.prints("updateTopic -b $B -t N", "success")
		r.prints("deleteTopic -c DefaultCluster -t N --json", `"topic":"N"`)
		r.refuses("updateTopicPerm -c DefaultCluster -t N -p 6", "does not exist")
	})
}

func TestUpdateTopicList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Must(os.WriteFile("bad.json", []byte(`[{"topicName":"N"},{"topicName":"M","perm":"all"}]`), 0o600))
		r.refuses("updateTopicList -b $A -f bad.json", "bad.json: element 2")
		r.refuses("topicRoute -t N", "does not exist")
		r.Must(os.WriteFile("good.json", []byte("\ufeff[{\"topicName\":\"N\",\"readQueueNums\":3}] \r\n"), 0o600))
		r.both("updateTopicList -b $A -f good.json", "$A success", "$A")
		r.prints("topicRoute -t N -l", "Total: 1 3 16")
	})
}
