package inspect

import (
	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// follow reads the records that a job's pointers lead to.
func (w *worker) follow(j *job) {
	v := &w.log.View
	for _, p := range j.pointers {
		if w.log.Enter(p.phy) != nil || w.log.At(p.phy).Kind != logwalk.Record || !w.fits(v, p) {
			j.err = errWrongPointer
			return
		}
		j.records++
		if w.m.match(v) {
			if w.keep(j, v); j.err != nil {
				return
			}
		}
		j.resume = p.phy + int64(v.Size)
	}
}

// fits reports whether a record is what the pointer says of it.
func (w *worker) fits(v *message.View, p pointer) bool {
	if p.slot < 0 { // the index knows only the position
		return true
	}
	offset := v.QueueOffset
	if base, _, ok := v.InnerBatch(); ok {
		offset = base
	}
	return v.Size == p.size && string(v.TopicBytes()) == w.m.Topic && v.QueueID == p.id && int64(offset) == p.slot
}
