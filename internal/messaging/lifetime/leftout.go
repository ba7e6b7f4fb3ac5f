package lifetime

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// A member that joins with syncFromLastFile leaves out a part of the log whose messages have not ended. Its queues
// look as if retention had removed that part, so only a saved description can tell the two apart. The member gets it
// from the broker that it copies, before the first byte of the log, and passes it on to those that copy from it.
// Brokers that have the part never get one.

// LeftOut describes the part of its group's log that a member has never had. A value is replaced,
// and never changed.
type LeftOut struct {
	// From and To bound the part. The member's log began at To.
	From message.PhysicalOffset `json:"from"`
	To   message.PhysicalOffset `json:"to"`
	// Stored is a time in ms that no message of the part is newer than.
	Stored int64 `json:"storedTimestamp"`
	// Queues has the offsets in the part by topic and queue id, apart from LMQs. It is nil if the
	// other broker has not told them. Any offset before a queue's first may then be in the part.
	Queues map[string]map[int32]base.Range[message.QueueOffset] `json:"queues"`
	// Waiting has the kinds of undelivered messages, such as timers, that were in the part when this member last heard of
	// it.
	Waiting []Kind `json:"waiting,omitempty"`
	// Untold says that no broker has described the part, so Waiting has every kind that may be in it.
	Untold bool `json:"untold,omitempty"`
	// Ended has the topics, sorted, whose messages in the part have expired or were given up.
	Ended []string `json:"ended,omitempty"`
}

// waitingKinds are the holds of messages that only the log can deliver.
var waitingKinds = []Kind{Delayed, InFlight, Timers, Transactions}

// WaitingFrom returns the position from which a joining member must copy the log, or Nothing. Timers
// do not count: they may wait for days, and a member that has them keeps them whatever its master does.
func (k *Keeper) WaitingFrom() message.PhysicalOffset {
	holds, _ := k.storeHolds()
	return Oldest(slices.DeleteFunc(append(holds, k.componentHolds()...), func(h Hold) bool {
		return h.Kind == Timers || !slices.Contains(waitingKinds, h.Kind)
	}))
}

// leftOutState is what a Keeper knows of the part that its log lacks.
type leftOutState struct {
	saving sync.Mutex // held across a write of the file
	file   *statefile.File

	mu      sync.Mutex // held across no call
	part    *LeftOut   // nil: the log lacks nothing
	known   bool       // see Keeper.KnowsLeftOut
	ended   map[string]bool
	refused map[string]bool // the topics whose readers have got an error
	unsaved bool
}

func (k *Keeper) loadLeftOut() {
	k.leftOut.file = statefile.LeftOut.In(k.env.Store.Options().FS, k.env.Store.Dir())
	_ = statefile.Load(k.leftOut.file, k.env.Log, func(p LeftOut) {
		k.leftOut.known, k.leftOut.ended = true, setOf(p.Ended)
		if p.From < p.To {
			k.leftOut.part = &p
		}
	}) // it logs the corruption
}

func setOf(names []string) map[string]bool {
	set := make(map[string]bool, len(names))
	for _, name := range names {
		set[name] = true
	}
	return set
}

// saveLeftOut writes the file if the description has changed. A member that lacks nothing saves an empty part.
func (k *Keeper) saveLeftOut() (err error) {
	l := &k.leftOut
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	part, unsaved := l.recordLocked(), l.unsaved
	l.unsaved = false
	l.mu.Unlock()
	if !unsaved {
		return nil
	}
	data, _ := json.Marshal(part) // it has only numbers and text
	if err = l.file.Save(append(data, '\n')); err != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.unsaved = true
	}
	return err
}

// recordLocked returns the part with its present Ended.
func (l *leftOutState) recordLocked() LeftOut {
	if l.part == nil {
		return LeftOut{}
	}
	p := *l.part
	p.Ended = slices.Sorted(maps.Keys(l.ended))
	return p
}

