package broker

import (
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/statictopics"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// staticCluster has the brokers "a" and "b", and the static topic T with one queue on "a".
type staticCluster struct {
	t      *testing.T
	host   vnet.Network
	a, b   *rig
	now    atomic.Int64
	client *client.Client
	// allowed counts down the changes of a mapping that the client may send.
	allowed atomic.Int32
}

func newStaticCluster(t *testing.T) *staticCluster {
	c := &staticCluster{t: t, host: memnet.New().Host()}
	c.now.Store(timerEpoch)
	c.allowed.Store(1000)
	names := []string{servertest.NameServer(t, c.host, "127.0.0.1:0").Addr().String()}
	start := func(name string) *rig {
		o := Options{Dir: "/store", Config: NewConfig(), FS: memfs.NewCrashable(1), Network: c.host, Store: SmallStore(), Now: c.now.Load}
		o.Config.BrokerName, o.Config.NameServers = name, names
		return c.start(o)
	}
	c.a, c.b = start("a"), start("b")
	var err error
	c.client, err = client.New(client.Options{NameServers: names, Network: c.host, Timeout: Limit, Check: func(req *remoting.Command) error {
		if req.Code == remoting.ReqUpdateAndCreateStaticTopic && c.allowed.Add(-1) < 0 {
			return fmt.Errorf("interrupted")
		}
		return nil
	}})
	c.must(nil, err)
	t.Cleanup(func() { c.must(nil, c.client.Close()) })
	c.must(statictopics.Grow(t.Context(), admin.New(c.client), "T", 1, []string{"a"}))
	return c
}

// start starts a broker on a free port, because the brokers talk to each other.
func (c *staticCluster) start(o Options) *rig {
	o.Config.BindAddress, o.Config.Advertise, o.Config.ListenPort = "127.0.0.1", "127.0.0.1", 0
	r := (&replicaGroup{t: c.t}).startWith(o).rig
	c.must(nil, r.b.registrar.RegisterAll(c.t.Context()))
	return r
}

// crash returns a broker on what a crash leaves of the files of r.
func (c *staticCluster) crash(r *rig, policy memfs.Policy) *rig {
	o := r.b.opts
	o.FS = o.FS.(*memfs.FS).CrashClone(policy)
	stopBroker(c.t, r.b)
	return c.start(o)
}

func (c *staticCluster) must(_ any, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *staticCluster) moveTo(broker string) ([]statictopic.Queue, error) {
	c.now.Add(1000)
	return statictopics.Remap(c.t.Context(), admin.New(c.client), "T", []string{broker})
}

// want reads the logical queue 0 at its leader as a Java client does.
func (c *staticCluster) want(leader *rig, want string) {
	c.t.Helper()
	var got []string
	for offset, code := int64(0), int32(0); code != remoting.CodePullNotFound; {
		resp := leader.Call(remoting.ReqPullMessage, PullHeader("T", 0, offset), nil)
		h := Decode(c.t, resp, new(remoting.PullMessageResponse))
		for _, m := range Records(c.t, resp.Body) {
			got = append(got, fmt.Sprintf("%s@%d", m.Body, int64(m.QueueOffset)+h.OffsetDelta))
		}
		offset, code = h.NextBeginOffset, resp.Code
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("read %q, want %q", got, want)
	}
}

func TestStaticQueueMovesThereAndBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		a, b := c.a, c.b
		a.Send("T", 0, "one")
		c.must(c.moveTo("b"))
		a.Refused(remoting.CodeNotLeaderForQueue, remoting.ReqSendMessageV2, SendHeader("T", 0), []byte("m"))
		a.Refused(remoting.CodeNotLeaderForQueue, remoting.ReqPullMessage, PullHeader("T", 0, 0), nil)
		b.Send("T", 0, "two")
		c.must(c.moveTo("a"))
		a = c.crash(a, memfs.KeepAll)
		held := a.Later(remoting.ReqPullMessage, HoldHeader("T", 0, 20000))
		if sent := a.Send("T", 0, "three"); sent.QueueID != 0 || sent.QueueOffset != 20000 {
			t.Errorf("sent %+v", sent)
		}
		if next := Await(t, held).Ext.Value("nextBeginOffset"); next != "20001" {
			t.Errorf("a held pull goes on at %s", next)
		}
		c.want(a, "one@0 two@10000 three@20000")

		for _, tc := range []struct {
			code int32
			h    remoting.Header
			want int64
		}{
			{remoting.ReqGetMinOffset, &remoting.QueueRequest{Topic: "T"}, 0},
			{remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: "T"}, 20001},
			{remoting.ReqSearchOffsetByTimestamp, &remoting.SearchOffsetRequest{Topic: "T", Timestamp: 1}, 0},
			{remoting.ReqSearchOffsetByTimestamp, &remoting.SearchOffsetRequest{Topic: "T", Timestamp: timerEpoch + 1500}, 10001},
			{remoting.ReqGetEarliestMsgStoreTime, &remoting.QueueRequest{Topic: "T"}, timerEpoch},
		} {
			if got := a.OK(tc.code, tc.h, nil).Ext[0].Value; got != strconv.FormatInt(tc.want, 10) {
				t.Errorf("%s %+v: %s, want %d", remoting.RequestName(tc.code), tc.h, got, tc.want)
			}
		}
		a.newPeer("c").Heartbeat("G", "T")
		b.newPeer("c").Heartbeat("G", "T")
		stats := Body(t, a.OK(remoting.ReqGetConsumeStats, &remoting.ConsumeStatsRequest{ConsumerGroup: "G", Topic: "T"}, nil), new(remoting.ConsumeStats))
		if got := stats.OffsetTable[remoting.MessageQueue{Topic: "T", BrokerName: a.b.config().BrokerName, QueueID: 1}].ConsumerOffset; got != -1 {
			t.Errorf("the group is at %d in a segment that it has not read", got)
		}
		// The offset goes back across one move and across two.
		for _, offset := range []int64{1, 10001, 20001, 10000, 20000, 0, 10001, 1} {
			c.must(nil, a.Commit("G", "T", 0, offset).Err())
			if got, err := a.Offset("G", "T", 0); got != offset {
				t.Errorf("committed %d, read %d, %v", offset, got, err)
			}
		}
		a.Refused(remoting.CodeInvalidParameter, remoting.ReqInvokeBrokerToResetOffset, &remoting.ResetOffsetRequest{Topic: "T", Group: "G"}, nil)
	})
}

