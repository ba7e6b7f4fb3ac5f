package broker

import (
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
)

func TestErasureOfCopiesOutlastsAFailOver(t *testing.T) {
	runWithGroup(t, "deletion", func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		a.bury("erased")
		a.Send("T", 0, "erased timer", message.PropTimerDelaySec, "20")
		a.Send("T", 0, "erased level", message.PropDelay, "3")
		a.must(a.b.ops.Changes().EraseTopic(t.Context(), "T"))
		a.CreateTopic("T", 1)
		a.Send("T", 0, "new timer", message.PropTimerDelaySec, "20")
		b.takeOver(2)
		time.Sleep(time.Minute)
		b.wantMessagesOfT(0, "new timer")
		b.wantLetters()
	})
}
