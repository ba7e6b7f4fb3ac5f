package console

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
)

// The messages of a batch share their store time, so pages end inside a millisecond.
func TestOlderShowsEachMessageOnce(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		producer := must(client.NewProducer(r.client, client.ProducerOptions{Group: "shop"}))
		var want []string
		var broker string
		for _, size := range []int{20, 60, 3} {
			var batch []*message.Message
			for range size {
				want = slices.Insert(want, 0, fmt.Sprint("m", len(want)))
				batch = append(batch, &message.Message{Topic: "Orders", Body: []byte(want[0]), Properties: message.NewProperties("KEYS", "k")})
			}
			broker = must(producer.SendBatch(t.Context(), batch)).Queue.BrokerName
		}
		r.logEnd()
		for _, first := range []string{"?topic=Orders", "?key=k", "?topic=Orders&text=M", "?topic=Orders&queue=0&broker=" + broker} {
			var got []string
			for next := []string{first}; len(next) > 0 && len(got) <= len(want); {
				p := r.get("messages" + next[0]).want(200)
				got, next = append(got, p.all(`<code>(m\d+)`)...), p.all(`rel="next" href="([^"]*)`)
			}
			if !slices.Equal(got, want) {
				t.Errorf("%s: %v", first, got)
			}
		}
	})
}

func TestMessageSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		sent := r.send("wanted", "KEYS", "a b")
		r.send("other")
		r.send("postponed", "KEYS", "late", "DELAY", "1")
		for _, key := range []string{"b", sent.MsgID, sent.OffsetMsgID} {
			r.get("messages?key="+key).want(200, "wanted", "!other")
			r.get("messages?topic=Orders&key="+key).want(200, "wanted", "!other")
		}
		r.get("messages?topic=Orders&key=late").want(200, "postponed")
		r.get("messages?topic=Orders&from=-1h").want(200, "wanted", "other")
		r.get("messages?topic=Orders&to=-1h").want(200, "matches the filter. To: ")
	})
}
