package recovery

import (
	"context"

	"github.com/gantrymq/gantry/internal/storage/dispatch"
)

// Replay is the third phase. Every record from the starting point on goes to its queue slot and into the
// index, unless it is there already. Replay returns the position from which the dispatcher continues.
//
// Little of this is synced yet. The caller writes a checkpoint; see CheckpointMayWait.
func (p *Plan) Replay(ctx context.Context) (dispatch.Position, error) {
	at, err := p.replayRecords(ctx)
	if err != nil {
		return at, err
	}
	// Units after the last record that was replayed are leftovers.
	if err := p.Queues.TruncateFrom(ctx, p.tail.End); err != nil {
		return at, err
	}
	p.notes = nil // the timers and the checkpoint may need their memory
	if p.syncsAllQueues {
		p.Queues.MarkUnsynced()
	}
	// The queues that have got no unit begin at their saved ends, and the others where the log does.
	if err := p.Topics.Ends.Load(p.env.Warn); err != nil {
		return at, err
	}
	return at, p.Queues.CorrectMin(ctx, p.env.Log.Min())
}

func (p *Plan) replayRecords(ctx context.Context) (dispatch.Position, error) {
	from, end := p.replayFrom, p.tail.End
	if p.tally != nil { // skip the part of the log with which the queues agree
		agreedTo, records := p.tally.Agreed(ctx, p.Queues.Simple, p.indexFrom)
		from = max(from, agreedTo)
		p.env.Report.Replayed = records
	}
	env := p.env.Dispatch
	env.Queues, env.Index = p.Queues, p.Index
	at, records, err := dispatch.Replay(ctx, env, from, end, dispatch.ReplayOptions{
		PassDamage: p.env.ReadOnly, // see endAfterDamage
		Notes:      p.notes,
		Progress:   p.progress("replaying"),
	})
	if err != nil {
		return at, err
	}
	p.env.Report.Replayed += records
	if p.hasTrustedCheckpoint() {
		// The next checkpoint has to name the last record, also if replay has not seen it.
		lastIsUnchanged := records == 0 || at.Last == p.trusted.LastRecord
		if lastIsUnchanged && p.trusted.DispatchedTo <= end {
			at.Last, at.StoreTime = p.trusted.LastRecord, p.trusted.LastStoreTime
		}
	}
	return at, nil
}

// Serving does not wait for a checkpoint that covers so many bytes of the log, or syncs so many queues.
const (
	SlowCheckpointLog    = 16 << 20
	SlowCheckpointQueues = 200
)

// CheckpointMayWait reports whether the checkpoint after Replay would be slow, and the store is safe without it.
func (p *Plan) CheckpointMayWait() bool { return p.checkpointStillHolds() && p.checkpointIsSlow() }

func (p *Plan) checkpointIsSlow() bool {
	return p.env.Log.End()-p.replayFrom >= SlowCheckpointLog || p.Queues.Simple.Unsynced() >= SlowCheckpointQueues
}

// checkpointStillHolds reports whether recovery has only repeated what followed the checkpoint of a
// running store. The store is then as it was between that checkpoint and the next.
func (p *Plan) checkpointStillHolds() bool {
	if !p.checkpointVouchesForQueues() || p.trusted.Clean {
		return false
	}
	onlyRepeated := p.env.Report.Lost == 0 && p.replayFrom == p.trusted.DispatchedTo
	// A checkpoint can vouch for index entries of records after its flushed position. If those were
	// dropped with their records, it would vouch for the unsynced entries that take their places.
	namesNoEntries := p.trusted.Index.Name == ""
	entriesAreIntact := p.index != nil && p.index.Intact
	return onlyRepeated && (namesNoEntries || entriesAreIntact)
}
