package check

import (
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/logwalk"
)

// listExt finds the extension files, and checks names and lengths like those
// of the queues.
func (c *checker) listExt(s *sink) {
	folders := c.folders(s, consumequeue.ExtDir, consumequeue.Simple, nil)
	size := c.listFiles(s, folders, 1)
	for _, ext := range folders {
		if q := c.queues.topics[ext.Topic].find(ext.ID, consumequeue.Simple); q != nil && len(ext.Files) > 0 {
			q.ext = ext
		}
		if size == 0 {
			continue
		}
		_, gaps := c.checkSegments(s, ruleQueueFiles, ruleQueueFiles, []string{ext.Dir}, ext.Files, size)
		for _, g := range gaps {
			s.add(ruleQueueFiles, c.show(ext.Dir), 0, "no extension files for the bytes from %d to %d", g.From, g.To)
		}
	}
}

// extTags returns the tags code in the extension unit at addr, to which u refers.
// It reports a unit that is missing or does not belong to the record.
func (x *expectations) extTags(q *queue, e *expectation, u consumequeue.Slot, addr int64) (tags int64, ok bool) {
	c, n := x.c, q.note(x.c)
	if q.ext == nil {
		if !n.extLost {
			n.extLost = true
			n.sink.addAs(ruleQueueExt, Warning, c.queueFile(q, u.File), u.Off,
				"the unit refers to the queue's extension, but there is no folder %s/%s/%d", consumequeue.ExtDir, q.Topic, q.ID)
		}
		return 0, false
	}
	i := logwalk.Find(q.ext.Files, addr)
	if i < 0 {
		x.add(ruleQueueExt, q, u, "the address %d is in no file of the extension", addr)
		return 0, false
	}
	f, g := x.ext.Enter(q.ext, i), q.ext.Files[i]
	if f == nil {
		return 0, false
	}
	at := addr - g.Start
	if f.Size-at < consumequeue.MinExtUnitSize {
		x.add(ruleQueueExt, q, u, "the address %d is %d bytes before the end of its file", addr, f.Size-at)
		return 0, false
	}
	ext, size, err := consumequeue.DecodeExtUnit(f.Window(at, min(f.Size-at, consumequeue.MaxExtUnitSize), unitAhead))
	if size <= 0 {
		n.sink.add(ruleQueueExt, c.show(g.Path(q.ext.Dir)), at, "no extension unit here, but queue offset %d refers to it: size %d, %v", e.slot, size, err)
	} else if ext.StoreTime != e.time {
		n.sink.add(ruleQueueExt, c.show(g.Path(q.ext.Dir)), at, "store time %d, the record at %d has %d", ext.StoreTime, e.phy, e.time)
	}
	return int64(ext.Tags), size > 0
}
