package nouncmd

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/statictopics"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// drained puts broker-b past the time in which it takes sends.
func (r *rig) drained() {
	r.notYet("cluster drain broker-b --wait 0 --force", "sends")
	time.Sleep(drainwire.Grace + 2*time.Second)
}

func (r *rig) commitAtB(group, topic string, offset int64) {
	r.t.Helper()
	r.Must(r.Commit(r.t.Context(), group, admin.QueueRef{Topic: topic, Addr: r.B.Addr()}, offset))
}

func TestDrainWaitsForEveryReaderOfALiteTopic(t *testing.T) {
	for name, join := range map[string]func(r *rig){
		"of the parent": func(r *rig) {
			r.prints("group create H", "")
			r.commitAtB("H", "Chat", 0)
		},
		"wildcard": func(r *rig) {
			r.prints("group create H --attribute lite.bind.topic=Chat --attribute lite.sub.wildcard=true", "")
		},
		"subscriber": func(r *rig) {
			r.prints("group create H --attribute lite.bind.topic=Chat", "")
			r.Must(r.Do(r.t.Context(), r.B.Addr(), remoting.ReqLiteSubscriptionCtl, nil,
				[]byte(`{"subscriptionSet":[{"action":"PARTIAL_ADD","clientId":"x","group":"H","topic":"Chat","liteTopicSet":["room"]}]}`)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				const look = "cluster drain broker-b --wait 0 --force"
				room := message.LiteQueue("Chat", "room")
				r.prints("topic create Chat --type lite --queues 1", "")
				r.prints("group create first --attribute lite.bind.topic=Chat", "")
				_, err := r.B.Store().Put(r.t.Context(), &message.Message{Topic: "Chat", Body: []byte("m"), Properties: message.NewProperties(message.PropInnerMultiDispatch, room)})
				r.Must(err)
				r.drained()
				r.commitAtB("first", room, 0)
				r.notYet(look, `COUNT lag Chat first 1 ONLY`)
				r.commitAtB("first", room, 1)
				r.prints(look, "can be switched off")
				join(r)
				r.notYet(look, `COUNT lag Chat H 1 ONLY`)
			}, "enableLmq=true", "enableMultiDispatch=true")
		})
	}
}

func TestDrainWaitsForAGroupThatReadsASystemTopic(t *testing.T) {
	withRig(t, func(r *rig) {
		const traces = "RMQ_SYS_TRACE_TOPIC"
		r.Must(r.sendToB(traces))
		r.drained()
		r.prints("cluster drain broker-b --wait 0", "can be switched off")
		r.commitAtB("G", traces, 0)
		r.notYet("cluster drain broker-b --wait 0", "lag "+traces+" G 1")
	}, "traceTopicEnable=true")
}

// mqadmin's deleteSubGroup leaves the offsets of a group.
func TestDrainWaitsForAGroupThatHasOnlyItsOffsets(t *testing.T) {
	withRig(t, func(r *rig) {
		const look = "cluster drain broker-b --wait 0 --force"
		r.prints("group create H", "")
		r.Put(r.B, 0, "read")
		r.Put(r.B, 0, "unread")
		r.commitAtB("G", "T", 2)
		r.commitAtB("H", "T", 1)
		r.Must(r.DeleteGroupAt(r.t.Context(), r.A.Addr(), "H", false))
		r.Must(r.DeleteGroupAt(r.t.Context(), r.B.Addr(), "H", false))
		r.drained()
		r.notYet(look, "COUNT lag T H 1 .*does not have the group.* gantry admin deleteSubGroup -b "+r.B.Addr()+" -g H -r true")
		r.Must(r.DeleteGroupAt(r.t.Context(), r.B.Addr(), "H", true))
		r.prints(look, "can be switched off")
	}, "memoryLimit=67108864")
}

func TestDrainWaitsForAMissingGroupInALightQueueThatItReadsElsewhereToo(t *testing.T) {
	withRig(t, func(r *rig) {
		const light = "%LMQ%x"
		r.prints("group create H", "")
		for _, b := range []*broker.Broker{r.A, r.B} {
			_, err := b.Store().Put(r.t.Context(), &message.Message{Topic: "T", Body: []byte("m"), Properties: message.NewProperties(message.PropInnerMultiDispatch, light)})
			r.Must(err)
			r.Must(r.Commit(r.t.Context(), "H", admin.QueueRef{Topic: light, Addr: b.Addr()}, 0))
		}
		r.commitAtB("G", "T", 1)
		r.commitAtB("G", light, 1)
		r.Must(r.DeleteGroupAt(r.t.Context(), r.B.Addr(), "H", false))
		r.drained()
		r.notYet("cluster drain broker-b --wait 0 --force", "COUNT lag "+light+" H 1 ")
	}, "enableLmq=true", "enableMultiDispatch=true")
}

