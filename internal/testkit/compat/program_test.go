// This file is a user's program, written for 93e358a9. It imports public packages only.
// If it does not compile or pass, a promise is broken: do not adapt it.

package compat_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/gantrytest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// TestProgram writes a store, and then serves its directory in both ways.
func TestProgram(t *testing.T) {
	ctx, dir := context.Background(), filepath.Join(t.TempDir(), "store")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	options := store.Options{Flush: store.FlushSync, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 400}

	s, err := store.Open(ctx, dir, &options)
	check(err)
	for _, tag := range []string{"new", "paid"} {
		_, err := s.Put(ctx, &message.Message{Topic: "Orders", Body: []byte(tag), Properties: message.NewProperties(message.PropTags, tag)})
		if status := store.PutStatusOf(err); status != store.PutOK {
			t.Fatal(status, err)
		}
	}
	check(s.WaitDispatched(ctx))
	got, err := s.Get("Orders", 0, 0, store.GetOptions{Filter: store.Tags("paid")})
	check(err)
	messages, err := got.Messages()
	check(err)
	if got.Status != store.Found || len(messages) != 1 || string(messages[0].Body) != "paid" {
		t.Errorf("got %v and %v, want the message with the tag", got.Status, messages)
	}
	if _, err := store.Open(ctx, dir, &options); !errors.Is(err, store.ErrLocked) {
		t.Errorf("a second Open: got %v, want ErrLocked", err)
	}
	check(s.Close())
	if _, locked, err := store.LockedBy(dir); locked || err != nil {
		t.Errorf("after Close: locked %v, %v", locked, err)
	}

	client := remoting.NewClient(remoting.ClientOptions{})
	defer client.Close()
	hasOrders := func(addr string) {
		t.Helper()
		resp, err := client.Invoke(ctx, addr, remoting.NewRequest(remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "Orders"}))
		check(err)
		if offset, _ := resp.Ext.Get("offset"); offset != "2" {
			t.Errorf("the queue ends at %q, want 2: %v", offset, resp.Err())
		}
	}

	names, err := namesrv.Start(ctx, namesrv.Options{Listen: "127.0.0.1:0"})
	check(err)
	config := broker.NewConfig()
	config.ListenPort, config.NameServers = 0, []string{names.Addr().String()}
	b, err := broker.Start(ctx, broker.Options{Dir: dir, Config: config, Store: options})
	check(err)
	hasOrders(b.Addr())
	check(b.Shutdown(ctx))
	check(names.Shutdown(ctx))

	hasOrders(gantrytest.Start(t, gantrytest.Options{Dir: dir, Store: options}).Addr)
}

// TestProgramWithDefaults relies on a put that is synced, on the index, and on timers.
func TestProgramWithDefaults(t *testing.T) {
	ctx := context.Background()
	s, err := store.Open(ctx, t.TempDir(), &store.Options{Timers: true, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 400})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if flush := s.Options().Flush; flush != store.FlushSync {
		t.Errorf("the default flush mode is %v", flush)
	}
	for _, properties := range []message.Properties{message.NewProperties("KEYS", "order-4711", "TAGS", "new"), message.NewProperties("TIMER_DELAY_SEC", "3600")} {
		if _, err := s.Put(ctx, &message.Message{Topic: "Orders", Body: []byte("one bicycle"), Properties: properties}); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.WaitDispatched(ctx); err != nil {
		t.Fatal(err)
	}
	hits, err := s.Query(ctx, "Orders", "order-4711", store.QueryOptions{})
	if err != nil || len(hits) != 1 || string(hits[0].Body) != "one bicycle" {
		t.Errorf("got %v and %v, want the message with the key", hits, err)
	}
	if got, err := s.Get("Orders", 0, 1, store.GetOptions{}); err != nil || got.Status == store.Found {
		t.Errorf("got %v and %v, want the delayed message to wait", got.Status, err)
	}
}

// TestProgramWithTheFileOfProduction starts a test broker with a file for gantry apply, and changes its group.
func TestProgramWithTheFileOfProduction(t *testing.T) {
	file := filepath.Join(t.TempDir(), "gantry.yaml")
	if err := os.WriteFile(file, []byte("groups:\n  - {name: billing, retries: 7}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	pair := gantrytest.Start(t, gantrytest.Options{Apply: file, Properties: map[string]string{"autoCreateSubscriptionGroup": "false"}})
	pair.CreateGroup(gantrytest.Group{Name: "billing", RetryDelays: []time.Duration{4711 * time.Millisecond}})

	client := remoting.NewClient(remoting.ClientOptions{})
	defer client.Close()
	resp, err := client.Invoke(context.Background(), pair.Addr, remoting.NewRequest(remoting.ReqGetAllSubscriptionGroupConfig, nil))
	if err != nil {
		t.Fatal(err)
	}
	if groups := string(resp.Body); !strings.Contains(groups, `"retryMaxTimes":7`) || !strings.Contains(groups, "4711") {
		t.Errorf("want the retries of the file and the delay of the test: %s", groups)
	}
}

// TestProgramWithUsers is the manual's example of a test with access control.
func TestProgramWithUsers(t *testing.T) {
	pair := gantrytest.Start(t, gantrytest.Options{AccessControl: true})
	pair.CreateTopic(gantrytest.Topic{Name: "Orders", Queues: 4, Type: gantrytest.FIFO})
	pair.CreateGroup(gantrytest.Group{Name: "billing", FIFO: true, MaxDeliveries: 3})
	pair.CreateUser(gantrytest.User{Name: "worker", Password: "secret", Receive: []string{"Orders"}, Groups: []string{"billing"}})
	if pair.NameServer == "" || pair.GRPC == "" || pair.Root.Password == "" {
		t.Errorf("a client cannot connect to %q and %q as %q", pair.NameServer, pair.GRPC, pair.Root.Name)
	}
}
