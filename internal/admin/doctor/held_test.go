package doctor

import (
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/message"
)

// rollLog stores messages in a topic until the log has a second file.
func (r *rig) rollLog(b *broker.Broker, topic string) {
	for range 2 {
		must(b.Store().Put(r.Context(), &message.Message{Topic: topic, Body: make([]byte, 600<<10)}))(r)
	}
	r.check(b.Store().WaitDispatched(r.Context()))
}

// holdLog starts a broker with these settings whose program keeps its whole log.
func holdLog(settings ...string) func(*rig) func() {
	return func(r *rig) func() {
		b := r.startBroker("broker-b", func(o *broker.Options) { o.Store.KeepFrom = func() message.PhysicalOffset { return 0 } }, settings...)
		r.opts.Skip = append(r.opts.Skip, BrokersDiffer) // in their retention
		r.awaitBrokers(2)
		r.rollLog(b, "U")
		return nil
	}
}

func TestHoldOfAFileThatHasNotExpiredIsNoFinding(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.expectHealthy(r.examine(holdLog()(r)))
	})
}
