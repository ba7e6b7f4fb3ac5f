package proxy

import (
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// A broker that is slow may still be working on a lost pop when it is first told of it. So it is told
// again once in retellInterval, for retellTime.
const retellInterval, retellTime = time.Second, time.Minute

// lostPops has the pops that have got no response. A broker may have served such a pop, and would hide
// its messages for an invisible time of up to hours. So each pop has an id, and the group's next pops at
// that broker name the lost ones, which a Gantry broker then frees. The zero value is ready.
type lostPops struct {
	mu sync.Mutex
	of map[groupAt]*losses
}

type groupAt struct{ broker, group string }

// losses are the lost pops of a group at a broker.
type losses struct {
	ids                 []uint64
	firstTold, lastTold time.Time // of all of them; zero if the broker does not know the newest
}

// A namedPop is a pop on its way.
type namedPop struct {
	groupAt
	id   uint64
	told uint64 // the newest lost pop that it names, or 0
}

// name adds the ids to the request of a pop.
func (l *lostPops) name(req *remoting.Command, at groupAt) namedPop {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := namedPop{groupAt: at, id: max(rand.Uint64(), 1)}
	var lost []uint64
	if known := l.of[at]; known != nil && time.Since(known.lastTold) >= retellInterval {
		lost, p.told = known.ids, known.ids[len(known.ids)-1]
	}
	req.Ext.Set(ownfield.PopIDs, popwire.JoinPopIDs(p.id, lost))
	return p
}

// noteLost remembers a pop. If there are too many, the oldest wait for their invisible time.
func (l *lostPops) noteLost(p namedPop) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.of == nil || len(l.of) >= maxEntries {
		l.of = make(map[groupAt]*losses)
	}
	var ids []uint64
	if known := l.of[p.groupAt]; known != nil {
		ids = slices.Clone(known.ids[max(len(known.ids)+1-popwire.MaxLostPops, 0):])
	}
	l.of[p.groupAt] = &losses{ids: append(ids, p.id)}
}

// noteServed takes a pop that the broker has served, and so has learned of the lost ones in it.
func (l *lostPops) noteServed(p namedPop) {
	if p.told == 0 {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	known := l.of[p.groupAt]
	if known == nil || known.ids[len(known.ids)-1] != p.told {
		return
	}
	known.lastTold = time.Now()
	if known.firstTold.IsZero() {
		known.firstTold = known.lastTold
	}
	if known.lastTold.Sub(known.firstTold) >= retellTime {
		delete(l.of, p.groupAt)
	}
}
