package remotingapi

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// TestPutCodes: each rejection of the store has its code, RocketMQ's words and the cause.
func TestPutCodes(t *testing.T) {
	for _, c := range []struct {
		err    error
		code   int32
		remark string
	}{
		{store.ErrClosed, remoting.CodeServiceNotAvailable, "service not available now"},
		{store.ErrReadOnly, remoting.CodeServiceNotAvailable, "service not available now"},
		{store.ErrMessageIllegal, remoting.CodeMessageIllegal, "the message is illegal"},
		{store.ErrPropertiesSizeExceeded, remoting.CodeMessageIllegal, "32k"},
		{store.ErrBusy, remoting.CodeSystemBusy, "[PC_SYNCHRONIZED]"},
		{store.ErrDiskFull, remoting.CodeSystemError, "create mapped file failed"},
		{errors.New("other"), remoting.CodeSystemError, "UNKNOWN_ERROR"},
	} {
		resp := errorResponse(&ops.Error{Kind: ops.NotStored(store.PutStatusOf(c.err)), Text: "the cause"})
		if resp.Code != c.code || !strings.Contains(resp.Remark, c.remark) || !strings.HasSuffix(resp.Remark, ": the cause") {
			t.Errorf("%+v: answer %v", c, resp)
		}
	}
	for s := store.PutOK + 1; s <= store.UnknownError; s++ {
		if s != store.FlushDiskTimeout && errorResponse(ops.NotStored(s)).Remark == s.String() {
			t.Errorf("no row for %v", s)
		}
	}
}

func TestNoErrorCodeIsShadowed(t *testing.T) {
	for i, row := range errorCodes {
		for _, earlier := range errorCodes[:i] {
			if errors.Is(row.err, earlier.err) {
				t.Errorf("%q is answered by the row of %q", row.err, earlier.err)
			}
		}
	}
}

// Clients compare the remark, so it must not follow the text of the error.
func TestRemarkOfAStaleHandle(t *testing.T) {
	resp := errorResponse(fmt.Errorf("ack: %w", popwire.ErrStaleHandle))
	if resp.Code != remoting.CodeSuccess || resp.Remark != remark.StaleHandle {
		t.Errorf("got %v, want SUCCESS with %q", resp, remark.StaleHandle)
	}
}
