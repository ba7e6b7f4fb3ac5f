package bench

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/gantrytest"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
)

func TestStallShowsInTheCallsBehindIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		got, err := Load{Messages: 100, Callers: 1, Rate: 100}.run(t.Context(), 1, func(_ context.Context, i, _ int, done func(error)) {
			if i == 0 {
				time.Sleep(time.Second)
			}
			done(nil)
		})
		if err != nil || int(got.P50) != 500 || int(got.Max) != 1000 || got.PerSecond != 100 {
			t.Fatalf("%+v, %v", got, err)
		}
	})
}

func TestErrorEndsTheRun(t *testing.T) {
	_, err := Load{Messages: 1 << 30, Callers: 2}.run(t.Context(), 1, func(_ context.Context, _, _ int, done func(error)) { done(io.EOF) })
	if err != io.EOF {
		t.Fatal(err)
	}
}

func TestEveryModeStoresItsMessages(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	pair := gantrytest.Start(t)
	c, err := client.New(client.Options{NameServers: []string{pair.NameServer}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	count := func(topic string) (n int) {
		for id := range int32(4) {
			_, end, _ := pair.Broker.Store().QueueRange(topic, id)
			n += int(end)
		}
		return n
	}
	for _, mode := range Modes {
		if _, err := Broker(ctx, c, mode, Load{Topic: mode, Messages: 100, Size: 10, Callers: 3}); err != nil {
			t.Fatalf("%s: %v", mode, err)
		}
		for count(mode) <= 100 {
			if !base.Sleep(ctx, time.Millisecond) {
				t.Fatalf("%s: %d messages are stored", mode, count(mode))
			}
		}
	}
}
