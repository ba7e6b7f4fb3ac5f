package broker

import (
	"encoding/json"
	"errors"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/javajson"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// TestTakeOver: the directory of a Java broker is served as it is: the same
// topics, groups, offsets and messages; and it continues from there.
func TestTakeOver(t *testing.T) {
	for _, st := range []string{"4.9.4-broker-dir", "5.4.0-broker-dir"} {
		t.Run(st, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				mem := memfs.New()
				if err := golden.UnpackTo(mem, "/store", st); err != nil {
					t.Fatal(err)
				}
				read := func(name string, v any) {
					t.Helper()
					if err := javajson.Unmarshal(readFile(t, mem, "/store/config/"+name), v); err != nil {
						t.Fatal(err)
					}
				}
				var topics struct {
					TopicConfigTable map[string]struct{ ReadQueueNums, WriteQueueNums, Perm int32 }
				}
				var groups struct {
					SubscriptionGroupTable map[string]struct{ RetryMaxTimes int32 }
				}
				var offsets struct {
					OffsetTable map[string]map[string]int64
				}
				read("topics.json", &topics)
				read("subscriptionGroup.json", &groups)
				read("consumerOffset.json", &offsets)
				manifest, err := golden.Load(st)
				if err != nil {
					t.Fatal(err)
				}

				r := startRig(t, func(o *Options) {
					o.FS, o.Config.ClusterName = mem, "GoldenCluster"
					o.Store = store.Options{CleanInterval: -1, NoDelivery: true}
				})
				check := func() {
					t.Helper()
					for name, want := range topics.TopicConfigTable {
						got := Body(t, r.OK(remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: name}, nil), new(remoting.TopicConfig))
						if got.ReadQueueNums != want.ReadQueueNums || got.WriteQueueNums != want.WriteQueueNums || got.Perm != want.Perm {
							t.Errorf("topic %s: %+v, want %+v", name, got, want)
						}
					}
					for name, want := range groups.SubscriptionGroupTable {
						got := Body(t, r.OK(remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: name}, nil), new(remoting.GroupConfig))
						if got.RetryMaxTimes != want.RetryMaxTimes {
							t.Errorf("group %s: %+v, want %+v", name, got, want)
						}
					}
					n := 0
					for key, queues := range offsets.OffsetTable {
						topic, group, _ := strings.Cut(key, "@")
						for id, want := range queues {
							queue, err := strconv.Atoi(id)
							if err != nil {
								t.Fatal(err)
							}
							if want < 0 { // no offset
								continue
							}
							if got, err := r.Offset(group, topic, int32(queue)); got != want || err != nil {
								t.Errorf("offset of %s in %s/%d: %d, %v, want %d", group, topic, queue, got, err, want)
							}
							n++
						}
					}
					if n < 10 {
						t.Errorf("only %d offsets", n)
					}
				}
				check()
				if got, want := r.messages(), len(manifest.Messages); got < want/2 || got > want {
					t.Errorf("%d messages can be pulled, the log has %d", got, want)
				}
				for _, l := range manifest.Lookups {
					if l.ID == "" { // nothing is there
						r.Refused(remoting.CodeSystemError, remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(l.PhysicalOffset)}, nil)
						continue
					}
					resp := r.OK(remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(l.PhysicalOffset)}, nil)
					if m := Records(t, resp.Body)[0]; m.MsgID() != l.ID {
						t.Errorf("message at %d: %s, want %s", l.PhysicalOffset, m.MsgID(), l.ID)
					}
				}
				// One transaction is open, with one question after the other.
				r.wantOpen(1)
				open := Records(t, r.OK(remoting.ReqPullMessage, PullHeader(message.HalfTopic, 0, r.savedHalf()), nil).Body)[0]
				if times, _ := strconv.Atoi(open.Properties.Map()["TRANSACTION_CHECK_TIMES"]); times < 5 {
					t.Errorf("the open one was checked %d times: %+v", times, open)
				}

				before := r.messages()
				r.Send("TopicTest", 0, "new", "KEYS", "new")
				r.CommitTx(r.Begin("TopicTest", "committed"))
				if got := r.messages(); got != before+4 { // the half message and the op message, too
					t.Errorf("%d messages, want %d", got, before+4)
				}
				r.restart()
				delete(offsets.OffsetTable, "RMQ_SYS_TRANS_HALF_TOPIC@CID_RMQ_SYS_TRANS") // they move on
				delete(offsets.OffsetTable, "RMQ_SYS_TRANS_OP_HALF_TOPIC@CID_RMQ_SYS_TRANS")
				check()
				r.wantOpen(1)
				if got := r.messages(); got != before+4 {
					t.Errorf("%d messages after a restart, want %d", got, before+4)
				}
				// Java can read what was written.
				if !json.Valid(normalized(t, readFile(t, mem, "/store/config/topics.json"))) {
					t.Error("topics.json is not JSON any more")
				}
			})
		})
	}
}

