package archived

import (
	"fmt"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
)

func TestPassesSkipManyQueuesUntilTheLogRolls(t *testing.T) {
	tier.Slow(t, "it archives many queues")
	withRig(t, forADay, func(r *rig) {
		const queues = 1000
		for id := range int32(queues) {
			must(r.Store.Store.Put(background, &message.Message{Topic: "T", QueueID: id, Body: fmt.Append(nil, id)}))
		}
		r.check(r.Store.Store.WaitDispatched(background))
		p := &pass{Store: &Store{Store: r.Store.Store, env: r.env}} // beside the rig's own passes
		wantSkip := func(when string, want bool) {
			t.Helper()
			if p.skipsQueues() != want {
				t.Fatalf("%s, the pass skips the queues: %v", when, !want)
			}
			if !want {
				p.idle.endRound(queues)
			}
		}
		wantSkip("at first", false)
		time.Sleep(idleAfter)
		wantSkip("when nothing has happened", true)
		time.Sleep(queues*idlePerQueue - idleAfter)
		wantSkip("when a round is due", false)
		wantSkip("after that round", true)
		r.closeLogFile()
		wantSkip("after a roll", false)
		time.Sleep(idleAfter)
		wantSkip("later", true)
		r.change("T", "+reserve.time=48")
		wantSkip("after a change of the topic", false)
	})
}
