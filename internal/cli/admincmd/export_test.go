package admincmd

import (
	"testing"
	"testing/synctest"
)

func TestExportVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.both("exportMetadata -c DefaultCluster -f out", "metadata.json success", `"file"`)
		r.fileHas("out/metadata.json", `"readQueueNums": 4`)
		r.both("exportConfigs -c DefaultCluster", "configs.json success", `"file"`)
		r.fileHas("rocketmq/export/configs.json", `"masterBrokerSize": 2`)
		r.both("exportMetrics -c DefaultCluster -f out", "metrics.json success", `"file"`)
		r.fileHas("out/metrics.json", `"topicSize": 1,`)
		r.Cut(r.B.Addr())
		r.refuses("exportMetadata -c DefaultCluster -f out", "cut off")
		r.fileHas("out/metadata.json", `"readQueueNums": 4`)
	})
}