func normalized(t testing.TB, data []byte) []byte {
	t.Helper()
	std, err := jsonscan.Normalize(data)
	if err != nil {
		t.Fatal(err)
	}
	return std
}

// messages counts what can be pulled from all queues.
func (r *rig) messages() (n int) {
	r.t.Helper()
	r.dispatched()
	for _, q := range r.b.store.Queues() {
		for off := q.MinOffset; off < q.MaxOffset; {
			got, err := r.b.store.Get(q.Topic, q.QueueID, off, store.GetOptions{})
			if err != nil || got.NextOffset <= off {
				r.t.Fatalf("%s/%d at %d: %v, %v", q.Topic, q.QueueID, off, got.Status, err)
			}
			for range got.Records {
				n++
			}
			off = got.NextOffset
		}
	}
	return n
}

// javaOptions are those of a broker on a copy of a golden store.
func javaOptions(t *testing.T, store string) Options {
	t.Helper()
	o := Options{Dir: "/store", Config: NewConfig(), FS: memfs.New(), Network: memnet.New().Host()}
	o.Store.CleanInterval = -1
	if err := golden.UnpackTo(o.FS, o.Dir, store); err != nil {
		t.Fatal(err)
	}
	return o
}

func TestCompactionTopicOfJavaIsServed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const topics = `{"topicConfigTable":{"CompactTopic":{"topicName":"CompactTopic","attributes":{"cleanup.policy":"COMPACTION"}}}}`
		java := javaOptions(t, "5.4.0-compaction")
		if err := errors.Join(java.FS.MkdirAll("/store/config"), vfs.WriteFileAtomic(java.FS, "/store/config/topics.json", []byte(topics))); err != nil {
			t.Fatal(err)
		}
		r := startRig(t, func(o *Options) { o.FS, o.Store = java.FS, java.Store })
		if records, err := r.b.ops.Lookup().Browse(t.Context(), "CompactTopic", 0, 0, 1); len(records) != 1 || !r.b.ops.Archive().InUse() {
			t.Errorf("it has %d records: %v", len(records), err)
		}
	})
}

func TestUnservedStateIsRefused(t *testing.T) {
	for store, texts := range map[string][]string{
		"5.4.0-compaction": {"132 messages", "of topic CompactTopic"},
	} {
		t.Run(store, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := javaOptions(t, store)
				o.Config.ListenPort = 0
				before, _ := golden.Tree(o.FS, o.Dir)
				b, err := Start(t.Context(), o)
				if err == nil {
					stopBroker(t, b)
				}
				if !errors.Is(err, ErrUnservedState) {
					t.Fatalf("got %v, want ErrUnservedState", err)
				}
				for _, text := range append(texts, "acceptUnservedState=true") {
					if !strings.Contains(err.Error(), text) {
						t.Errorf("%q is not in %q", text, err)
					}
				}
				after, err := golden.Tree(o.FS, o.Dir)
				if d := golden.DiffTrees(before, after); err != nil || len(d) > 0 {
					t.Errorf("the directory has changed: %q, %v", d, err)
				}
			})
		})
	}
}

// savedHalf saves the broker's state and returns the offset before which no half
// message is open.
func (r *rig) savedHalf() int64 {
	r.t.Helper()
	if err := r.b.ops.Save(); err != nil {
		r.t.Fatal(err)
	}
	off, _ := r.b.offsets.Query(metadata.TransactionGroup, message.HalfTopic, 0)
	return off
}
