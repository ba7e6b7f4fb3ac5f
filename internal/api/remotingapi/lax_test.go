package remotingapi_test

import (
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestRequestsWithFewFieldsHaveTheirEffect(t *testing.T) {
	for name, typ := range map[string]remoting.HeaderType{"JSON": remoting.HeaderJSON, "binary": remoting.HeaderBinary} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t)
				ask := func(want, code int32, body string, fields ...string) *remoting.Command {
					t.Helper()
					req := remoting.NewRequest(code, nil)
					req.Header, req.Body = typ, []byte(body)
					for i := 0; i < len(fields); i += 2 {
						req.Ext.Set(fields[i], fields[i+1])
					}
					resp := must(r.Invoke(t.Context(), req))
					if resp.Code != want {
						t.Fatalf("%s %q: %v, want code %d", remoting.RequestName(code), fields, resp, want)
					}
					return resp
				}
				ask(0, remoting.ReqUpdateAndCreateTopic, "", "topic", "T", "readQueueNums", "1", "writeQueueNums", "1", "perm", "6", "topicFilterType", "SINGLE_TAG")
				ask(0, remoting.ReqSendMessageV2, "m", "a", "", "b", "T", "e", "0", "f", "0", "g", "1", "h", "0", "l", "null")
				ask(0, remoting.ReqSendMessageV2, "", "b", "T", "e", "0", "f", "0", "g", "1", "h", "0")
				ask(remoting.CodeTopicNotExist, remoting.ReqSendMessageV2, "m", "b", "New", "e", "0", "f", "0", "g", "1", "h", "0")
				r.wantVisible("T", "m", "")

				ask(0, remoting.ReqHeartBeat, `{"clientID":"c","producerDataSet":[{"groupName":""}],"consumerDataSet":[{"groupName":"G","subscriptionDataSet":[{"topic":"T"}]}]}`)
				r.Commit("G", "T", 0, 1)
				pull := []string{"consumerGroup", "G", "topic", "T", "queueId", "0", "queueOffset", "0", "maxMsgNums", "32", "sysFlag"}
				if got := Records(t, ask(0, remoting.ReqPullMessage, "", append(pull, "0")...).Body); len(got) != 2 {
					t.Errorf("pulled %d messages, want 2", len(got))
				}
				ask(remoting.CodeSystemError, remoting.ReqPullMessage, "", append(pull, "1")...)
				if offset, err := r.Offset("G", "T", 0); offset != 1 {
					t.Errorf("after a commit without an offset: %d, %v", offset, err)
				}

				ask(0, remoting.ReqUnregisterClient, "") // NewLife puts the fields into the body
				r.newPeer("other").Answered(0, remoting.ReqUnregisterClient, "", "consumerGroup", "G")
				if ids, err := r.Members("G"); len(ids) != 1 {
					t.Errorf("members %q, %v", ids, err)
				}
				ask(0, remoting.ReqUnregisterClient, "", "consumerGroup", "G")
				if ids, _ := r.Members("G"); len(ids) != 0 {
					t.Errorf("%q is still a member", ids)
				}

				popped := r.Answered(0, remoting.ReqPopMessage, "", "consumerGroup", "P", "topic", "T", "maxMsgNums", "32", "invisibleTime", "10000")
				if got := Records(t, popped.Body); len(got) != 2 {
					t.Errorf("popped %d messages, want 2", len(got))
				}
			})
		})
	}
}

// The store rejects a nil body, so each part that copies a message has to keep an empty one.
func TestEmptyBodyIsCopiedLikeAnyOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		r.OK(remoting.ReqConsumerSendMsgBack, SendBack(t, r.Send("T", 0, "").MsgID, "CG"), nil)
		r.Pop(PopHeader("T", 1))
		r.Send("T", 0, "", message.PropDelay, "1")
		r.Send("T", 0, "", message.PropTimerDelaySec, "1")
		r.CommitTx(r.Begin("T", ""))
		time.Sleep(15 * time.Second)
		r.wantVisible("T", "", "", "", "")
		r.wantVisible("%RETRY%CG", "")
		if got := r.PopAll("T"); len(got) != 4 {
			t.Errorf("popped %d messages, want three new ones and one again", len(got))
		}
	})
}
