package gateway

import (
	"fmt"
	"log/slog"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
)

// The receives that wait share a room, whose size follows the memory limit. A receive takes its place when it is
// parked for the first time, so one that finds messages needs none. A receive without a place is rejected, and its
// client finds the next messages when it asks again.
//
// A place is never taken back, so the last quarter of the room is kept for the first receive of each client. Of the
// rest, a client gets a further place only while it has less than is free. So one greedy client takes half of that,
// two take a third each, and any number of them leave room for a consumer with one receive.

// receiveCost is the memory of a parked receive with its call, in bytes.
const receiveCost = 4 << 10

var errNoRoomToWait = fmt.Errorf("%w: the server's memory limit has no room for more receives of this client", popwire.ErrTooManyWaiting)

// mayWaitLocked reports whether r has a place, or would get one.
func (ws *watches) mayWaitLocked(r *Receive) bool {
	if r.client.places == 0 {
		return ws.freeToWait > 0
	}
	return r.place > 0 || r.client.places < ws.freeToWait-ws.keptForFirst
}

// isKnownEmpty reports whether the broker has had no messages for the watch, and is going to tell of the next.
// A receive that may not wait then makes no pop. Thousands of those would hold up the pops of other clients.
func (w *watch) isKnownEmpty() bool { return w.state == asked && !w.isProbe && !w.owesPop }

// takePlaceLocked gives a place to a receive that is about to be parked, unless it has one.
func (ws *watches) takePlaceLocked(r *Receive) {
	if r.place > 0 {
		return
	}
	r.place = receiveCost
	for _, w := range r.watches {
		r.place += w.cost() / int64(w.users)
	}
	r.client.places += r.place
	ws.freeToWait -= r.place
}

// leavePlaceLocked gives back the place of a receive that has ended, if it has one.
func (ws *watches) leavePlaceLocked(r *Receive) {
	r.client.places -= r.place
	ws.freeToWait += r.place
	r.place = 0
}

// reject returns the error of a receive that has got no place. Push consumers hide that error, so the server logs it.
func (r *Receive) reject() error {
	gw := r.gateway
	gw.refusals.Note(gw.log, slog.LevelWarn, "waiting", "receives cannot wait for messages; run fewer at a time, or give the server more memory",
		"client", r.client.key.ID, "group", r.Group, "topic", r.Topic)
	return errNoRoomToWait
}
