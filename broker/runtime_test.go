package broker

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/remoting"
)

type noDiskUsage struct{ vfs.FS }

func (noDiskUsage) DiskUsage(string) (u vfs.Usage, err error) { return u, errors.ErrUnsupported }

func TestRuntimeInfoForExporters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, smallLog, func(o *Options) { o.FS = noDiskUsage{o.FS} })
		r.Send("T", 0, "m")
		h := SendHeader("T", 0)
		h.Batch = true
		r.OK(remoting.ReqSendBatchMessage, h, BatchOf(t, "a", "b"))
		table := Body(t, r.OK(remoting.ReqGetBrokerRuntimeInfo, nil, nil), new(remoting.KVTable)).Table
		for name, want := range map[string]string{
			"putMessageDistributeTime": "[<=0ms]:2 [0~10ms]:0 ",
			"putLatency99":             "0.99",
			"putLatency999":            "1.00",
			"commitLogDirCapacity":     "Total : 0.0 GiB, Free : 0.0 GiB.",
		} {
			if !strings.HasPrefix(table[name], want) {
				t.Errorf("%s=%q, want it to begin with %q", name, table[name], want)
			}
		}
	})
}

// TestHAStatus compares the answer with that of RocketMQ 5.4.0.
func TestHAStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, smallLog)
		r.Send("T", 0, "m")
		want := fmt.Sprintf(`{"haClientRuntimeInfo":{"lastReadTimestamp":0,"lastWriteTimestamp":0,"masterFlushOffset":0,"maxOffset":0,"transferredByteInSecond":0},`+
			`"haConnectionInfo":[],"inSyncSlaveNums":0,"master":true,"masterCommitLogMaxOffset":%d}`, r.b.Store().Stats().EndOffset)
		if got := string(r.OK(remoting.ReqGetBrokerHAStatus, nil, nil).Body); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	})
}
