package admincmd

import (
	"testing"
	"testing/synctest"
)

func TestNameServerVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.both("updateNamesrvConfig -k orderMessageEnable -v true", "success!\norderMessageEnable : true", `"value":"true"`)
		r.both("getNamesrvConfig", "orderMessageEnable = true", `"orderMessageEnable":"true"`)
		r.both("updateKvConfig -s ORDER_TOPIC_CONFIG -k T -v broker-a:1", "success", `"key":"T"`)
		r.prints("updateOrderConf -t T -m get", "broker-a:1")
		r.both("deleteKvConfig -s ORDER_TOPIC_CONFIG -k T", "success", `"key":"T"`)
		r.refuses("updateOrderConf -t T -m get", "No config item")
		r.refuses("wipeWritePerm -b $B", "no topics of a broker named")
		r.both("wipeWritePerm -b broker-b", `OK, [1-9]`, `"topicCount":[1-9]`)
		r.prints("topicRoute -t T -l", "$B} 2 2 4")
		r.both("addWritePerm -b broker-b", `OK, [1-9]`, `"topicCount":[1-9]`)
		r.prints("topicRoute -t T -l", "$B} 2 2 6")
	})
}