// LeftOut returns the part that this member's log lacks, or nil. Its Ended may be out of date.
func (k *Keeper) LeftOut() *LeftOut {
	k.leftOut.mu.Lock()
	part := k.leftOut.part
	k.leftOut.mu.Unlock()
	if part == nil {
		return nil
	}
	if first, end := k.env.Store.Range(); first < part.To && first < end { // an operator has put the older files in
		return nil
	}
	return part
}

// SetLeftOut durably replaces the description, on a member whose log is empty or that has none.
func (k *Keeper) SetLeftOut(p LeftOut) error {
	l := &k.leftOut
	l.mu.Lock()
	l.unsaved = l.unsaved || !l.known || l.part != nil || p.From < p.To
	l.part, l.known, l.ended, l.refused = nil, true, setOf(p.Ended), nil
	if p.From < p.To {
		l.part = &p
	}
	l.mu.Unlock()
	return k.saveLeftOut()
}

// UpdateLeftOut takes over what a slave's master says about the part, in response to DescribeLeftOut.
func (k *Keeper) UpdateLeftOut(theirs LeftOut) error {
	l := &k.leftOut
	l.mu.Lock()
	if own := l.part; own != nil && own.To == theirs.To {
		next, ended := *own, len(l.ended)
		next.From, next.Waiting, next.Untold = theirs.From, theirs.Waiting, theirs.Untold
		if theirs.Queues != nil {
			next.Queues = theirs.Queues
		}
		maps.Copy(l.ended, setOf(theirs.Ended))
		l.unsaved = l.unsaved || next.Untold != own.Untold || next.From != own.From || !slices.Equal(next.Waiting, own.Waiting) || len(l.ended) > ended
		l.part = &next
		if next.From >= next.To { // the master's retention has passed the part
			l.part = nil
		}
	}
	l.mu.Unlock()
	return k.saveLeftOut()
}

// DescribeLeftOut returns what a member lacks whose log begins at to. It leaves out Queues if the
// part still begins at knownFrom.
func (k *Keeper) DescribeLeftOut(ctx context.Context, knownFrom, to message.PhysicalOffset) (LeftOut, error) {
	first, _ := k.env.Store.Range()
	p, own := LeftOut{From: first, To: to, Stored: k.env.Now()}, k.LeftOut()
	if own != nil {
		p.From, p.Waiting, p.Untold = min(own.From, first), k.stillWaiting(own), own.Untold
	}
	if p.From >= to {
		return LeftOut{From: to, To: to}, nil
	}
	if own != nil && to <= own.To {
		k.leftOut.mu.Lock()
		p.Stored, p.Ended = own.Stored, slices.Sorted(maps.Keys(k.leftOut.ended))
		k.leftOut.mu.Unlock()
	} else if _, expires := k.env.Store.TimesAt(to - 1); expires > 0 {
		p.Stored = min(p.Stored, expires-k.env.Store.Tuning().Reserved.Milliseconds())
	}
	for _, h := range k.Holds() {
		if first < to && h.From < to && slices.Contains(waitingKinds, h.Kind) {
			p.Waiting = append(p.Waiting, h.Kind)
		}
	}
	slices.Sort(p.Waiting)
	p.Waiting = slices.Compact(p.Waiting)
	if p.From == knownFrom {
		return p, nil
	}
	ends, err := k.env.Store.Replication().QueueEnds(ctx, to, to)
	p.Queues = make(map[string]map[int32]base.Range[message.QueueOffset])
	for _, e := range ends {
		from, _, _ := k.env.Store.QueueRange(e.Topic, e.QueueID) // a queue that is not dispatched yet begins at 0
		if s := k.offsetsIn(own, e.Topic, e.QueueID); s.From < s.To {
			from = s.From
		}
		if from >= e.Offset || message.IsLight(e.Topic) {
			continue
		}
		if p.Queues[e.Topic] == nil {
			p.Queues[e.Topic] = make(map[int32]base.Range[message.QueueOffset])
		}
		p.Queues[e.Topic][e.QueueID] = base.Range[message.QueueOffset]{From: from, To: e.Offset}
	}
	return p, err
}
