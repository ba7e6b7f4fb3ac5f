package server_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/drain"
	"github.com/gantrymq/gantry/internal/admin/spread"
	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/messaging/pop"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// With this ratio, a group that has no offset in a queue begins at its end.
func TestGroupBehindAProxyReadsAllOfASpreadAndDrainedBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cluster := t.Context(), admintest.Start(t, "accessMessageInMemoryMaxRatio=0")
		cluster.Must(cluster.UpdateTopic(ctx, cluster.A.Addr(), admin.NewTopicConfig("Orders")))
		c := proxy.New(proxy.Options{NameServers: cluster.NameServers(), Client: remoting.ClientOptions{Options: remoting.Options{Network: cluster.Network}}})
		defer c.Close()
		req := pop.Request{Group: "G", Topic: "Orders", QueueID: -1, MaxMessages: 8, Invisible: time.Hour, FromEnd: true}
		must(c.Route(ctx, "Orders"))
		must(must(c.Broker(ctx, "broker-a")).Pop(ctx, req))

		cluster.Must(spread.CarryOut(ctx, spread.EnvOf(cluster.Admin), must(spread.Prepare(ctx, spread.EnvOf(cluster.Admin), spread.Request{Broker: "broker-b"}))))
		b := must(c.Broker(ctx, "broker-b"))
		for range 3 {
			must(b.Send(ctx, &message.Message{Topic: "Orders", Body: []byte("m")}))
		}
		must(drain.Start(ctx, drain.EnvOf(cluster.Admin), "broker-b", false))
		time.Sleep(time.Minute)
		synctest.Wait() // for the brokers' periodic saves, whose writes would count as under way
		if _, err := b.Send(ctx, &message.Message{Topic: "Orders", Body: []byte("late")}); !errors.Is(err, ops.ErrDraining) {
			t.Errorf("a send after the grace: %v", err)
		}
		popped := must(b.Pop(ctx, req)).Messages
		if len(popped) != 3 {
			t.Fatalf("the group gets %d of 3 messages", len(popped))
		}
		for _, m := range popped {
			if must(drain.Look(ctx, drain.EnvOf(cluster.Admin), "broker-b", false)).Done {
				t.Error("the drain is done while a message is in flight")
			}
			cluster.Must(b.Ack(ctx, gateway.Receipt{Group: "G", Topic: "Orders", Handle: m.Handle}))
		}
		synctest.Wait() // the log may still grow by what the acks have caused
		if d := must(drain.Look(ctx, drain.EnvOf(cluster.Admin), "broker-b", false)); !d.Done {
			t.Errorf("the drain is not done: %+v", d)
		}
	})
}
