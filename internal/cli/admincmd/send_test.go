package admincmd

import (
	"testing"
	"testing/synctest"
)

func TestSendVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.both("sendMessage -t T -p hello -k k -c red -b broker-b -i 1", "broker-b 1 SEND_OK", `"queueOffset":1`)
		r.prints("tail T --count 1 --json", `"KEYS":"k","TAGS":"red".*"body":"hello"`)
		r.refuses("sendMessage -t T -p hello -b broker-c -i 0", "broker-c")
		r.both("sendMsgStatus -b broker-b -c 2", "^(rt=.*brokerName=broker-b.*\n){2}$", `"rtMillis"`)
		r.both("checkMsgSendRT -t T -a 4", "#RT\n(.* true .*\n){4}Avg RT", `"SEND_OK"`)
	})
}
