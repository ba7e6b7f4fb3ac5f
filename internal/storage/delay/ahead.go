package delay

import (
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/readahead"
	"github.com/gantrymq/gantry/message"
)

// When a message that has not been named is due within aheadFrom ms, those that are due within
// aheadTo are named. Run looks at each level once in clockCheck, which is less than aheadFrom.
const aheadFrom, aheadTo = 1500, 2500

// named says how far the records of a level have been named to Env.Ahead.
type named struct {
	next  message.QueueOffset // the first message that has not been
	due   int64               // its time, or 0
	count int                 // how many were named last
}

// readAhead has the records read that are due soon. head is the level's next message.
func (d *Scheduler) readAhead(level int, q *consumequeue.Queue, head consumequeue.Place) {
	n, now := d.named[level], d.env.Now()
	if n.next <= head.Offset {
		n = named{next: head.Offset, due: int64(q.TagsOf(head.Unit))}
	}
	if int(n.next-head.Offset) > n.count/2 || n.due > now+aheadFrom || n.next >= q.Max() {
		return
	}
	var spans []readahead.Span
	units := consumequeue.Cursor{Queue: q, Next: n.next, Cached: true, Ahead: true}
	for n.due = 0; len(spans) < readahead.Batch; {
		u, ok, _ := units.Read() // delivery meets any error
		if !ok {
			break
		}
		if !u.Valid() {
			u.Physical = -1
		} else if due := int64(q.TagsOf(u.Unit)); due > now+aheadTo {
			n.due = due
			break
		}
		spans = append(spans, readahead.Span{At: u.Physical, Size: u.Size})
	}
	if n.count = d.env.Ahead.Start(readahead.Due, spans); n.count < len(spans) {
		n.due = 0
	}
	n.next += message.QueueOffset(n.count)
	d.named[level] = n
}
