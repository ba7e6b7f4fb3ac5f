package server_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/messaging/throttle"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// All clients of a proxy share its connection to a broker.
func TestWaitingSendsHoldUpNoOtherTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, network := t.Context(), admintest.NewNetwork(t)
		cluster := admintest.StartOn(t, network)
		limited := admin.NewTopicConfig("Limited")
		limited.Attributes = map[string]string{"+send.bytes": "1"}
		cluster.Must(cluster.UpdateTopic(ctx, cluster.A.Addr(), limited))
		c := proxy.New(proxy.Options{NameServers: cluster.NameServers(), Client: remoting.ClientOptions{Options: remoting.Options{Network: network}}})
		defer c.Close()
		b := must(c.Broker(ctx, "broker-a"))
		must(b.Send(ctx, &message.Message{Topic: "Limited", Body: []byte("a minute's worth")}))

		var wg sync.WaitGroup
		for range 1100 { // more than may run on a connection
			wg.Go(func() {
				if _, err := b.Send(ctx, &message.Message{Topic: "Limited", Body: []byte("m")}); !errors.Is(err, throttle.ErrOverLimit) {
					t.Error(err)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		must(b.Send(ctx, &message.Message{Topic: "T", Body: []byte("m")}))
		if took := time.Since(began); took > 50*time.Millisecond {
			t.Errorf("the neighbour's send took %v", took)
		}
		wg.Wait()
	})
}
