package client

import (
	"fmt"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func TestAssign(t *testing.T) {
	route := remoting.TopicRouteData{QueueDatas: []remoting.QueueData{
		{BrokerName: "b", ReadQueueNums: 2, Perm: remoting.PermRead}, {BrokerName: "a", ReadQueueNums: 2, Perm: remoting.PermRead}, {BrokerName: "c", ReadQueueNums: 2},
	}}
	for _, tc := range []struct {
		mode, strategy, members string
		share                   int
		want                    string
	}{
		{"PULL", "AVG", "z y", 0, "b0b1"},
		{"PULL", "AVG_BY_CIRCLE", "z y", 0, "a1b1"},
		{"PULL", "AVG", "y", 0, ""},
		{"PULL", "OTHER", "z", 0, "keep"},
		{"POP", "AVG", "", 0, "keep"},
		{"POP", "AVG", "x y z", -1, "a-1b-1"},
		{"POP", "AVG", "x y z", 2, "a-1b-1"},
		{"POP", "AVG", "w x y z", 1, "b1a0"},
		{"POP", "AVG", "v w x y z", 1, "a0"},
	} {
		req := &remoting.QueryAssignment{ClientID: "z", StrategyName: tc.strategy, MessageModel: remoting.Clustering}
		queues, ok := Assign(req, tc.mode, tc.share, route, strings.Fields(tc.members))
		got := map[bool]string{false: "keep"}[ok]
		for _, q := range queues {
			got += fmt.Sprint(q.BrokerName, q.QueueID)
		}
		if got != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
