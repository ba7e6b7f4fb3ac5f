package backup

import (
	"context"
	"io"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/storage/logwalk"
	"github.com/gantrymq/gantry/message"
)

// A block is read from the log again after its first records were copied in pieces. If those have
// rotted on the disk since, the block would replace their good copy. So the very bytes that are
// uploaded are checked, and corruption is noticed while a replica may still have the record.

// blockBuffers are a part of the log and its frame.
type blockBuffers struct{ content, frame []byte }

var blockPool = sync.Pool{New: func() any { return new(blockBuffers) }}

// overlay is a log of which one part is in memory. A read may be short.
type overlay struct {
	log     io.ReaderAt
	from    int64
	content []byte
}

func (o overlay) ReadAt(p []byte, pos int64) (int, error) {
	switch at := pos - o.from; {
	case at < 0:
		return o.log.ReadAt(p[:min(int64(len(p)), -at)], pos)
	case at < int64(len(o.content)):
		return copy(p, o.content[at:]), nil
	}
	return o.log.ReadAt(p, pos)
}

// readChecked fills content with a part of one log file, and returns the corrupt ranges that overlap it.
// boundary is a position at which a record begins, best shortly before that part. next is such a
// position for the following part.
func (l logFiles) readChecked(ctx context.Context, content []byte, from, logEnd, boundary int64) (next int64, damage []logwalk.Item, err error) {
	if _, err := l.ReadAt(content, from); err != nil {
		return 0, nil, err
	}
	start, to := from-from%l.fileSize, from+int64(len(content))
	if next = boundary; next < start || next > from {
		next = start
	}
	err = walk(ctx, overlay{l, from, content}, l.fileSize, next, min(logEnd, start+l.fileSize), func(it logwalk.Item, v *message.View) bool {
		if v == nil && it.To > from {
			damage = append(damage, it)
		}
		if it.To <= to {
			next = it.To
		}
		return it.To < to
	})
	return next, damage, err
}

// read fills buf as readChecked does. Where the disk has corrupted what the backup has already, it takes the backup's bytes.
func (u *pointUpload) read(ctx context.Context, buf *blockBuffers, from, to, boundary int64) (next int64, err error) {
	buf.content = slices.Grow(buf.content[:0], int(to-from))[:to-from]
	next, damage, err := u.log.readChecked(ctx, buf.content, from, u.LogEnd, boundary)
	if err != nil || len(damage) == 0 {
		return next, err
	}
	if u.head != nil && damage[0].From < u.shared && from < u.shared {
		_, err := u.logOf(ctx, u.head).ReadAt(buf.content[:min(to, u.shared)-from], from)
		if err != nil && !isDamage(err) {
			return 0, err
		}
	}
	for _, it := range damage {
		if it.To <= u.shared {
			continue
		}
		if err := u.onDamage(ctx, max(it.From, u.shared)); err != nil {
			return 0, err
		}
		if text := describeDamage(it); len(u.damage) < maxFindings && !slices.Contains(u.damage, text) {
			u.damage = append(u.damage, text)
		}
	}
	return next, nil
}
