package ops

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func TestWhichMembersNeedUnreadMessages(t *testing.T) {
	broadcaster, puller := consumerOf("G", "T"), consumerOf("G", "T")
	broadcaster.Model, puller.Type = remoting.Broadcasting, remoting.ConsumeActively
	for name, c := range map[string]struct {
		members          []remoting.ConsumerData
		hasOffset, needs bool
	}{
		"one that has not pulled yet":        {[]remoting.ConsumerData{consumerOf("G", "T")}, false, true},
		"one that chooses its queues itself": {[]remoting.ConsumerData{puller}, false, false},
		"one that broadcasts":                {[]remoting.ConsumerData{broadcaster}, true, false},
		"a stray broadcaster beside another": {[]remoting.ConsumerData{consumerOf("G", "T"), broadcaster}, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t)
				r.createTopic("T", 1)
				r.sendTo("T", 0, "unread")
				r.dispatched()
				r.updateGroup("G", func(*remoting.GroupConfig) {})
				for i, member := range c.members {
					hb := &remoting.Heartbeat{ClientID: fmt.Sprint(i), Consumers: []remoting.ConsumerData{member}}
					must(r.env.Clients.Heartbeat(&conn{lastConnID.Add(1)}, remoting.LanguageGo, 0, hb))
				}
				if c.hasOffset {
					r.commit("G", "T", 0, 0)
				}
				holds := r.keeper.Holds()
				if slices.ContainsFunc(holds, func(h lifetime.Hold) bool { return h.Kind == lifetime.Unread }) != c.needs {
					t.Errorf("the holds are %+v", holds)
				}
			})
		})
	}
}

func TestMessageInFlightIsUnconsumedOnlyInItsOwnQueue(t *testing.T) {
	for inFlight := range int32(2) {
		synctest.Test(t, func(t *testing.T) {
			r := startRig(t)
			r.createTopic("T", 2)
			r.sendTo("T", 1-inFlight, "done")
			r.want(r.Ack(t.Context(), "G", "T", r.popOne("G", "done")), nil)
			r.sendTo("T", inFlight, "held")
			r.popOne("G", "held")
			if held, done := r.keeper.Unconsumed("G", "T", inFlight), r.keeper.Unconsumed("G", "T", 1-inFlight); held != 0 || done != 1 {
				t.Errorf("queue %d is unconsumed from offset %d, and the other from %d", inFlight, held, done)
			}
		})
	}
}

// An orderly consumer gives a message up by an ordinary send, and others do when a send-back fails.
func TestFullDiskTakesTheSendsOfConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t, func(o *options) { o.Flush = store.FlushSync })
		r.createTopic("T", 1)
		r.join("G", "T")
		r.opts.FS.(*memfs.FS).SetUsage(&vfs.Usage{Total: 100, Used: 93, Free: 7})
		r.pass(r.env.Store.Options().CleanInterval)
		_, err := r.Send(t.Context(), sendOf("T", 0, "new"))
		if err == nil {
			t.Error("the disk takes a new message")
		}

		r.sendTo("%RETRY%G", 0, "retry")
		exhausted := sendOf("%RETRY%G", 0, "dead")
		exhausted.Message.ReconsumeTimes = 100
		dead := r.put(exhausted).Stored
		if flushed := r.env.Store.Stats().FlushedOffset; flushed < endOf(&dead) {
			t.Errorf("a send that ends at %d is acknowledged with the log synced to %d", endOf(&dead), flushed)
		}
		r.dispatched()
		r.wantBodies("%RETRY%G", "retry")
		r.wantBodies("%DLQ%G", "dead")
	})
}
