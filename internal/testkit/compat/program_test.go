// This file is a user's program, written for 03bff58. It imports public packages only.
// If it does not compile or pass, a promise is broken: do not adapt it.

package compat_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/gantrytest"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

// Every exported name of the root package.
var (
	_ *gantry.Arrival
	_ *gantry.Bound
	_ *gantry.CheckpointInfo
	_ *gantry.CleanOptions
	_ *gantry.CorruptError
	_ *gantry.DamagePolicy
	_ *gantry.DelayProgress
	_ *gantry.Events
	_ *gantry.FileInfo
	_ *gantry.Filter
	_ *gantry.FlushMode
	_ *gantry.GetOptions
	_ *gantry.GetResult
	_ *gantry.GetStatus
	_ *gantry.IndexFileInfo
	_ *gantry.Info
	_ *gantry.Options
	_ *gantry.Progress
	_ *gantry.PutResult
	_ *gantry.PutStatus
	_ *gantry.QueryOptions
	_ *gantry.QueueInfo
	_ *gantry.Record
	_ *gantry.Recovery
	_ *gantry.Removal
	_ *gantry.Replication
	_ *gantry.Scrub
	_ *gantry.Stats
	_ *gantry.Store
	_ *gantry.TimerStats
	_ *gantry.TimerTopicStats
	_ *gantry.Tuning

	_ = []any{
		gantry.LockHolder, gantry.LockedBy, gantry.Tags, gantry.PutStatusOf, gantry.Open,
	}
	_ = []error{
		gantry.ErrClosed, gantry.ErrCorrupt, gantry.ErrNotFound, gantry.ErrReadOnly, gantry.ErrLocked,
		gantry.ErrDiskFull, gantry.ErrMessageIllegal, gantry.ErrPropertiesSizeExceeded, gantry.ErrFlushTimeout, gantry.ErrBusy,
		gantry.ErrFollower, gantry.ErrTimerCongested, gantry.ErrQueuesWithoutLog, gantry.ErrUnsupported,
	}
)

const (
	_ = gantry.AnyTags
	_ = gantry.Lower
	_ = gantry.Upper
	_ = gantry.RefuseDamage
	_ = gantry.QuarantineDamage
	_ = gantry.FlushAsync
	_ = gantry.FlushSync
	_ = gantry.Found
	_ = gantry.NoMatchedMessage
	_ = gantry.MessageWasRemoving
	_ = gantry.OffsetFoundNull
	_ = gantry.OffsetOverflowBadly
	_ = gantry.OffsetOverflowOne
	_ = gantry.OffsetTooSmall
	_ = gantry.NoMatchedLogicQueue
	_ = gantry.NoMessageInQueue
	_ = gantry.GetFailed
	_ = gantry.PutOK
	_ = gantry.FlushDiskTimeout
	_ = gantry.ServiceNotAvailable
	_ = gantry.MessageIllegal
	_ = gantry.PropertiesSizeExceeded
	_ = gantry.OSPageCacheBusy
	_ = gantry.CreateMappedFileFailed
	_ = gantry.UnknownError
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
	options := gantry.Options{Flush: gantry.FlushSync, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 400}

	store, err := gantry.Open(ctx, dir, &options)
	check(err)
	for _, tag := range []string{"new", "paid"} {
		_, err := store.Put(ctx, &message.Message{Topic: "Orders", Body: []byte(tag), Properties: message.NewProperties(message.PropTags, tag)})
		if status := gantry.PutStatusOf(err); status != gantry.PutOK {
			t.Fatal(status, err)
		}
	}
	check(store.WaitDispatched(ctx))
	got, err := store.Get("Orders", 0, 0, gantry.GetOptions{Filter: gantry.Tags("paid")})
	check(err)
	messages, err := got.Messages()
	check(err)
	if got.Status != gantry.Found || len(messages) != 1 || string(messages[0].Body) != "paid" {
		t.Errorf("got %v and %v, want the message with the tag", got.Status, messages)
	}
	if _, err := gantry.Open(ctx, dir, &options); !errors.Is(err, gantry.ErrLocked) {
		t.Errorf("a second Open: got %v, want ErrLocked", err)
	}
	check(store.Close())
	if _, locked, err := gantry.LockedBy(dir); locked || err != nil {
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
