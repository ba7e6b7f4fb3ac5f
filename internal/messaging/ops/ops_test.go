package ops

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// A rig is the operations on a store in memory, with topic T of one queue. Package
// broker tests the same operations through the wire protocol.
type rig struct {
	*Broker
	t          *testing.T
	cfg        Config
	checks     []Check // what producers were asked
	registered uint64  // the last change that name servers were told
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, cfg: Config{
		BrokerPermission: remoting.PermRead | remoting.PermWrite, AutoCreateTopic: true, AutoCreateSubscriptionGroup: true,
		LongPolling: true, UseServerSideResetOffset: true, InMemoryMaxRatio: defaultInMemoryRatio, TransactionCheckMax: 15,
	}}
	fs, log := memfs.New(), slog.New(slog.DiscardHandler)
	st := must(store.Open(t.Context(), "/store", &store.Options{
		Timers: true, FS: fs, CommitLogFileSize: 1 << 20, ConsumeQueueFileSize: 2000, IndexSlots: 100, IndexEntries: 400,
		Events: store.Events{Arrived: func(a store.Arrival) { r.Arrived(a) }},
	}))
	const dir = "/store/config"
	topics := must(metadata.OpenTopics(fs, dir, metadata.Defaults{ClusterName: "c", BrokerName: "b", AutoCreateTopic: true}, log))
	r.Broker = New(Env{
		Store: st, StoreHost: netip.MustParseAddrPort("127.0.0.1:10911"), IsBatchTopic: topics.IsBatch, Topics: topics,
		Groups: must(metadata.OpenGroups(fs, dir, log)), Offsets: must(metadata.OpenOffsets(fs, dir, log)),
		Filters: must(metadata.OpenFilters(fs, dir, log)), Clients: membership.New(membership.Options{}),
		Config: func() *Config { return &r.cfg }, Now: func() int64 { return time.Now().UnixMilli() }, Log: log, Observer: unobserved{},
		Register: func(_ context.Context, change uint64) { r.registered = change },
		FindProducer: func(_, _ string) func(Check) error {
			return func(c Check) error { r.checks = append(r.checks, c); return nil }
		},
	})
	t.Cleanup(func() {
		r.StopHolding()
		r.env.Clients.Close()
		r.want(st.Close(), nil)
	})
	r.want(r.UpdateTopics(t.Context(), remoting.TopicConfig{
		TopicName: "T", ReadQueueNums: 1, WriteQueueNums: 1, Perm: r.cfg.BrokerPermission, TopicFilterType: remoting.FilterTypeSingle,
	}), nil)
	return r
}

type unobserved struct{}

func (unobserved) Sent(string, int, int, bool)           {}
func (unobserved) Received(string, Kind, int, int)       {}
func (unobserved) SentBack(string, string)               {}
func (unobserved) DeadLettered(string, string)           {}
func (unobserved) TransactionEnded(string, bool, int64)  {}
func (unobserved) Pulled(string, string, int, int)       {}
func (unobserved) PulledTo(string, string, int32, int64) {}
func (unobserved) QueuesRemoved(string)                  {}
func (unobserved) PutTook(time.Duration)                 {}
func (unobserved) GetTook(time.Duration)                 {}

func (r *rig) want(err, kind error) {
	r.t.Helper()
	if !errors.Is(err, kind) {
		r.t.Fatalf("error %v, want %v", err, kind)
	}
}

func request(topic, body string, props ...string) *SendRequest {
	return &SendRequest{Message: message.Message{Topic: topic, Body: []byte(body), Properties: message.NewProperties(props...)}}
}

// send stores a message in T and waits until it can be pulled.
func (r *rig) send(body string, props ...string) store.PutResult {
	sent := must(r.Send(r.t.Context(), request("T", body, props...)))
	r.want(r.env.Store.WaitDispatched(r.t.Context()), nil)
	return sent.Stored
}

func pullOf(topic string) PullRequest {
	return PullRequest{Group: "G", Topic: topic, MaxMessages: 32, OwnSubscription: true}
}

// wantBodies pulls queue 0 of a topic from its start.
func (r *rig) wantBodies(topic string, want ...string) {
	r.t.Helper()
	r.want(r.env.Store.WaitDispatched(r.t.Context()), nil)
	var got []string
	for rest := must(r.Pull(r.t.Context(), pullOf(topic), nil)).Records; len(rest) > 0; rest = rest[message.Size(rest):] {
		got = append(got, string(must(message.Decode(rest[:message.Size(rest)])).Body))
	}
	if !slices.Equal(got, want) {
		r.t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

// TestLifeOfAMessage: send, pull, query, commit, reset, send back, delete the topic.
func TestLifeOfAMessage(t *testing.T) {
	r, ctx := newRig(t), t.Context()
	at := r.send("m", message.PropKeys, "k").PhysicalOffset
	r.wantBodies("T", "m")
	if found := must(r.Query(ctx, "T", "k", store.QueryOptions{})); !bytes.Equal(found, must(r.RecordAt(ctx, at))) {
		t.Errorf("the query found %q", found)
	}
	must(r.CommitOffset("G", "T", 0, 1))
	if off := must(r.ConsumerOffset("G", "T", 0, false)); off != 1 {
		t.Errorf("offset %d, want 1", off)
	}
	_, _, err := r.ResetOffsets(ResetRequest{Group: "G", Topic: "T"})
	r.want(err, nil)
	if res := must(r.Pull(ctx, pullOf("T"), nil)); res.Status != PullOffsetMoved || res.Next != 0 {
		t.Errorf("pull after a reset: %+v", res)
	}
	r.want(r.SendBack(ctx, SendBackRequest{Group: "G", At: at, DelayLevel: -1}), nil)
	r.wantBodies("%DLQ%G", "m")
	if r.registered < r.env.Topics.ChangeOf("%DLQ%G") {
		t.Error("the new topic was not registered")
	}
	r.want(r.DeleteTopic(ctx, "T"), nil)
	_, err = r.ConsumerOffset("G", "T", 0, true)
	r.want(err, ErrNoOffset)
}