func TestDrainNamesAPausedGroup(t *testing.T) {
	withRig(t, func(r *rig) {
		r.SetOffset("G", r.B, 0, 0)
		r.prints("group pause G", "")
		r.Consume(false)
		r.Put(r.B, 0, "held")
		began := time.Now()
		out := r.notYet("cluster drain broker-b", "lag T G 1 .*Group G is paused")
		if took := time.Since(began); took > time.Minute {
			r.t.Errorf("it has waited for %v", took)
		}
		r.follow(out, "group resume")
		r.prints("cluster drain broker-b", "can be switched off")
	}, "memoryLimit=67108864")
}

func TestDrainLeavesABroadcastingGroupToTheOperator(t *testing.T) {
	withRig(t, func(r *rig) {
		r.Put(r.B, 0, "m")
		r.SetOffset("G", r.B, 0, 1)
		// This member is known only to broker-a, as after a failover of broker-b.
		mend := r.Cut(r.B.Addr())
		_, err := client.NewConsumer(r.t.Context(), r.Connect(), client.ConsumerOptions{
			Group: "all", Broadcast: true, Subscriptions: map[string]client.Expression{"T": {}},
			Handler: func(context.Context, message.Ext) client.Result { return client.Consumed() },
		})
		r.Must(err)
		time.Sleep(time.Second)
		mend()
		r.notYet("cluster drain broker-b --wait 0", "lag T all 1")
		r.notYet("cluster drain broker-b", "broadcast T all 1 .*keep their own offsets")
		r.prints("cluster drain broker-b --force", "can be switched off")
	})
}

func TestDrainOfAStaticTopic(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	withRig(t, func(r *rig) {
		_, err := statictopics.Grow(r.t.Context(), r.Admin, "S", 2, []string{"broker-a", "broker-b"})
		r.Must(err)
		r.Must(r.Do(r.t.Context(), r.B.Addr(), remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "P", Topic: "S", QueueID: 1, DefaultTopic: "TBW102"}, []byte("m")))
		r.commitAtB("G", "S", 1)
		if out, err := r.run("cluster drain broker-b --dry-run"); err == nil || err.Error() != "the drain of broker-b would be rejected, for the reasons above" {
			r.t.Errorf("the preview: %v\n%s", err, out)
		}
		r.refuses("cluster drain broker-b", "nothing was changed")
		_, err = statictopics.Remap(r.t.Context(), r.Admin, "S", []string{"broker-a"})
		r.Must(err)
		r.follow(r.notYet("cluster drain broker-b", "has been draining .* older part of a static topic S"), "topic purge")
		time.Sleep(time.Hour)
		r.prints("cluster drain broker-b --wait 0", "can be switched off")
	})
}

// A client that still has the former route of TBW102 gets no error, and the drain then names its topic.
func TestTopicThatIsCreatedDuringTheGraceStopsTheDrain(t *testing.T) {
	withRig(t, func(r *rig) {
		r.notYet("cluster drain broker-b --wait 0", "sends")
		r.Must(r.sendToB("New"))
		r.commitAtB("G", "New", 1)
		r.follow(r.notYet("cluster drain broker-b", "topic only here New"), "cluster spread")
		r.prints("cluster drain broker-b", "can be switched off")
	})
}

func TestDrainNamesAGroupThatHasNeverStarted(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("group create later", "")
		r.commitAtB("G", "T", 0)
		r.drained()
		r.both("cluster drain broker-b --wait 0", "have no known members: later\\.\\s+The", `"unstartedGroups":\["later"\]`)
	})
}

func TestDrainNamesAnOfflineGroupThatHasReadOnlyAnotherTopic(t *testing.T) {
	withRig(t, func(r *rig) {
		r.prints("group create other", "")
		r.prints("topic create U", "")
		r.commitAtB("G", "T", 0)
		r.commitAtB("G", "U", 0)
		r.commitAtB("other", "U", 0)
		r.drained()
		r.both("cluster drain broker-b --wait 0", "have no known members: other\\.", `"unstartedGroups":\["other"\]`)
	})
}

func TestDrainNamesTheGroupThatMakesATopicOrdered(t *testing.T) {
	for name, c := range map[string]struct {
		setup func(r *rig)
		want  string
	}{
		"configured":     {func(r *rig) { r.prints("group update G --ordered", "") }, "T is treated as ordered because these groups read it in order: G."},
		"orderly member": {func(r *rig) { r.Consume(true) }, "T is treated as ordered because these groups read it in order: G."},
		"type":           {func(r *rig) { r.Consume(true); r.prints("topic update T --type fifo --force", "") }, "T - - The keys of T"},
	} {
		t.Run(name, func(t *testing.T) {
			withRig(t, func(r *rig) {
				r.prints("group create bystander", "")
				r.commitAtB("bystander", "T", 0)
				r.commitAtB("G", "T", 0)
				c.setup(r)
				time.Sleep(time.Second)
				out := r.refuses("cluster drain broker-b", "nothing was changed")
				if !strings.Contains(strings.Join(strings.Fields(out), " "), c.want) {
					r.t.Errorf("%swant %s", out, c.want)
				}
			})
		})
	}
}
