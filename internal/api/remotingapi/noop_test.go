package remotingapi_test

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/remoting"
)

func TestInertRequestsAreChecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.OK(remoting.ReqUpdateColdDataConfig, nil, []byte("G=1\n"))
		for _, bad := range []string{"G=2\nH=much\n", "G=-1\n", "a/b=1\n"} {
			r.Refused(remoting.CodeInvalidParameter, remoting.ReqUpdateColdDataConfig, nil, []byte(bad))
		}
		if got := string(r.OK(remoting.ReqGetColdDataInfo, nil, nil).Body); !strings.Contains(got, `"configTable":{"G":1}`) {
			t.Errorf("after refused changes: %s", got)
		}
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqSetCommitLogReadMode, nil, nil)
		r.Refused(remoting.CodeInvalidParameter, remoting.ReqSwitchTimerEngine, nil, nil)
		r.Refused(remoting.CodeSystemError, remoting.ReqResetMasterFlushOffset, nil, nil)
	})
}
