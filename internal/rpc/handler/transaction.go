package handler

import (
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// UniqKeyOf returns the id of the message that a producer means, or "" if the request does not tell.
//
// After a failover or a power loss, another half message may have the position and the offset that a
// producer was told, and would get its outcome. Apache's clients send the message's own id in both
// fields. Its broker reads neither, so whatever other clients put there has to pass.
func UniqKeyOf(req *remoting.EndTransactionRequest) string {
	if _, at, err := message.ParseOffsetID(req.MsgID); req.MsgID != req.TransactionID || err == nil && int64(at) == req.CommitLogOffset {
		return ""
	}
	return req.MsgID
}