func TestInterruptedMoveIsFinished(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for reached := range int32(4) {
			c := newStaticCluster(t)
			c.a.Send("T", 0, "one")
			c.allowed.Store(reached)
			if _, err := c.moveTo("b"); err == nil {
				t.Fatalf("not interrupted after %d requests", reached)
			}
			if reached > 0 {
				c.want(c.b, "one@0")
			}
			c.allowed.Store(1000)
			c.must(c.moveTo("b"))
			c.b = c.crash(c.b, memfs.LoseUnsynced)
			c.b.Send("T", 0, "two")
			c.want(c.b, "one@0 two@10000")
		}
	})
}

func TestOwnClientOnAStaticTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.a.Send("T", 0, "one")
		c.must(c.moveTo("b"))
		c.must(c.moveTo("a"))
		c.must(nil, c.a.b.registrar.RegisterAll(t.Context()))
		c.must(nil, c.b.b.registrar.RegisterAll(t.Context()))
		p, err := client.NewProducer(c.client, client.ProducerOptions{Group: "P"})
		c.must(nil, err)
		for range 3 {
			c.must(p.Send(t.Context(), &message.Message{Topic: "T", Body: []byte("m")}))
		}
		route, err := c.client.Route(t.Context(), "T")
		c.must(nil, err)
		var ends []int64
		c.a.dispatched()
		for _, q := range route.ReadQueues() {
			end, err := c.client.MaxOffset(t.Context(), q)
			c.must(nil, err)
			ends = append(ends, end)
		}
		if fmt.Sprint(ends) != "[1 3 0]" || len(route.WriteQueues()) != 1 {
			t.Errorf("the physical queues end at %d; queues to write: %v", ends, route.WriteQueues())
		}
	})
}

func TestExpiredSegmentsAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.must(c.moveTo("b"))
		c.b.Send("T", 0, "one")
		c.must(c.moveTo("a"))
		c.must(nil, c.a.b.api.DropExpiredSegments(t.Context()))
		if q := c.a.b.static.Get("T").Queues[0]; len(q) != 2 {
			t.Errorf("got %+v, want all but the first segment", q)
		}
		c.want(c.a, "one@10000")
	})
}

