package console

import (
	"cmp"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestRetryPolicyIsShownInWords(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		shown := "default"
		for _, step := range [][2]string{
			{"1500ms 90s 5m 2h", "1500ms 90s 5m 2h; the last one is repeated"},
			{"5s x3 1h", "5s, then 3 times as long each time, up to 1h"},
			{"", "default"},
		} {
			r.get("group?name=billing").want(200, "Retry delays "+shown, "!{")
			r.get("group-settings?name=billing").submit("group-settings", "broker=broker-a&groupRetryPolicy="+step[0]).want(200, shown+" → "+step[1], "!{").confirmed(200)
			if got := r.get("group-settings?name=billing").all(`<input name="groupRetryPolicy" value="([^"]*)"`); got[0] != cmp.Or(step[0], "default") {
				t.Errorf("the field has %q, want %q", got, step[0])
			}
			shown = step[1]
		}
		r.get("group?name=billing&format=json").want(200, `"value":"{\"type\":\"CUSTOMIZED\"}"`)
		for _, bad := range []string{"soon", "10", "-1s", "1us", "1s x 2s", "1s x1.5 2s", "1s x2"} {
			r.post("group-settings", "name=billing&broker=broker-a&groupRetryPolicy="+bad).want(400, "Retry delays: ")
		}
	})
}
