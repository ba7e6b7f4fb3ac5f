package throttle

import (
	"net/netip"
	"sync"
)

const (
	// The sends that wait take a roomShare of the memory budget and maxRoom at most, and those of
	// one topic half of that. They keep their loans and their part of the edges' limits, so with more
	// the requests for other topics would have to wait for memory.
	roomShare, maxRoom = 8, 64 << 20
	// sendOverhead stands for a waiting send's header, and for its goroutine if it has one.
	sendOverhead = 8 << 10

	// The sends of one connection take connectionRoom, since a proxy keeps them in memory too.
	// The room is generous: a producer that is rejected at once sends ever faster.
	connectionRoom = 12 << 20
	// A relay, or an old master that forwards, stops reading its client at 1024 open requests or
	// at 8 MiB. So an indirect send counts twice, and at least indirectCost, which allows 768.
	indirectCost = 16 << 10
)

// A room bounds the sends that wait. The room and a topic's half may be exceeded by one send, so that
// the largest message can wait under the smallest budget.
type room struct {
	size int64

	mu           sync.Mutex
	taken        int64
	byConnection map[netip.AddrPort]int64
}

// ofConnection returns what a send takes of connectionRoom.
func (s Send) ofConnection() int64 {
	if s.Indirect {
		return int64(max(2*s.Size, indirectCost))
	}
	return int64(max(s.Size, 1))
}

// take reports whether a send may wait. If so, the caller has to call give.
func (r *room) take(t *Topic, s Send) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	others := r.byConnection[s.From]
	if r.taken >= r.size || t.taken >= r.size/2 || others > 0 && others+s.ofConnection() > connectionRoom {
		return false
	}
	r.countLocked(t, s, 1)
	return true
}

func (r *room) give(t *Topic, s Send) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.countLocked(t, s, -1)
}

func (r *room) countLocked(t *Topic, s Send, times int64) {
	if r.byConnection == nil {
		r.byConnection = make(map[netip.AddrPort]int64)
	}
	size := times * int64(s.Size+sendOverhead)
	r.taken, t.taken = r.taken+size, t.taken+size
	r.byConnection[s.From] += times * s.ofConnection()
	if r.byConnection[s.From] == 0 {
		delete(r.byConnection, s.From)
	}
}
