package admincmd

import (
	"testing"
	"testing/synctest"
)

func TestReadVerbs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLaggingRig(t)
		r.both("printMsg -t T", "(?s)BODY: first.*BODY: second.*BODY: third", `"body":"third"`)
		r.both("printMsg -t T -s red -d false", "(?s)NOT PRINT BODY\n---.*no matched msg", "^.*first.*\n$")
		r.both("printMsgByQueue -t T -a broker-a -i 0 -f true", "^Tag: red Count: 1\n$", `{"count":1,"tag":"red"}`)
		r.both("consumeMessage -t T -c 2 -g G", "BODY: second\n$", "^.*first.*\n.*second.*\n$")
		r.both("consumeMessage -t T -b broker-a -i 0 -o 1", "^Consume ok\n.*second\n$", "second")
		r.both("queryCq -t T -q 0 -i 1", "max: 2, min: 0\n=+\nidx: 1\n", `"maxQueueIndex":2`)
		if got := r.Offsets("G"); got != "[1 0 0 0]" {
			t.Errorf("reading moved the offsets to %s", got)
		}
	})
}
