package remoting

import (
	"log/slog"
	"strings"
)

// Some clients take any response to CONSUMER_SEND_MSG_BACK for success. They then commit past the
// message, so after a rejection its retry is lost. When the request times out, they keep the message
// and handle it again. So a rejection is withheld from them.
//
// Closing the connection would end in the same timeout, since these clients do not fail their
// waiting requests at a close. It would also stall their pulls and take them out of their groups.
// The Go client up to 2.1.0 commits past the message even after the timeout, and has it only in its
// memory. It would drop the message with its queue.

// ignoresSendBackCode reports whether the sender of req may be rocketmq-client-go up to 2.1.2 or
// NewLife's client. Later commits of the Go client have the same version; after the timeout they
// send a copy of their own, as they would after the rejection.
func ignoresSendBackCode(req *Command) bool {
	return req.Language == LanguageGo && req.Version < Version4_9_4 || req.Language == LanguageDotNet
}

// lacksMessage reports whether a rejection says that the position has no message. RocketMQ has no
// code for that, and Java's brokers have the same remarks.
func lacksMessage(resp *Command) bool {
	return resp.Code == CodeSystemError &&
		(strings.HasPrefix(resp.Remark, "look message by offset failed") || strings.HasPrefix(resp.Remark, "can not find message by the offset"))
}

// withholds reports whether the peer must not get resp. It does get the rejection of a message that is
// gone, which would hold up its queue for ever, and of a header that cannot be read. Any other rejection
// may pass, also one that is marked as malformed: a relay needs no broker's name once a second broker
// has left. A relay or a slave gets every response, and decides for its own client.
func (c *Conn) withholds(req, resp *Command) bool {
	return req.Code == ReqConsumerSendMsgBack && resp != nil && resp.Code != CodeSuccess && ignoresSendBackCode(req) &&
		!lacksMessage(resp) && !c.Forwarded() && !c.relayed.Load() && DecodeHeader(req.Ext, new(SendBackRequest)) == nil
}

// noteWithheld logs a rejection of which the client sees only a timeout.
func (c *Conn) noteWithheld(req, resp *Command) {
	group := req.Ext.Value("group")
	c.ep.refusals.sendBacks.Note(c.ep.log, slog.LevelWarn, group, "a retry is rejected; its consumer gets no response, so that it keeps the message",
		"group", group, "remote", c.RemoteAddr(), "code", ResponseName(resp.Code), "err", resp.Remark)
}
