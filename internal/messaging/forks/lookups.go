package forks

import (
	"net/netip"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

// A lookup says that a client knows an offset of a queue in the present history.
type lookup struct {
	client netip.AddrPort
	base.Queue
	offset message.QueueOffset
}

// anyOffset stands in a lookup for the offsets that a pull consumer chooses after it has met the
// present history.
const anyOffset message.QueueOffset = -1

// someOffset stands in a lookup for whatever the client has asked for. Unlike anyOffset, no pull adds it.
const someOffset message.QueueOffset = -2

// hostOf stands in a lookup for all connections from the client's host.
func hostOf(client netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(client.Addr(), 0) }

func (r Request) lookup(offset message.QueueOffset) lookup {
	return lookup{r.Client, r.Queue, offset}
}

// maxLookups is how many of the latest lookups are kept at least. A client uses one within moments.
// If it is forgotten all the same, the group repeats messages.
const maxLookups = 16 << 10

// lookups is a set that forgets its older half when it is full.
type lookups struct{ newer, older map[lookup]bool }

func (l *lookups) has(key lookup) bool { return l.newer[key] || l.older[key] }

// showSeek reports whether a pull consumer seems to have chosen its offset, which is enough after a restart.
// Java's seek asks for the end of the queue, and the program may commit before it pulls. Apache's proxy
// spreads one client's requests over several connections.
func (l *lookups) showSeek(r Request) bool {
	return l.has(r.lookup(someOffset)) || l.has(lookup{hostOf(r.Client), r.Queue, r.Offset})
}

func (l *lookups) add(key lookup) {
	if l.newer[key] {
		return
	}
	if l.newer == nil || len(l.newer) == maxLookups {
		l.newer, l.older = map[lookup]bool{}, l.newer
	}
	key.Topic = strings.Clone(key.Topic) // it may be a part of a request
	l.newer[key] = true
}
