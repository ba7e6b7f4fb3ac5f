package remoting

import (
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// A request that crosses the close of its connection may wait for its time-out at a Java client:
// 30 s for a pull, and for a send the whole time in which it could try another broker. Pulls do
// cross it, because a held pull that Shutdown has answered is repeated at once.
//
// A client before 5.1.3 ends its waiting requests only after an error, so Shutdown resets its
// connection. A later one ends them at any close, unless another of its threads has noticed the
// close first. So its connection stays open until the repeated pull has been rejected.

const (
	// noticesCloseVersion is 5.1.3.
	noticesCloseVersion = 439
	// closeDelay lets repeated pulls come, and the last responses arrive before a reset discards them.
	closeDelay = 100 * time.Millisecond
)

// notePeer learns from a request what the peer can decode, and how its connection has to be closed.
func (c *Conn) notePeer(req *Command) {
	if old := req.isFromOldPeer(); old != c.oldPeer.Load() {
		c.oldPeer.Store(old)
	}
	if req.Language != LanguageJava {
		return
	}
	if req.Version < noticesCloseVersion && !c.needsReset.Load() {
		c.needsReset.Store(true)
	}
	if (req.Code == ReqPullMessage || req.Code == ReqLitePullMessage || req.Code == ReqPopMessage) && !c.repeatsPulls.Load() {
		c.repeatsPulls.Store(true)
	}
}

// prepareClose waits as long as the peer needs, and reports whether the close that follows will be a reset.
func (c *Conn) prepareClose() (reset bool) {
	socket, ok := c.raw.(interface{ SetLinger(seconds int) error })
	reset = ok && c.needsReset.Load()
	if (reset || c.repeatsPulls.Load()) && !base.Sleep(c.ctx, closeDelay) {
		return false
	}
	return reset && socket.SetLinger(0) == nil
}
