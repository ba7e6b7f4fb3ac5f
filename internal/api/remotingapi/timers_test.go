package remotingapi_test

import (
	"strings"
	"testing"
	"testing/synctest"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/remoting"
)

// TestRecall: the handle in the response to a send, and the responses to 370.
func TestRecall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		handle := r.Send("T", 0, "m", "TIMER_DELAY_SEC", "60", "UNIQ_KEY", "K").RecallHandle
		recall := func(want int32, topic, handle string) *remoting.Command {
			t.Helper()
			return r.Answered(want, remoting.ReqRecallMessage, "", "topic", topic, "recallHandle", handle)
		}
		if resp := recall(remoting.CodeIllegalOperation, "T", "nonsense"); !strings.Contains(resp.Remark, "handle is invalid") {
			t.Errorf("remark %q", resp.Remark)
		}
		recall(remoting.CodeTopicNotExist, "Missing", handle)
		if id := recall(remoting.CodeSuccess, "T", handle).Ext.Value("msgId"); id != "K" {
			t.Errorf("recalled %q, want K", id)
		}
		r.configure(map[string]string{"timerWheelEnable": "false", "recallMessageEnable": "false"})
		r.Refused(remoting.CodeSystemError, remoting.ReqSendMessageV2, SendHeader("T", 0, "TIMER_DELAY_SEC", "1"), []byte("m"))
		recall(remoting.CodeNoPermission, "T", handle)
	})
}
