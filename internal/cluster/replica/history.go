package replica

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/message"
)

// A record holds its position, store time and store host, so two logs with the same record
// have the same history up to its end. Records are compared in controller mode too: a Java
// master leaves epochs out of its list, and a crash can rewrite the end of an epoch.

var (
	errAhead    = errors.New("it is no slave, or a slave that is ahead of its master and needs an empty store")
	errDiverged = errors.New("the slave's log has another history; move its store away and start it empty")
)

type record struct {
	at    offset
	bytes []byte // nil: there is no such record
}

func (r record) end() offset { return r.at + offset(len(r.bytes)) }

// recordFrom returns the first record at or behind a position.
func recordFrom(log Log, from offset) (record, error) {
	at, b, err := log.RecordAt(from)
	if errors.Is(err, base.ErrNotFound) {
		return record{}, nil
	}
	return record{at, b}, err
}

// lastRecord returns the last record that starts in [from, to) and satisfies ok. All
// records that satisfy ok must precede all that do not.
func lastRecord(log Log, from, to offset, ok func(record) (bool, error)) (last record, err error) {
	// The result is near the end as a rule, so the steps start small.
	for step := offset(4 << 10); from < to; step = min(2*step, to) {
		probe := max(to-step, from+(to-from)/2)
		r, err := recordFrom(log, probe)
		good := err == nil && r.bytes != nil && r.at < to
		if good {
			good, err = ok(r)
		}
		switch {
		case err != nil:
			return record{}, err
		case good:
			last, from = r, r.end()
		default:
			to = probe
		}
	}
	return last, nil
}

func (l remoteLog) has(ctx context.Context, r record) (bool, error) {
	if r.end() > l.end {
		return false, nil
	}
	theirs, err := l.record(ctx, r.at)
	return bytes.Equal(theirs, r.bytes), err
}

// commonEnd returns up to where the two logs are the same. It is the first position of
// log if they share no record.
func commonEnd(ctx context.Context, log Log, other remoteLog) (offset, error) {
	first, end := log.Range()
	if err := log.Wait(ctx, end-1); err != nil { // for a flush that is under way
		return 0, err
	}
	last, err := lastRecord(log, max(first, other.first), min(end, other.end), func(r record) (bool, error) { return other.has(ctx, r) })
	if err == nil {
		err = other.checkBorder(ctx, log, max(first, other.first, last.end()))
	}
	if err != nil || last.bytes == nil {
		return first, err
	}
	if more, _ := recordFrom(log, last.end()); more.bytes == nil && last.end() < end && end <= other.end {
		// The log ends with the filler of a file, where the other may have one more record.
		next, err := other.record(ctx, last.end())
		if _, invalid := message.Decode(next); invalid != nil {
			return end, err
		}
	}
	return last.end(), nil
}

// checkBorder returns an error if the logs seem to part at a record border only because the
// head of the peer's record is damaged. The peer then finds no record there, as it does for
// the filler of a file.
func (l remoteLog) checkBorder(ctx context.Context, log Log, border offset) error {
	size := offset(log.FileSize())
	ours, err := recordFrom(log, border)
	if l.java || err != nil || ours.bytes == nil || ours.end() > l.end || ours.at != border && ours.at%size != 0 {
		return nil
	}
	if theirs, err := l.record(ctx, ours.at); err != nil || theirs != nil {
		return err
	}
	if fileEnd := ours.at - ours.at%size + size; l.end >= fileEnd {
		// It may be a filler, unless the logs go on alike in the same file.
		next, err := recordFrom(log, ours.end())
		if err != nil || next.bytes == nil || next.at >= fileEnd {
			return nil
		}
		if same, err := l.has(ctx, next); !same {
			return err
		}
	}
	return fmt.Errorf("the record at %d of the log at %s is damaged", ours.at, l.Addr)
}

// checkSlave returns an error if a slave that reports end has another history; a Java slave
// does not compare. The stream names no broker, so the slave is looked for among the
// candidates by its end. If it is not found, end must at least be a record border.
func checkSlave(ctx context.Context, log Log, end offset, candidates []Peer) error {
	first, _ := log.Range()
	last, err := lastRecord(log, first, end, func(r record) (bool, error) { return r.end() <= end, nil })
	if err != nil || last.bytes == nil {
		return err
	}
	plausible := last.end() == end || end%offset(log.FileSize()) == 0
	for same := range call.All(ctx, probeTimeout, candidates, func(ctx context.Context, p Peer) (bool, error) {
		theirs, err := p.log(ctx)
		if err != nil || theirs.end != end || theirs.first > last.at {
			return false, base.ErrNotFound
		}
		return theirs.has(ctx, last)
	}) {
		if plausible = same; same {
			break
		}
	}
	if !plausible {
		return fmt.Errorf("%w: it differs before position %d", errDiverged, end)
	}
	return nil
}
