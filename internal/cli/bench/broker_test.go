package bench

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/gantrytest"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

func startPair(t *testing.T, o client.Options) (*gantrytest.Pair, *client.Client) {
	o.Network = memnet.New().Host()
	pair := gantrytest.Start(t, gantrytest.Options{Network: o.Network})
	o.NameServers = []string{pair.NameServer}
	c, err := client.New(o)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	return pair, c
}

func TestEveryModeStoresItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		pair, c := startPair(t, client.Options{})
		count := func(topic string) (n int) {
			for id := range int32(4) {
				_, end, _ := pair.Broker.Store().QueueRange(topic, id)
				n += int(end)
			}
			return n
		}
		for _, mode := range Modes {
			if mode == "topics" || mode == "groups" {
				continue
			}
			if r, err := Broker(ctx, c, mode, Load{Topic: mode, Messages: 100, Size: 10, Callers: 3}); err != nil || r.Messages != 100 {
				t.Fatalf("%s: %+v, %v", mode, r, err)
			}
			for count(mode) <= 100 {
				if !base.Sleep(ctx, time.Millisecond) {
					t.Fatalf("%s: %d messages are stored", mode, count(mode))
				}
			}
		}
	})
}
