package admincmd

import (
	"testing"
	"testing/synctest"
)

func TestTuningVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.both("updateColdDataFlowCtrGroupConfig -b $A -g G -v 1024", "success", "$A")
		r.both("getColdDataFlowCtrInfo -b $A", `"G":1024`, `"G":1024`)
		r.both("removeColdDataFlowCtrGroupConfig -b $A -g G", "success", "$A")
		r.prints("getColdDataFlowCtrInfo -b $A --json", `"configTable":{}`)
		r.both("setCommitLogReadAheadMode -b $A -m 1", "mode: 1", "$A")
		r.both("resetMasterFlushOffset -b $A -o 7", "to 7 success", `"offset":7`)
		r.both("checkRocksdbCqWriteProgress -c DefaultCluster -cf 0", "broker-b check", "$B")
		r.both("exportPopRecord -b $B", "brokerName=broker-b.*dryRun=false", "broker-b")
		r.both("switchTimerEngine -b $A -e F", "to F success", "$A")
		r.refuses("switchTimerEngine -b $A -e R", "has only F")
	})
}
