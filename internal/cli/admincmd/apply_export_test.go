package admincmd

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/remoting"
)

// tables returns the topics, groups and consume modes of both brokers.
func (r *rig) tables() (all []any) {
	for _, addr := range []string{r.A.Addr(), r.B.Addr()} {
		topics, err := r.TopicConfigs(r.t.Context(), addr)
		r.Must(err)
		groups, err := r.GroupConfigs(r.t.Context(), addr)
		r.Must(err)
		modes, err := r.Call(r.t.Context(), addr, remoting.ReqGetAllMessageRequestMode, nil, nil)
		r.Must(err)
		all = append(all, topics.Topics, groups.Groups, string(modes.Body))
	}
	return all
}

// applyInput gives a manifest to the standard input of "gantry apply".
func (r *rig) applyInput(manifest, flags string) string {
	r.t.Helper()
	r.stdin = manifest
	out, err := r.runAtTop("apply -f - " + flags)
	r.Must(err)
	return out
}

func TestExportIsAppliedWithoutAChangeAndToAnEmptyCluster(t *testing.T) {
	const manifest = `
topics:
  - {name: Orders, type: fifo, queues: 16, retention: 2d, permission: read-only, send-rate: 20, send-bytes: 1MiB}
  - {name: "null", read-queues: 3, write-queues: 0, perm: 7, order: true, topicSysFlag: 1, attributes: {reserve.time: -1}}
  - {name: "007", type: lite, attributes: {lite.topic.expiration: 60}}
  - {name: Uneven, queues: 2, brokers: [broker-a]}
  - {name: Uneven, queues: 3, brokers: [broker-b]}
  - {name: OnlyB, type: unspecified, compaction: false, brokers: [broker-b]}
groups:
  - {name: billing, ordered: true, retries: 3, retry-delays: 5s x2 2h, keep-unread: true, rate: 0, subscription-conflict: wait, subscription-wait: 90s}
  - {name: "true", paused: true, broadcast: false, retry-delays: "1500ms,1d", attributes: {keep.unread: false, keep.unread.topics: "Orders:T"}}
  - {name: popping, consumeTimeoutMinute: 4, consumeModes: [{topic: Orders, mode: POP, popShareQueueNum: 2}]}
`
	var exported string
	var want []any
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.applyInput(manifest, "")
		r.Put(r.A, 0, "x")
		want = r.tables()
		var err error
		exported, err = r.runAtTop("apply --export")
		r.Must(err)
		for _, text := range []string{"  - name: Orders\n    type: fifo\n    queues: 16\n    retention: 2d\n", "name: OnlyB\n    brokers: [broker-b]\n", "retry-delays: 5s x2 2h"} {
			if !strings.Contains(exported, text) || strings.Contains(exported, "TBW102") || strings.Contains(exported, "TOOLS_CONSUMER") {
				t.Errorf("the export lacks %q, or has the brokers' own names:\n%s", text, exported)
			}
		}
		if out := r.applyInput(exported, ""); strings.Contains(out, "BEFORE") {
			t.Errorf("the same cluster: %s", out)
		}
		if d := cmp.Diff(want, r.tables()); d != "" {
			t.Errorf("the same cluster (-before +after)\n%s", d)
		}
		r.stdin = ""
		if _, err := r.runAtTop("apply -f -"); !strings.Contains(fmt.Sprint(err), "input is empty") {
			t.Errorf("no input: %v", err)
		}
		r.stdin = "topics:\n- {name: X, brokers: [broker-c]}"
		if _, err := r.runAtTop("apply -f -"); !strings.Contains(fmt.Sprint(err), `standard input: line 2: topic "X": brokers: broker broker-c has not registered`) {
			t.Errorf("an unknown broker: %v", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.applyInput(exported, "")
		if d := cmp.Diff(want, r.tables()); d != "" {
			t.Errorf("another cluster (-want +got)\n%s", d)
		}
	})
}

func TestExportNamesWhatItLeavesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.applyInput(`{topics: [{name: "%DLQ%G", retention: 30d}, {name: "%RETRY%G"}], groups: [{name: G}]}`, "")
		forbid := remoting.NewRequest(remoting.ReqUpdateAndGetGroupForbidden, nil)
		forbid.Ext = remoting.Fields{{Name: "group", Value: "G"}, {Name: "topic", Value: "T"}, {Name: "readable", Value: "false"}}
		_, err := r.Invoke(t.Context(), r.A.Addr(), forbid)
		r.Must(err)
		tools := remoting.NewGroupConfig("TOOLS_CONSUMER")
		tools.RetryMaxTimes = 3
		r.Must(r.UpdateGroup(t.Context(), r.A.Addr(), tools))
		r.notes.Reset()
		_, err = r.runAtTop("apply --export")
		r.Must(err)
		const want = "left out: that group G is forbidden to read topic T\n" +
			"left out: that the built-in group TOOLS_CONSUMER has retries=3\n" +
			"left out: the attributes of topic %DLQ%G, which a broker creates for its group\n"
		if got := r.notes.String(); got != want {
			t.Errorf("notes %q, want %q", got, want)
		}
	})
}
