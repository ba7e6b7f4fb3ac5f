package handler

import (
	"cmp"
	"fmt"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// unsafeCauses has the codes with which a broker says that it has stored a message, but that a power
// loss or a failover may still lose it. Each has the cause for a response that names none.
var unsafeCauses = map[int32]string{
	remoting.CodeFlushDiskTimeout:  "the disk did not sync the message in time",
	remoting.CodeSlaveNotAvailable: "too few slaves are connected",
	remoting.CodeFlushSlaveTimeout: "the slaves did not acknowledge the message in time",
}

// IsClientsSend reports whether req is a send or a reply of an application or a tool. A proxy's is none.
func IsClientsSend(req *remoting.Command) bool {
	switch req.Code {
	case remoting.ReqSendMessage, remoting.ReqSendMessageV2, remoting.ReqSendBatchMessage, remoting.ReqSendReplyMessage, remoting.ReqSendReplyMessageV2:
		return req.Ext.Value(ownfield.Direct) != "true"
	}
	return false
}

// FailUnsafeSend changes the response to a client's send into SERVICE_NOT_AVAILABLE, if it says that the
// message is stored but not safe. Apache's clients return normally after the three codes for that, and
// most applications never read the status. After SERVICE_NOT_AVAILABLE they send again, and then fail.
//
// A proxy must get the original code, because it takes SERVICE_NOT_AVAILABLE for the loss of its master.
func FailUnsafeSend(resp *remoting.Command) {
	if resp.Code == remoting.CodeSuccess {
		return
	}
	if cause, isUnsafe := unsafeCauses[resp.Code]; isUnsafe {
		resp.Remark = fmt.Sprintf("%s: the message is stored but may be lost, so send it again: %s", remoting.ResponseName(resp.Code), cmp.Or(resp.Remark, cause))
		resp.Code = remoting.CodeServiceNotAvailable
	}
}
