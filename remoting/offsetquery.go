package remoting

import (
	"log/slog"
	"time"
)

// A consumer asks for its group's offset when it takes a queue. If the group has none, the consumer asks for
// the end of the queue, and begins there. Some clients draw that conclusion from a query that has failed,
// and so skip all that their group has not read:
//
//   - Java before 5.0 does so after any rejection, but asks again after a timeout. So a rejection that
//     may pass is withheld from it, and from the clients that are not known to do better.
//   - C++, and Go up to 2.1.0, do so after a timeout too. They ask again only if their next request also
//     fails. So the server does not tell them where to begin for a while.

// startRejectionTime covers the 5 s for which a client waits for its offset, and a new connection.
const startRejectionTime = 10 * time.Second

// takesRejectionForNoOffset reports whether req is an offset query that must not get a passing rejection.
func takesRejectionForNoOffset(req *Command) bool {
	isJava5 := req.Language == LanguageJava && req.Version >= Version5_0_0
	return req.Code == ReqQueryConsumerOffset && req.Language != LanguageGo && !isJava5
}

// takesTimeoutForNoOffset reports whether the sender of req may be the C++ client, or Go's up to 2.1.0.
// Later releases of the Go client have the same version.
func takesTimeoutForNoOffset(req *Command) bool {
	return req.Language == LanguageCPP || (req.Language == LanguageGo && req.Version < Version4_9_4)
}

// isPassingRejection reports whether the same offset query may well succeed a moment later.
func isPassingRejection(req, resp *Command) bool {
	switch resp.Code {
	case CodeSystemBusy, CodeServiceNotAvailable, CodeGoAway, CodeNotLeaderForQueue:
		return true
	case CodeSystemError:
		return resp.fault == nil && DecodeHeader(req.Ext, new(QueryOffsetRequest)) == nil
	}
	return false
}

// screenOffsetResponse returns the response that the sender of an offset query may get, or nil. A relay
// or a slave gets every response, and decides for its own client.
func (c *Conn) screenOffsetResponse(req, resp *Command) *Command {
	if c.Forwarded() || c.relayed.Load() || !isPassingRejection(req, resp) {
		return resp
	}
	if takesTimeoutForNoOffset(req) {
		c.ep.rejectsStartsUntil.Store(int64(c.ep.now() + startRejectionTime))
	}
	if !takesRejectionForNoOffset(req) {
		return resp
	}
	group := req.Ext.Value("consumerGroup")
	c.ep.refusals.offsetQueries.Note(c.ep.log, slog.LevelWarn, group, "an offset query is rejected; its consumer gets no response, so that it asks again",
		"group", group, "remote", c.RemoteAddr(), "code", ResponseName(resp.Code), "err", resp.Remark)
	return nil
}

// mayFollowFailedQuery reports whether req may ask where to begin only because an offset query has failed. Such a
// request names no group, and the C++ client sends it on a new connection, so all such clients are treated alike.
func (c *Conn) mayFollowFailedQuery(req *Command) bool {
	asksForStart := req.Code == ReqGetMaxOffset || req.Code == ReqSearchOffsetByTimestamp
	return asksForStart && takesTimeoutForNoOffset(req) && int64(c.ep.now()) < c.ep.rejectsStartsUntil.Load()
}
