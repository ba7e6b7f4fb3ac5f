package recovery

import (
	"context"

	"github.com/gantrymq/gantry/internal/storage/checkpoint"
	"github.com/gantrymq/gantry/message"
)

// Abnormal recovery follows a kill or a power loss (RocketMQ: CommitLog.recoverAbnormally). The abort file
// is still there. Everything before the checkpoint is on the disk, and nothing after it is trusted:
//
//   - The log ends at its first invalid record after the checkpoint, and the rest is zeroed.
//   - The part of the log that is not known to be flushed is written and synced again.
//   - Queues and index lose what they have of the records after the checkpoint, and replay writes it anew.
//
// A kill leaves the page cache intact, so the log keeps every record that was appended. A power loss may
// keep any pages. The functions below name the findings that a crash explains. Any other is corruption.

// planAbnormalRecovery plans the steps that differ from those of normal recovery.
func (p *Plan) planAbnormalRecovery() {
	// The units of lost records may stand after the ends of the queues.
	p.trimsQueues = true
	if p.env.ReadOnly {
		return
	}
	// After a failed sync, pages read as written and count as clean, but are not on the disk.
	p.rewritesLog = p.flushedTo >= 0
	// Replay does not write the units that it finds, and a killed process may have left them in the
	// page cache only. The next checkpoint would vouch for them without having synced them.
	p.syncsAllQueues = !p.checkpointVouchesForQueues()
}

// expectsRecordsAfterCheckpoint reports whether replay will have work. A clean stop ends with a checkpoint.
func (p *Plan) expectsRecordsAfterCheckpoint() bool { return p.isAbnormal }

// crashMayHaveLostLogEnd reports whether consumers may have read records that never reached the disk.
// Nothing tells a kill, which loses none, from a power loss.
func (p *Plan) crashMayHaveLostLogEnd() bool { return p.isAbnormal }

// crashMayHaveInterruptedSave reports whether a state file may be newer than its .bak.
func (p *Plan) crashMayHaveInterruptedSave() bool { return p.isAbnormal }

// powerLossExplainsHole reports whether the records at and after the log's end were never promised. Pages
// reach the disk in any order, so after a power loss valid records may follow lost ones. But if the log is
// known to have been flushed beyond the hole, they may have been acknowledged, and must not be dropped.
func (p *Plan) powerLossExplainsHole() bool {
	looksTorn := p.isAbnormal && p.tail.PowerLoss
	return looksTorn && p.tail.End >= p.flushedTo // step: compare-flushed
}

// crashExplainsEmptyLog reports whether the log's first records may never have reached the disk, while
// their units did. Such queues are cut like any others. Otherwise the log was removed or is not
// mounted, and cutting the queues would give their offsets a second time.
func (p *Plan) crashExplainsEmptyLog() bool {
	hasFiles := len(p.env.Log.Files()) > 0
	nothingWasFlushed := p.flushedTo <= p.tail.End
	return p.isAbnormal && hasFiles && nothingWasFlushed
}

// crashMayHaveInterruptedRemoval reports whether the queues of a topic that was removed at a position
// may have been left by a crash. A removal ends with a checkpoint, so one beyond it shows that it was finished.
func (p *Plan) crashMayHaveInterruptedRemoval(at message.PhysicalOffset) bool {
	isFinished := p.hasTrustedCheckpoint() && p.trusted.DispatchedTo > at
	return p.isAbnormal && !isFinished
}

// crashMayExplainCorruptQueues reports whether there was a crash without a trusted checkpoint. Nothing then
// says which units had reached the disk, so a later queue file may have while an earlier one is still empty.
func (p *Plan) crashMayExplainCorruptQueues() bool { return p.isAbnormal && !p.hasTrustedCheckpoint() }

// openQueuesWithoutLoggedUnits answers such corruption. The log has the records of all units that can
// be missing, and replay writes them again.
//
// It returns the corruption where replay would give other queues: it would bring back the lite topics that
// a Java broker has let expire, and it writes light queues only if they are switched on.
func (p *Plan) openQueuesWithoutLoggedUnits(ctx context.Context, damage error) error {
	if _, javaWroteLast := p.javaCheckpoint(); javaWroteLast {
		return damage
	}
	if err := p.openQueues(ctx, p.env.Log.Min()); err != nil {
		return err
	}
	wouldLoseLightQueues := !p.env.Dispatch.LightQueues && p.Queues.Simple.LightLen() > 0
	if wouldLoseLightQueues {
		return damage
	}
	p.repaired("the consume queues are built from the log again, after a crash without a checkpoint: %v", damage)
	p.planFullReplay()
	return nil
}

// durableAfter is the time, in ms, after which the system has surely written a queue that nobody synced.
const durableAfter = 60_000

// powerLossMayHaveTakenQueue reports whether a Java broker's queue whose last record has this store time
// may never have reached the disk.
func (p *Plan) powerLossMayHaveTakenQueue(storeTime int64, times checkpoint.Values) bool {
	return p.isAbnormal && storeTime >= times.LogicsTime-durableAfter
}

// startTimeOfRocketMQ selects the file at which a Java broker's recovery begins. After a crash that is a
// little before the times of the checkpoint.
func (p *Plan) startTimeOfRocketMQ(times checkpoint.Values) int64 {
	if !p.isAbnormal {
		return normalStartTime
	}
	const margin = 3000 // ms, as in RocketMQ
	return max(0, min(times.PhysicTime, times.LogicsTime)-margin)
}
