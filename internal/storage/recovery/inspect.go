package recovery

import (
	"context"
	"math"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

// Inspect is the first phase. It reads checkpoint, log, queues and index, and decides whether the store
// can be opened. It changes no file, and fills in Env.Report. After an error nothing is left open.
func Inspect(ctx context.Context, env Env) (*Plan, error) {
	p := &Plan{env: env}
	if err := p.inspect(ctx); err != nil {
		if p.Queues != nil {
			p.Queues.Discard()
		}
		return nil, err
	}
	return p, nil
}

func (p *Plan) inspect(ctx context.Context) error {
	hasAbort, err := checkpoint.HasAbort(p.env.FS, p.env.Dir)
	if err != nil {
		return err
	}
	p.isAbnormal = hasAbort
	p.env.Report.CleanStop = !hasAbort

	if err := p.inspectCheckpoint(); err != nil {
		return err
	}
	if err := p.inspectLog(ctx); err != nil {
		return err
	}
	if err := p.inspectQueues(ctx); err != nil {
		return err
	}
	p.noteLoss()
	p.compareFingerprint()
	if err := p.inspectIndex(ctx); err != nil {
		return err
	}
	p.inspectRemovals()
	p.findMixedQueues()
	if err := p.compareLiveMessages(ctx); err != nil {
		return err
	}
	if err := p.findDeletedTopics(ctx); err != nil {
		return err
	}

	if hasAbort {
		p.planAbnormalRecovery()
	} else {
		p.planNormalRecovery()
	}
	return p.preflight(ctx)
}

// planFullReplay makes replay compare every record of the log with the queues. Only Inspect may call it,
// because preflight has to read all that will be replayed.
func (p *Plan) planFullReplay() { p.replayFrom = p.env.Log.Min() }

// noteLoss reports a log that ends before the position up to which it had reached the disk.
func (p *Plan) noteLoss() {
	if p.flushedTo > p.tail.End {
		p.env.Report.Lost = int64(p.flushedTo - p.tail.End)
		p.repaired("the log ends at %d, but had reached the disk up to %d: what followed is lost", p.tail.End, p.flushedTo)
	}
}

// inspectIndex reads the index. Replay has to begin early enough for the index too.
func (p *Plan) inspectIndex(ctx context.Context) (err error) {
	if p.env.NoIndex {
		p.indexFrom = math.MaxInt64
		return nil
	}
	p.index, p.indexFrom, err = p.env.PrepareIndex(ctx, p.trusted, p.tail.End)
	if err != nil {
		return err
	}
	p.replayFrom = min(p.replayFrom, p.indexFrom)
	return nil
}

// inspectRemovals reads which topics were removed, and finds the removals that were interrupted.
func (p *Plan) inspectRemovals() {
	p.Topics = p.env.NewTopics(p.Queues)
	foreign, err := p.Topics.Removals.Load(p.tail.End, p.crashMayHaveInterruptedRemoval)
	if err != nil {
		p.env.Warn("messages of deleted topics may come back: %v", err)
	}
	if len(foreign) > 0 {
		p.env.Warn("%s does not belong to this log in what it says about the topics %q: their messages are kept", statefile.Removals.Rel(), foreign)
		p.savesRemovals = true
		// The records of such a topic have no units if an earlier opening has obeyed its entry.
		p.planFullReplay()
	}
	if len(p.Topics.Removals.Unfinished()) > 0 {
		p.finishesRemovals = true
		// The queues that Repair will delete may also have the units of a new topic of that name.
		p.planFullReplay()
	}
}
