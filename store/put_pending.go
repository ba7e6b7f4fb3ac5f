package store

import (
	"net/netip"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/dispatch"
	"github.com/gantrymq/gantry/message"
)

// recordFormat holds the options that decide how a message becomes a record.
type recordFormat struct {
	message.Encoder
	storeHost       netip.AddrPort
	delays          message.DelayLevels
	index, tagIndex bool
}

// pendingPut is one put on its way into the log. It implements
// commitlog.Appender. Values are pooled: a put allocates nothing in the steady
// state.
type pendingPut struct {
	format     *recordFormat
	dispatcher *dispatch.Dispatcher
	queue      *dispatch.Queue

	buf          []byte              // the encoded records
	dispatch.Run                     // an item for each
	delayed      []int               // the items whose Tags is still a delay in ms
	next         message.QueueOffset // of the queue, behind the records
}

var pendingPool = sync.Pool{New: func() any { return new(pendingPut) }}

// maxPooledBuffer keeps one huge message from pinning its buffer for ever.
const maxPooledBuffer = 1 << 20

func (s *Store) newPending(q *dispatch.Queue) *pendingPut {
	q.AwaitUsable()
	p := pendingPool.Get().(*pendingPut)
	p.format, p.dispatcher, p.queue = &s.format, s.dispatcher, q
	return p
}

func (p *pendingPut) release() {
	if cap(p.buf) > maxPooledBuffer {
		return
	}
	clear(p.Items)
	p.Reset()
	p.format, p.dispatcher, p.queue = nil, nil, nil
	p.buf, p.delayed = p.buf[:0], p.delayed[:0]
	pendingPool.Put(p)
}

// add encodes m, which has the reserved properties r, as one more record, which
// takes count queue offsets.
func (p *pendingPut) add(m *message.Message, r *message.Reserved, count int16) (err error) {
	f, bytes, keys := p.format, len(p.buf), len(p.Hashes)
	if !m.StoreHost.IsValid() {
		mm := *m
		mm.StoreHost = f.storeHost
		m = &mm
	}
	if p.buf, err = f.AppendReserved(p.buf, m, r); err != nil {
		return err
	}
	if f.index {
		p.Hashes = r.IndexHashes(p.Hashes, m.Topic, m.SysFlag, f.tagIndex)
	}
	p.Items = append(p.Items, dispatch.Item{})
	it := &p.Items[len(p.Items)-1]
	it.Queue, it.Tags = p.queue, message.HashTags(r.Tags)
	it.Size, it.Keys = int32(len(p.buf)-bytes), uint16(len(p.Hashes)-keys)
	if m.SysFlag.Queued() {
		it.Count = count
	}
	if m.Topic == message.ScheduleTopic {
		if level, _ := m.DelayLevel(); level > 0 { // the encoder has checked that it is a number
			it.Tags, p.delayed = message.TagsCode(f.delays.Delay(level)), append(p.delayed, len(p.Items)-1)
		}
	}
	return nil
}

// Fill writes queue offset, position and store time into the records; the append
// lock is held.
func (p *pendingPut) Fill(at message.PhysicalOffset, storeTime int64) ([]byte, error) {
	p.next = p.queue.Next()
	rest := p.buf
	for i := range p.Items {
		it := &p.Items[i]
		rec := rest[:it.Size]
		rest = rest[it.Size:]
		if it.Count > 0 {
			it.Offset = p.next
			p.next += message.QueueOffset(it.Count)
		}
		it.Physical, it.StoreTime = at, storeTime
		message.Patch(rec, it.Offset, at, storeTime)
		if p.format.PropertyCRC {
			message.SealCRC(rec)
		}
		at += message.PhysicalOffset(it.Size)
	}
	return p.buf, nil
}

// Appended hands the records to the dispatcher; the append lock is held.
func (p *pendingPut) Appended(_ message.PhysicalOffset, storeTime int64) {
	p.queue.SetNext(p.next)
	for _, l := range p.light() {
		l.Queue.SetNext(l.Offset + 1)
	}
	for _, i := range p.delayed {
		p.Items[i].Tags += message.TagsCode(storeTime)
	}
	p.dispatcher.Feed(&p.Run)
}

// light returns the places in light queues. Only a single message has any.
func (p *pendingPut) light() []dispatch.Light { return p.Items[0].Light }

// retired reports whether one of p's queues has been removed.
func (p *pendingPut) retired() bool {
	return p.queue.Removed() || slices.ContainsFunc(p.light(), func(l dispatch.Light) bool { return l.Queue.Removed() })
}