func TestStaticTopicRefusals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		a := c.a
		for _, props := range [][]string{{"DELAY", "1"}, {"TIMER_DELAY_SEC", "1"}, {"TRAN_MSG", "true"}} {
			a.Refused(remoting.CodeMessageIllegal, remoting.ReqSendMessageV2, SendHeader("T", 0, props...), []byte("m"))
		}
		before := a.b.static.Get("T")
		for from, to := range map[string]string{
			`{"bname":"a"`: `{"bname":"b"`, `"topic":"T"`: `"topic":"U"`, `"epoch":`: `"epoch":-`, `__global__`: `other`, `"totalQueues":1`: `"totalQueues":0`,
			`"gen":0`: `"gen":1`, `"logicOffset":0`: `"logicOffset":5`, `"queueId":0`: `"queueId":1`, `"endOffset":-1`: `"endOffset":9`, `]}}`: ``,
		} {
			h := &remoting.CreateTopicRequest{Topic: "T", ReadQueueNums: 2, WriteQueueNums: 2, Perm: 6, TopicFilterType: remoting.FilterTypeSingle}
			a.Refused(remoting.CodeInvalidParameter, remoting.ReqUpdateAndCreateStaticTopic, h, []byte(strings.Replace(string(before.Encode()), from, to, 1)))
		}
		if topic, _ := a.b.topics.Get("T"); a.b.static.Get("T") != before || topic.ReadQueueNums != 1 {
			t.Error("a refused mapping has changed the topic")
		}
		a.Send("T", 0, "a key without a window is no reason to refuse", "KEYS", "dedup:k")
		a.OK(remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "T"}, nil)
		if c.crash(a, memfs.LoseUnsynced).b.static.Get("T") != nil {
			t.Error("the mapping has outlived its topic")
		}
	})
}

func TestWhereAGroupBeginsALogicalQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.a.Send("T", 0, "one")
		c.must(c.moveTo("b"))
		c.b.Send("T", 0, "two")
		for group, from := range map[string]int64{"Early": 0, "Late": 10001} {
			c.a.newPeer("c").Heartbeat(group, "T")
			for _, offset := range []int64{from, 10001} { // the later pull must not hide the first one
				h := PullHeader("T", 0, offset)
				h.ConsumerGroup = group
				c.b.Call(remoting.ReqPullMessage, h, nil)
			}
			c.b = c.crash(c.b, memfs.KeepAll)
			if got, err := c.b.Offset(group, "T", 0); got != from || err != nil {
				t.Errorf("%s goes on at %d, %v, want %d", group, got, err, from)
			}
		}
	})
}

func TestGroupThatHasPassedASegmentNeedsNothingOfIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.a.Send("T", 0, "one")
		c.must(c.moveTo("b"))
		c.b.Send("T", 0, "two")
		c.a.newPeer("c").Heartbeat("G", "T")
		c.b.newPeer("c").Heartbeat("G", "T")
		_, end := c.a.b.store.Range()
		for _, offset := range []int64{0, 10001} {
			c.must(nil, c.b.Commit("G", "T", 0, offset).Err())
			if isNeeded := c.a.b.ops.Lifetime().Limits().Needed < end; isNeeded != (offset == 0) {
				t.Errorf("at offset %d the sealed segment is needed: %v", offset, isNeeded)
			}
		}
	})
}

func TestGroupDoesNotReadALogicalQueueWithoutAFirstOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.a.Send("T", 0, "one")
		c.must(c.moveTo("b"))
		c.a.newPeer("c").Heartbeat("CG", "T")
		disk := c.a.b.opts.FS.(*memfs.FS)
		disk.SetCapacity(disk.Used())
		for range 2 {
			c.b.Refused(remoting.CodeSystemError, remoting.ReqPullMessage, PullHeader("T", 0, 0), nil)
		}
		disk.SetCapacity(0)
		c.b.OK(remoting.ReqPullMessage, PullHeader("T", 0, 0), nil)
	})
}

// The consumer has pulled "one" and not processed it, and the broker has no offset of its group. Its next
// pull stores the first offset in the sealed segment, and reads the newest one.
func TestPullOfAnotherSegmentWaitsForTheFirstOffset(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newStaticCluster(t)
		c.a.Send("T", 0, "one")
		c.must(c.moveTo("b"))
		next := c.b.Send("T", 0, "two").QueueOffset
		c.a.newPeer("c").Heartbeat("CG", "T")
		h := PullHeader("T", 0, int64(next))
		h.SysFlag, h.CommitOffset = h.SysFlag|remoting.PullCommitOffset, 0
		disk := c.a.b.opts.FS.(*memfs.FS)
		disk.SetCapacity(disk.Used())
		defer disk.SetCapacity(0)
		for range 2 { // the second time the offset is in the table, but not saved
			c.b.Refused(remoting.CodeSystemError, remoting.ReqPullMessage, h, nil)
		}
		disk.SetCapacity(0)
		c.b.OK(remoting.ReqPullMessage, h, nil)
		if offset, ok := c.crash(c.a, memfs.LoseUnsynced).b.offsets.Query("CG", "T", 0); offset != 0 || !ok {
			t.Errorf("after a power loss the group's offset is %d (stored: %v), want 0", offset, ok)
		}
	})
}
