package recovery

import (
	"math"
)

// Normal recovery follows a clean stop (RocketMQ: CommitLog.recoverNormally). There is no abort file, so
// log, queues and index were synced, and as a rule there is nothing to repair and nothing to replay.
//
// The log's end is still checked, and the queues are compared with the checkpoint, because files can be
// corrupt or removed while a store is closed. No crash can explain such a finding: valid records after a
// hole, an empty log under queues, and corrupt queues each reject the store.

// planNormalRecovery plans the steps that differ from those of abnormal recovery.
func (p *Plan) planNormalRecovery() {
	// Trimming reads every queue, and there may be 100 000.
	p.trimsQueues = !p.isAsItWasClosed()
}

// isAsItWasClosed reports whether log and queues are those that Close has left. No unit can then stand
// after the end of a queue, where a later opening would take it for a message.
func (p *Plan) isAsItWasClosed() bool {
	if !p.checkpointVouchesForQueues() || p.hasMisfitFiles {
		return false
	}
	return p.trusted.Clean && p.tail.End == p.trusted.DispatchedTo
}

// normalStartTime selects the file at which a Java broker's normal recovery begins: the newest with records.
const normalStartTime = math.MaxInt64
