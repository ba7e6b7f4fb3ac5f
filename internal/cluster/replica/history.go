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

// This file finds out how far two commit logs are identical. A record contains its
// physical offset, store time and store host, so two logs that have the same record are
// taken to be identical up to its end. That allows a binary search, which reads the
// peer's records with VIEW_MESSAGE_BY_ID.
//
// RocketMQ compares epochs instead in controller mode. Epochs are not reliable enough: a
// Java master omits some from its list, and a master that has crashed can write different
// records at the end of the same epoch. They only say where to compare more closely.

var (
	errAhead    = errors.New("the peer's log is ahead of the master's; if it is a slave, restart it with an empty store")
	errDiverged = errors.New("the slave's log has another history; move its store away and start it empty")
)

type record struct {
	at    offset
	bytes []byte // nil: there is no such record
}

func (r record) end() offset { return r.at + offset(len(r.bytes)) }

// recordFrom returns the first record at or after a position.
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
	// Logs usually differ only near their ends. So probe backwards from the end in steps
	// that double, and bisect once a step would pass the middle of the range.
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

// has reports whether the peer's log has the same bytes as r at the same offset.
func (l remoteLog) has(ctx context.Context, r record) (bool, error) {
	if r.end() > l.end {
		return false, nil
	}
	theirs, err := l.record(ctx, r.at)
	return bytes.Equal(theirs, r.bytes), err
}

// commonEnd returns the offset up to which log and other are identical. If they share no
// record, it returns the first offset of log.
//
// fork is where the epochs say that two masters have written the logs, or unlimited.
func commonEnd(ctx context.Context, log Log, other remoteLog, fork offset) (offset, error) {
	first, end := log.Range()
	if err := log.Wait(ctx, end-1); err != nil { // for a flush that is under way
		return 0, err
	}
	from, to := max(first, other.first), min(end, other.end)
	differs, err := other.firstDifference(ctx, log, max(from, fork), to)
	if err != nil {
		return 0, err
	}
	last, err := lastRecord(log, from, differs, func(r record) (bool, error) { return other.has(ctx, r) })
	boundary := max(from, last.end())
	if err == nil && boundary < to {
		err = other.checkNotExpired(ctx, boundary)
	}
	if err == nil {
		err = other.checkBoundary(ctx, log, boundary)
	}
	if err != nil || last.bytes == nil {
		return first, err
	}
	more, _ := recordFrom(log, last.end())
	endsInPadding := more.bytes == nil && last.end() < end
	if endsInPadding && end <= other.end {
		// Only the blank record that pads a file follows the last common record here. The
		// padding is common too, unless the other log has a real record in its place.
		next, err := other.record(ctx, last.end())
		if _, invalid := message.Decode(next); invalid != nil {
			return end, err
		}
	}
	return last.end(), nil
}

// maxWalk is how many bytes firstDifference compares at most.
const maxWalk = 1 << 20

// firstDifference returns where the first record in [from, to) begins that the peer lacks, or to.
//
// A master's own deliveries, such as delayed messages, keep the store host of their original. Two
// masters in a row deliver the same ones at the same offsets, and a later pair of them may even have
// the same store time. A binary search would then overlook the difference before that pair.
func (l remoteLog) firstDifference(ctx context.Context, log Log, from, to offset) (offset, error) {
	for at := from; at < to && at-from < maxWalk; {
		r, unreadable := recordFrom(log, at)
		isInRange := unreadable == nil && r.bytes != nil && r.at < to
		if !isInRange {
			break
		}
		if same, err := l.has(ctx, r); !same {
			return r.at, err
		}
		at = r.end()
	}
	return to, nil
}

// checkNotExpired returns an error if the peer's retention has passed boundary since l was fetched.
// The peer then finds no record there, although the logs may not have diverged.
func (l remoteLog) checkNotExpired(ctx context.Context, boundary offset) error {
	now, err := l.log(ctx)
	if err == nil && now.first > boundary {
		return fmt.Errorf("%s has deleted its log before %d meanwhile", l.Addr, now.first)
	}
	return err
}

// checkBoundary returns an error if the logs only seem to diverge at boundary because the
// header of the peer's next record is corrupt. Without this check a slave would move
// valid records to diverged/ and replace them with the corrupt ones.
//
// The sign of corruption is that the peer finds no record where the local log has one. The
// peer gives the same response for the blank record that pads a file, which is a real
// divergence. If the peer's file is full, so that padding is possible, corruption is assumed
// only when the following record of that file is the same in both logs. A Java peer is
// not checked.
func (l remoteLog) checkBoundary(ctx context.Context, log Log, boundary offset) error {
	size := offset(log.FileSize())
	ours, err := recordFrom(log, boundary)
	if l.java || err != nil || ours.bytes == nil {
		return nil
	}
	peerReachesBeyond := ours.end() <= l.end
	followsBoundary := ours.at == boundary || ours.at%size == 0 // directly, or after padding
	if !peerReachesBeyond || !followsBoundary {
		return nil
	}
	if theirs, err := l.record(ctx, ours.at); err != nil || theirs != nil {
		return err
	}
	if fileEnd := ours.at - ours.at%size + size; l.end >= fileEnd {
		// The peer may have padding here, unless the next record of this file matches.
		next, err := recordFrom(log, ours.end())
		fileHasNext := err == nil && next.bytes != nil && next.at < fileEnd
		if !fileHasNext {
			return nil
		}
		if same, err := l.has(ctx, next); !same {
			return err
		}
	}
	return fmt.Errorf("the record at %d of the log at %s is corrupt", ours.at, l.Addr)
}

// checkSlave returns an error if the log of a connecting slave, whose first ack offset is
// end, has diverged from the local log. The master has to check this because a classic
// Java slave does not compare logs itself.
//
// The stream does not carry the slave's remoting address. checkSlave therefore asks the
// candidates, the group's members on the connecting host, and compares the last record of
// those whose logs end at end. If it finds no such candidate, it only requires end to be
// the boundary of a record or a file.
func checkSlave(ctx context.Context, log Log, end offset, candidates []Peer) error {
	first, _ := log.Range()
	last, err := lastRecord(log, first, end, func(r record) (bool, error) { return r.end() <= end, nil })
	if err != nil || last.bytes == nil {
		return err
	}
	plausible := last.end() == end || end%offset(log.FileSize()) == 0
	for same := range call.All(ctx, probeTimeout, candidates, func(ctx context.Context, p Peer) (bool, error) {
		theirs, err := p.log(ctx)
		isComparable := err == nil && theirs.end == end && theirs.first <= last.at
		if !isComparable {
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
