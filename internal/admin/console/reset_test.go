package console

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

func TestReset(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.send("a")
		r.send("b")
		form, lag := r.get("reset"), "2"
		form.submit("reset", "group=billing&topic=Orders&to=time").want(400, `"time" is missing`)
		form.submit("reset", "group=billing&topic=Orders&to=time&time=soon").want(400, "is not a time")
		form.submit("reset", "group=billing&topic=Orders").want(400, "Choose")
		form.submit("reset", "group=none&topic=Orders&to=end").want(404, "does not exist")
		for _, step := range []struct{ to, effect, lag string }{
			{"end", "0 messages again and skips 2", "0"},
			{"time&time=-1h", "2 messages again and skips 0", "2"},
			{"time&time=0001-01-01T00:00:00Z", "0 messages again and skips 0", "2"},
			{"end", "skips 2", "0"},
			{"oldest", "2 messages again", "2"},
		} {
			preview := form.submit("reset", "group=billing&topic=Orders&to="+step.to).want(200, step.effect)
			r.get("group?name=billing").want(200, "Lag in messages "+lag)
			preview.submit("confirm", "").want(200, step.effect)
			lag = step.lag
			r.get("group?name=billing").want(200, "Lag in messages "+lag)
		}
	})
}

func TestResetFormWorksAsItOpens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		form := r.get(r.get("group?name=billing").all(`href="(reset[^"]*)"`)[0])
		fields := append(form.all(`<input (name="\w+" value="[^"]*)"`), form.all(`(name="\w+" value="[^"]*)" checked`)...)
		form.submit("reset", strings.NewReplacer(`name="`, "", `" value="`, "=").Replace(strings.Join(fields, "&"))).want(200, "Seek billing in Orders to")
	})
}

func TestSeekOfAGroupThatHasNotConsumed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		r.send("one")
		r.post("group-settings", "new=1&name=audit&broker=broker-a").confirmed(200)
		link := r.get("group?name=audit").want(200, "has not consumed yet").all(`href="([^"]*)">Seek`)
		r.get(link[0]).want(200).submit("reset", "group=audit&topic=Orders&to=oldest").confirmed(200)
		r.get("group?name=audit").want(200, "Lag in messages 1")
		r.get("group?name=misspelt").want(200, "!Seek", "!Pause")
	})
}
