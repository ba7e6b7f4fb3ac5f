package admincmd

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/remoting"
)

func TestLagVerb(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLaggingRig(t)
		r.AddGroup(remoting.NewGroupConfig("Done"))
		r.SetOffset("Done", r.A, 0, 2)
		r.SetOffset("Done", r.B, 1, 1)
		r.both("lag", "^GROUP TOPIC LAG AGE\nG T 2 \\w+s\nDone T 0 -\n$", `^{"group":"G","topic":"T","lag":2,"lagMillis":[1-9]`)
		r.prints("lag -g Done --by age", "AGE\nDone T 0 -\n$")
		r.refuses("lag -g Typo", "no such group")

		r.Must(r.Do(t.Context(), r.B.Addr(), remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: "G", CleanOffset: true}, nil))
		for _, line := range []string{"lag", "lag -g G", "lag -t T"} {
			r.both(line, `G T 2\+ \(incomplete\)`, `"lag":2,.*"incomplete":true,"gaps":\[{"brokerName":"broker-b","reason":"lacks-group"`)
		}
		r.Must(r.B.Shutdown(t.Context()))
		r.refuses("lag", "broker broker-b is offline")
	})
}

func TestLagThatHasVanishedWithItsBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Put(r.B, 0, "x")
		r.SetOffset("G", r.B, 0, 0)
		r.Must(r.B.Shutdown(t.Context()))
		for range 2 { // with a group that has no row, and without a group
			for _, line := range []string{"lag", "lag -t T", "top --count 1", "consumerProgress"} {
				r.refuses(line, "broker broker-b is offline")
			}
			r.Must(r.DeleteGroupAt(t.Context(), r.A.Addr(), "G", true))
		}
	})
}

func TestTail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newLaggingRig(t)
		r.both("tail T --last 2 --count 2", "(?s)second.*third", "^.*second.*\n.*third.*\n$")
		r.prints("tail T --from -1h --tag red --count 1", "first")
		r.refuses("tail Typo", "does not exist")
		r.refuses("tail T --last 0 --tag ||", "names no tag")
	})
}
