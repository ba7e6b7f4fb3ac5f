package broker

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

func TestGroupForbidden(t *testing.T) {
	r := startRig(t, func(o *Options) { o.FS = memfs.NewCrashable(1) })
	r.createTopic("T", 1)
	const request = remoting.ReqUpdateAndGetGroupForbidden
	for _, c := range []struct {
		set      string
		readable bool
	}{{"", true}, {"false", false}, {"", false}, {"true", true}} {
		resp := r.ok(request, &remoting.GroupForbiddenRequest{Group: "CG", Topic: "T", Readable: c.set}, nil)
		if got := body(t, resp, new(remoting.GroupForbidden)); *got != (remoting.GroupForbidden{Group: "CG", Topic: "T", Readable: c.readable}) {
			t.Errorf("%+v: answer %+v", c, got)
		}
		r.crash(memfs.LoseUnsynced)
		if resp := r.call(remoting.ReqPullMessage, pullHeader("T", 0, 0), nil); (resp.Code != remoting.CodeNoPermission) != c.readable {
			t.Errorf("%+v: pull after a crash: %v", c, resp)
		}
	}
	for _, h := range []remoting.GroupForbiddenRequest{
		{Group: "CG", Topic: "T", Readable: "yes"}, {Group: "a b", Topic: "T", Readable: "false"}, {Group: "CG", Topic: "../T", Readable: "false"},
	} {
		r.refused(remoting.CodeInvalidParameter, request, &h, nil)
	}
}

// TestGroupHasRetryPolicy: tools of 4.x create groups without one.
func TestGroupHasRetryPolicy(t *testing.T) {
	r := startRig(t)
	r.ok(remoting.ReqUpdateAndCreateSubscriptionGroup, nil, []byte(`{"groupName":"G"}`))
	got := body(t, r.ok(remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: "G"}, nil), new(remoting.GroupConfig))
	if string(got.RetryPolicy) != `{"type":"CUSTOMIZED"}` {
		t.Errorf("groupRetryPolicy is %q", got.RetryPolicy)
	}
}
