package remotingapi_test

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/broker"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

func TestGroupForbidden(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *broker.Options) { o.FS = memfs.NewCrashable(1) })
		r.CreateTopic("T", 1)
		const request = remoting.ReqUpdateAndGetGroupForbidden
		for _, c := range []struct {
			set      string
			readable bool
		}{{"", true}, {"false", false}, {"", false}, {"true", true}} {
			resp := r.OK(request, &remoting.GroupForbiddenRequest{Group: "CG", Topic: "T", Readable: c.set}, nil)
			if got := Body(t, resp, new(remoting.GroupForbidden)); *got != (remoting.GroupForbidden{Group: "CG", Topic: "T", Readable: c.readable}) {
				t.Errorf("%+v: answer %+v", c, got)
			}
			r.crash(memfs.LoseUnsynced)
			if resp := r.Call(remoting.ReqPullMessage, PullHeader("T", 0, 0), nil); (resp.Code != remoting.CodeNoPermission) != c.readable {
				t.Errorf("%+v: pull after a crash: %v", c, resp)
			}
		}
		for _, h := range []remoting.GroupForbiddenRequest{
			{Group: "CG", Topic: "T", Readable: "yes"}, {Group: "a b", Topic: "T", Readable: "false"}, {Group: "CG", Topic: "../T", Readable: "false"},
		} {
			r.Refused(remoting.CodeInvalidParameter, request, &h, nil)
		}
	})
}

// TestGroupHasRetryPolicy: tools of 4.x create groups without one.
func TestGroupHasRetryPolicy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.OK(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"G"}`))
		got := Body(t, r.OK(remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: "G"}, nil), new(remoting.GroupConfig))
		if string(got.RetryPolicy) != `{"type":"CUSTOMIZED"}` {
			t.Errorf("groupRetryPolicy is %q", got.RetryPolicy)
		}
	})
}
