package archive

import (
	"context"
	"errors"
	"slices"

	"github.com/gantrymq/gantry/message"
)

// An OldQueue is a queue in a generation that is read, and no longer continued.
type OldQueue struct {
	Queue Queue
	State State
}

// CompactOld drops the records of old queues that have the key of a later record in h. It returns the
// size of their segments. No failover may lose a record of h.
//
// An old queue may continue with the records of a lost log. Those are not in h, so they replace
// nothing, and they stay. An interrupted call leaves nothing that the next one would not drop.
func (h History) CompactOld(ctx context.Context, old []OldQueue, c Compaction) (size int64, err error) {
	for rest := h; len(rest) > 0; {
		keys, err := rest.readKeys(ctx, c.MaxKeys)
		if err != nil || len(keys.newest) == 0 {
			return size, err
		}
		size = 0
		for _, o := range old {
			n, err := o.dropReplaced(ctx, h, keys, c.Limits)
			if err != nil {
				return 0, err
			}
			size += n
		}
		rest = rest.Within(keys.note.To, highestOffset)
	}
	return size, nil
}

// keyOffsets has the newest offset of each key in the records up to that of a note.
type keyOffsets struct {
	newest map[keyHash]message.QueueOffset
	note   Note
}

// readKeys reads records until it has a number of keys.
func (h History) readKeys(ctx context.Context, maxKeys int) (keyOffsets, error) {
	keys := keyOffsets{newest: make(map[keyHash]message.QueueOffset)}
	errEnough := errors.New("enough keys")
	take := func(r Record) error {
		v, err := r.View()
		if err != nil {
			return err
		}
		if key, ok := hashKey(&v); ok {
			keys.newest[key] = r.Offset
		}
		keys.note = Note{Kind: CompactedTo, To: r.Next(), Seal: Seal{r.Offset, v.PhysicalOffset, v.StoreTimestamp}}
		if len(keys.newest) >= max(maxKeys, 1) {
			return errEnough
		}
		return nil
	}
	for _, p := range h {
		if err := p.Read(ctx, take, func(g Gap) error { return g.Err }); errors.Is(err, errEnough) {
			break
		} else if err != nil {
			return keyOffsets{}, err
		}
	}
	return keys, nil
}

// dropReplaced rewrites the segments that h reads in the queue, and returns the size that they had.
func (o OldQueue) dropReplaced(ctx context.Context, h History, keys keyOffsets, limits Limits) (size int64, err error) {
	q := o.Queue
	parts := slices.DeleteFunc(slices.Clone(h), func(p Part) bool { return p.Queue.folder != q.folder })
	segments, err := q.segmentsOf(ctx, parts)
	if err != nil || len(segments) == 0 {
		return 0, err
	}
	for _, s := range segments {
		size += s.Size()
	}
	r := &run{Compaction: Compaction{Limits: limits}, queue: q, next: max(o.State.Kept, o.State.Began), newest: keys.newest}
	_, r.end = parts.Range()
	if err := q.deleteReplaced(ctx, r.next, segments); err != nil {
		return 0, err
	}
	// A directory from before the new generation reads only this one, and lacks the newer values.
	if err := q.noteCompacted(ctx, keys.note); err != nil {
		return 0, err
	}
	return size, r.rewrite(ctx, segments)
}
