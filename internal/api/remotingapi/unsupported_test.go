package remotingapi_test

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

func TestFieldsOfLiteTopicsAreRefused(t *testing.T) {
	r := startRig(t)
	for _, c := range []struct {
		code        int32
		name, value string
	}{
		{remoting.ReqPullMessage, "liteTopic", "a"},
		{remoting.ReqSearchOffsetByTimestamp, "liteTopic", "a"},
		{remoting.ReqAckMessage, "liteTopic", "a"},
		{remoting.ReqChangeMessageInvisibleTime, "liteTopic", "a"},
	} {
		if resp := r.Answered(remoting.CodeInvalidParameter, c.code, "", c.name, c.value); !strings.HasPrefix(resp.Remark, c.name) {
			t.Errorf("%s with %s: %v", remoting.RequestName(c.code), c.name, resp)
		}
	}
}
