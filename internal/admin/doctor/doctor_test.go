package doctor

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/admin/pending"
	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/base/certs/certstest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

type options = client.ConsumerOptions

// A plant brings about one cause. It returns what happens between the two looks, which may be nil.
type plant struct {
	cause    Cause
	name     string
	settings []string
	do       func(r *rig) (between func())
	parts    []string // of the finding
}

// hangOn returns a handler that never returns from the message at an offset.
func hangOn(offset message.QueueOffset) client.Handler {
	return func(ctx context.Context, m message.Ext) client.Result {
		if m.QueueOffset == offset {
			<-ctx.Done()
		}
		return client.Consumed()
	}
}

// A tap lets a handler finish the messages below an offset that grows.
type tap struct {
	mu    sync.Mutex
	limit message.QueueOffset
	moved chan struct{}
}

func newTap() *tap { return &tap{moved: make(chan struct{})} }

func (t *tap) open(limit message.QueueOffset) {
	t.mu.Lock()
	defer t.mu.Unlock()
	close(t.moved)
	t.limit, t.moved = limit, make(chan struct{})
}

func (t *tap) handle(ctx context.Context, m message.Ext) client.Result {
	for ctx.Err() == nil {
		t.mu.Lock()
		limit, moved := t.limit, t.moved
		t.mu.Unlock()
		if m.QueueOffset < limit {
			break
		}
		select {
		case <-moved:
		case <-ctx.Done():
		}
	}
	return client.Consumed()
}

// A frozenConn drops what it reads once frozen is set, as if the process had been stopped.
type frozenConn struct {
	net.Conn
	frozen *atomic.Bool
}

func (c frozenConn) Read(p []byte) (n int, err error) {
	for n, err = c.Conn.Read(p); err == nil && c.frozen.Load(); {
		n, err = c.Conn.Read(p)
	}
	return n, err
}

func (r *rig) halfMessage(check func(context.Context, *message.Ext) client.TransactionState) *client.Client {
	c := r.connect(client.Options{})
	p := must(client.NewProducer(c, client.ProducerOptions{Group: "shop", Check: check}))(r)
	_, _, err := p.SendInTransaction(r.Context(), &message.Message{Topic: "T", Body: []byte("x")},
		func(context.Context, client.SendResult) client.TransactionState { return client.TransactionUnknown })
	r.check(err)
	return c
}

func (r *rig) awaitBrokers(n int) {
	r.await(func() bool { return len(must(r.Brokers(r.Context()))(r)) == n })
}

func (r *rig) awaitEnd(topic string, n int64) {
	r.await(func() bool {
		queues, _ := r.QueuesAt(r.Context(), r.a.Addr(), topic)
		return len(queues) > 0 && queues[0].MaxOffset >= n
	})
}

var plants = []plant{
	{SubscriptionsDiffer, "tags", nil, func(r *rig) func() {
		r.join("one", options{Subscriptions: wants("T", "paid")})
		r.join("two", options{Subscriptions: wants("T", "it's")})
		r.send(10, "paid", 0, 1)
		return nil
	}, []string{`\"paid\" by one`, `\"it's\" by two`, "Two applications seem to share group G", `"critical"`, "dead letter"}},
	{SubscriptionsDiffer, "topics", nil, func(r *rig) func() {
		r.topic(r.a, "U", 2, 2)
		r.join("one", options{})
		r.join("two", options{Subscriptions: wants("U", "*")})
		r.send(5, "a", 0, 1)
		return nil
	}, []string{"T is not subscribed to by two", "U is not subscribed to by one"}},
	{SubscriptionsDiffer, "gRPC", nil, func(r *rig) func() {
		r.joinGRPC("host@1@0@a", "G", "paid")
		r.joinGRPC("host@2@0@a", "G", "new")
		return nil
	}, []string{`\"new\" by host@2@0@a`}},
	{SubscriptionSkips, "", nil, skipWantedMessages, []string{"Group G has skipped messages of T", "Skipped on broker-a: 2"}},
	{SharedClientID, "", nil, func(r *rig) func() {
		r.join("same", options{})
		time.Sleep(time.Second)
		r.join("same", options{})
		time.Sleep(30 * time.Second) // until its next heartbeat, the first one may be a connection of a pool
		return nil
	}, []string{"The id same is connected from 127.0.0.1:"}},
	{IdleMembers, "", nil, func(r *rig) func() {
		busy := options{Handler: newTap().handle}
		members := []*client.Consumer{r.join("m1", busy), r.join("m2", busy), r.join("m3", busy)}
		for i, share := range []int{1, 1, 0} {
			r.awaitShare(members[i], share)
		}
		r.send(1, "a", 0)
		r.awaitState("m1", 0, 0, 1)
		return nil
	}, []string{"These hold no queue: m3", "topic update T --queues 3 --broker broker-a"}},
	{UnheldQueue, "a lock that another client has kept", nil, func(r *rig) func() {
		lock := &remoting.LockBatch{ConsumerGroup: "G", ClientID: "gone", Queues: []remoting.MessageQueue{{Topic: "T", BrokerName: "broker-a", QueueID: 1}}}
		keep := func() {
			r.check(r.Do(r.Context(), r.a.Addr(), remoting.ReqLockBatchMQ, nil, remoting.EncodeBody(lock)))
		}
		keep()
		r.send(5, "a", 0, 1)
		r.join("m", options{Orderly: true})
		r.awaitState("m", 0, 5, 0)
		return keep
	}, []string{"Nobody holds broker-a/1. Waiting messages: 5, the oldest for ", "m holds broker-a/0"}},
	{StuckMember, "concurrent", nil, func(r *rig) func() {
		r.age(defaultTimeLimit)
		r.send(40, "a", 1)
		r.join("hung one", options{Handler: hangOn(3)})
		r.awaitState("hung one", 1, 3, 1)
		return nil
	}, []string{"Member hung one of group G is stuck on offset 3 of queue broker-a/1", `keys \"k3\"`, "-i 'hung one' -s", "-q 1 -s now -o 4"}},
	{StuckMember, "orderly", nil, func(r *rig) func() {
		r.age(defaultTimeLimit)
		r.send(5, "a", 0)
		var entered atomic.Bool
		r.join("m", options{Orderly: true, Handler: func(ctx context.Context, m message.Ext) client.Result {
			entered.Store(m.QueueOffset == 2)
			return hangOn(2)(ctx, m)
		}})
		r.await(entered.Load)
		r.awaitState("m", 0, 2, 3)
		return nil
	}, []string{"stuck on offset 2 of queue broker-a/0"}},
	{StuckMember, "gRPC", nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.send(1, "a", 0)
		r.joinGRPC("host@1@0@a", "G", "*").receive(1, false)
		r.ahead = time.Hour - past - time.Minute // its invisible time is about to end, as if it were being prolonged
		return nil
	}, []string{"Member host@1@0@a of group G is stuck on offset 0", `keys \"k0\"`, "inFlight -g G -t T"}},
	{OrderBlocked, "pull", nil, func(r *rig) func() {
		r.send(5, "a", 0)
		r.join("m", options{Orderly: true, Handler: func(_ context.Context, m message.Ext) client.Result {
			if m.QueueOffset == 1 {
				return client.Suspend(5 * time.Millisecond)
			}
			return client.Consumed()
		}})
		r.awaitState("m", 0, 1, 4)
		lastTry := func() int64 {
			info := must(r.RunningInfo(r.Context(), r.a.Addr(), "G", "m", false))(r)
			return info.MQTable[remoting.MessageQueue{Topic: "T", BrokerName: "broker-a"}].LastConsumeTimestamp
		}
		return func() {
			first := lastTry()
			r.await(func() bool { return lastTry() > first })
		}
	}, []string{"Member m tries offset 1 again and again", `keys \"k1\"`, "gantry message get ", "-q 0 -s now -o 2"}},
	{OrderBlocked, "POP", nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.send(5, "a", 0)
		c := r.connect(client.Options{})
		for attempt := 1; ; attempt++ {
			var got []popwire.Message
			r.await(func() bool { got = r.pop(c, "G", 1, true); return len(got) > 0 })
			if attempt == blockingAttempts {
				return nil
			}
			must(r.Invoke(r.Context(), r.a.Addr(), client.ChangeRequest("G", "T", got[0].Handle, time.Millisecond)))(r)
		}
	}, []string{"Offset 0 has been delivered 3 times"}},
	{StalledQueue, "a frozen member", nil, func(r *rig) func() {
		var frozen atomic.Bool
		c := r.connect(client.Options{ClientID: "m", Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := r.network.Dial(ctx, network, addr)
			return frozenConn{conn, &frozen}, err
		}})
		r.awaitShare(r.joinBy(c, options{}), 2)
		r.Cleanup(func() { frozen.Store(false) })
		frozen.Store(true)
		r.send(5, "a", 1)
		r.opts.memberTimeout = 50 * time.Millisecond
		r.await(func() bool { return r.pulled("G", 1) > 0 })
		return nil
	}, []string{"Member m does not answer. By the usual division it holds broker-a/1", "do not describe themselves: G"}},
	{StalledQueue, "gRPC", nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.send(5, "a", 0)
		r.joinGRPC("host@1@0@a", "G", "*")
		return nil
	}, []string{"None has received a message lately. Waiting messages: 5"}},
	{RetriesGrow, "", []string{"messageDelayLevel=0s 0s 0s"}, func(r *rig) func() {
		r.send(12, "a", 0)
		r.join("m", options{Handler: func(_ context.Context, m message.Ext) client.Result {
			if m.ReconsumeTimes == 0 {
				return client.Retry(1)
			}
			return client.Consumed()
		}})
		r.awaitEnd("%RETRY%G", 12)
		r.awaitState("m", 0, 12, 0)
		r.ahead = 0 // the member may not have got the retries yet
		r.opts.Patience = time.Hour
		return nil
	}, []string{"it got 12 retries, and its topics got 12 new messages", "tail %RETRY%G"}},
	{DeadLettersGrow, "", nil, func(r *rig) func() {
		r.send(3, "a", 0)
		r.join("m", options{Handler: func(context.Context, message.Ext) client.Result { return client.Retry(-1) }})
		r.awaitEnd("%DLQ%G", 3)
		r.awaitState("m", 0, 3, 0)
		return nil
	}, []string{"New in the last 10 min: 3", "deadletter resend G --all"}},
	{SlowGroup, "pull", []string{"fileReservedTime=1"}, pullSlowly, []string{"do not expire", `"warning"`, "not: fileReservedTime"}},
	{SlowGroup, "forced cleaning", []string{"fileReservedTime=1", "cleanFileForciblyEnable=true"}, pullSlowly,
		[]string{"gets 4.0 messages a second, and the group consumes 1.0", "In about 7", " min its oldest messages expire", `"critical"`, "fileReservedTime=2"}},
	{SlowGroup, "archived", []string{"fileReservedTime=1"}, pullSlowlyWithReserve("720"),
		[]string{"In about 40 d", `"warning"`, "--retention 1440h", "not: fileReservedTime"}},
	{SlowGroup, "kept for ever", nil, pullSlowlyWithReserve("9999999999"),
		[]string{"do not expire", "not: dueTimestamp", "not: --retention", "not: fileReservedTime"}},
	{SlowGroup, "reserve.time", nil, pullSlowlyWithReserve("1"),
		[]string{"In about 7", " min its oldest messages expire", "--retention default", "not: fileReservedTime"}},
	{SlowGroup, "gRPC", nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.send(150, "a", 0, 1)
		m := r.joinGRPC("host@1@0@a", "G", "*")
		return func() {
			r.send(6, "a", 0, 1)
			m.receive(3, true)
		}
	}, []string{"gets 2.0 messages a second, and the group consumes 0.5", "do not expire", `"warning"`}},
	{FilterMatchesNothing, "tags", nil, func(r *rig) func() {
		r.send(10, "Paid", 0, 1)
		r.join("m", options{Subscriptions: wants("T", "paid")})
		return nil
	}, []string{`\"paid\" matches none of the newest 20 messages`, `tags \"Paid\"`}},
	{FilterMatchesNothing, "SQL", nil, func(r *rig) func() {
		r.send(10, "a", 0)
		r.join("m", options{Subscriptions: map[string]client.Expression{"T": client.SQL("TAGS = 'A'")}})
		return nil
	}, []string{"It has 'A' where"}},
	{UnansweredTransactions, "no producer", nil, func(r *rig) func() {
		r.halfMessage(nil).Close()
		return nil
	}, []string{"producer group shop in T", "No producer of the group is connected", "gantry transaction commit ", "gantry transaction rollback "}},
	{UnansweredTransactions, "no outcome", []string{"transactionTimeOut=1", "transactionCheckInterval=10", "transactionCheckMax=1000000"}, func(r *rig) func() {
		var checks atomic.Int64
		r.halfMessage(func(context.Context, *message.Ext) client.TransactionState {
			checks.Add(1)
			return client.TransactionUnknown
		})
		r.await(func() bool { return checks.Load() > manyChecks })
		return nil
	}, []string{"times without giving an outcome"}},
	{UnansweredTransactions, "given up", []string{"transactionTimeOut=1", "transactionCheckInterval=10", "transactionCheckMax=1"}, func(r *rig) func() {
		r.halfMessage(func(context.Context, *message.Ext) client.TransactionState { return client.TransactionUnknown })
		r.awaitEnd("TRANS_CHECK_MAX_TIME_TOPIC", 1)
		r.await(func() bool {
			return must(pending.OpenTransactions(r.Context(), r.Admin, waitwire.Query{}))(r).Total == 0
		})
		return nil
	}, []string{"Abandoned in the last 10 min: 1", "producer group shop to T"}},
	{HotQueue, "", nil, func(r *rig) func() {
		r.send(270, "a", 1)
		r.send(30, "a", 0)
		r.join("m", options{Handler: newTap().handle})
		r.awaitState("m", 1, 0, 270)
		return nil
	}, []string{"Queue 1 of T on broker-a gets 90 % of"}},
	{HotQueue, "the group pops", nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.send(270, "a", 1)
		r.send(30, "a", 0)
		r.joinGRPC("host@1@0@a", "G", "*").receive(32, true)
		return nil
	}, []string{"Queue 1 of T on broker-a gets 90 % of", "not: setConsumeMode", "not: can pop"}},
	{Unreachable, "nothing there", nil, func(r *rig) func() {
		r.startBroker("broker-b", nil, "advertisedPort="+closedPort)
		return nil
	}, []string{"Broker broker-b cannot be reached", `"unchecked"`}},
	{Unreachable, "connections are closed", nil, func(r *rig) func() {
		l := must(r.network.Listen("127.0.0.1:20911"))(r)
		r.Cleanup(func() { l.Close() })
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				conn.Close()
			}
		}()
		r.startBroker("broker-b", nil, "advertisedPort=20911")
		return nil
	}, []string{"out of file descriptors", "not: brokerIP1"}},
	{Unreachable, "a slave", nil, func(r *rig) func() {
		r.startBroker("broker-a", nil, "brokerId=1", "brokerRole=SLAVE", "advertisedPort="+closedPort)
		return nil
	}, []string{warning, "cannot turn to this slave", "hangs or is paused", "not: cannot send"}},
	{Unreachable, "another broker", nil, func(r *rig) func() {
		r.startBroker("broker-b", nil, fmt.Sprint("advertisedPort=", r.a.ListenPort()))
		r.await(func() bool {
			return slices.ContainsFunc(must(r.Brokers(r.Context()))(r), func(b admin.Broker) bool { return b.Name == "broker-b" })
		})
		return nil
	}, []string{"Another broker responds there: broker-a"}},
	{TopicDiffers, "", nil, func(r *rig) func() {
		r.topic(r.startBroker("broker-b", nil), "T", 8, 8)
		return nil
	}, []string{"On broker-a: readQueueNums=2", "On broker-b: readQueueNums=8", "topic update T --queues 8 --broker broker-a"}},
	{TopicDiffers, "reserve.time", nil, func(r *rig) func() {
		r.topic(r.startBroker("broker-b", nil), "T", 2, 2)
		r.reserve("720")
		return nil
	}, []string{"On broker-a: reserve.time=720", "On broker-b: reserve.time=-1", "--retention 720h --broker broker-b"}},
	{UnreadableQueues, "", nil, func(r *rig) func() {
		r.topic(r.a, "T", 1, 2)
		r.send(4, "a", 0, 1)
		return nil
	}, []string{"Messages out of reach: 4", "topic update T --queues 2"}},
	{DiskFills, "soon", nil, func(r *rig) func() {
		r.fs.SetUsage(&vfs.Usage{Total: 1e6, Used: 5e5, Free: 5e5})
		r.send(100, "a", 0, 1)
		return func() { r.send(1, "a", 0) }
	}, []string{"will reach its limit of 90 % in about ", " min.", "dueTimestamp", "not: fileReservedTime"}},
	{DiskFills, "now", nil, func(r *rig) func() {
		r.fs.SetUsage(&vfs.Usage{Total: 100 << 30, Used: 87 << 30, Free: 13 << 30})
		return nil
	}, []string{"is above its limit of 85 %", "has 100 GiB, and 87 % are used", "not: fileReservedTime"}},
	{DiskFills, "by the log", nil, func(r *rig) func() {
		r.send(100, "a", 0, 1)
		r.fs.SetUsage(&vfs.Usage{Total: 1e5, Used: 86e3, Free: 14e3})
		return nil
	}, []string{"is above its limit of 85 %", "The commit log has", "not: fileReservedTime"}},
	{ArchiveDisputed, "", sharedArchive, claimAsACopy, []string{"10.0.0.9:10911 with the directory /copy", "ownArchive"}},
	{ArchiveLacks, "log", nil, leaveOutLog, []string{"wait for delivery", "kept for: timers", "giveUpArchive -b", "-t rmq_sys_wheel_timer"}},
	{ArchiveLacks, "", sharedArchive, loseSegment, []string{"queue 0, offsets 0 to 2", "giveUpArchive"}},
	{ArchiveFails, "", blockedArchive, failToArchive, []string{"the archive of T", "archive verify /store/lock/archive --topic T"}},
	{BackupBehind, "", blockedBackup, failToBackUp, []string{"broker-a fails", "backups list /store/lock/backup", `"critical"`}},
	{BackupDamaged, "", ownBackup, loseManifest, []string{"is corrupt", "restore point 2: copies/", "backups check /backup"}},
	{BackupHeld, "", ownBackup, holdBackup, []string{"is not pruned", "backups prune /backup --before -1h"}},
	{LostUnarchived, "", blockedArchive, loseUnarchived, []string{"Lost on broker-a: 1,"}},
	{LostDelayed, "", nil, loseDelayed, []string{"before they were due", "Lost on broker-a: 1,"}},
	{ArchiveErased, "", sharedArchive, eraseAsACopy, []string{"Another broker has erased archived messages of T", "Lost on broker-a: 3,"}},
	{LogHeld, "", nil, holdLog("fileReservedTime=0"), []string{"broker-b is kept past its retention time for the program", "keeps 1.6 MiB", "KeepFrom returns a later position"}},
	{MissingFiles, "", nil, removeTopicsFile, []string{"running broker broker-a", "topics.json", "written again"}},
	{CorruptData, "", nil, readCorruptMessage, []string{"broker-a at", "has found corrupt data", "T/0 offset 0", "gantry store verify /store"}},
	{ExpiredUnread, "", nil, expireUnread, []string{"of T have expired before group G", "Lost on broker-a: 1,"}},
	{IdleGroups, "", []string{"fileReservedTime=0"}, leaveGroupIdle, []string{"longer than the retention: 1", "They are G.", "group delete --idle --dry-run"}},
	{MalformedRequests, "oneway", nil, onewayWithoutQueue, []string{"Broker broker-a", "UPDATE_CONSUMER_OFFSET of a ERLANG client, version 317 (RocketMQ 4.5.2)", "field queueId", "Rejected: 3,", "client id emqx\uFFFD[2J"}},
	{MalformedRequests, "batch", nil, brokenBatch, []string{"SEND_BATCH_MESSAGE", "field body", "not a valid batch"}},
	{MalformedRequests, "heartbeat", nil, heartbeatOf(`{"clientID":"c","consumerDataSet":[{"groupName":"G","unitMode":[]}]}`), []string{"HEART_BEAT", "field consumerDataSet.unitMode"}},
	{MalformedRequests, "name server", nil, routeWithoutTopic, []string{"The name server at", "field topic"}},
	{MalformedRequests, "gRPC", nil, func(r *rig) func() { return r.sendWithoutBody(r.a.Addr()) }, []string{"Broker broker-a", "SendMessage of a RUST client, version 5.0.0", "field body", "client id rusty"}},
	{MalformedRequests, "proxy", nil, throughProxy, []string{"The proxy at", "SendMessage of a RUST client", "Rejected: 1,"}},
	{ReplicaBehind, "", nil, func(r *rig) func() {
		r.startBroker("broker-a", nil, "brokerId=1", "brokerRole=SLAVE", "haMasterAddress=127.0.0.1:"+closedPort)
		r.awaitBrokers(2)
		r.send(10, "a", 0)
		return nil
	}, []string{"has copied nothing in 6 s", "haStatus -b"}},
	{ReplicaBehind, "gone", nil, func(r *rig) func() {
		r.startBroker("broker-b", nil, "brokerRole=SYNC_MASTER")
		return nil
	}, []string{"Broker broker-b is missing a replica", "set inSyncReplicas=1", "settings set inSyncReplicas=1"}},
	{NoMaster, "", nil, func(r *rig) func() {
		r.startBroker("broker-b", nil, "brokerId=1", "brokerRole=SLAVE")
		r.awaitBrokers(2)
		return nil
	}, []string{"Broker broker-b has no master", "broker-a has a similar name", "the master's brokerName", "not: promote"}},
	{NameServersDiffer, "", nil, func(r *rig) func() {
		both := []string{r.names, r.startNameServer()}
		r.startBroker("broker-b", func(o *broker.Options) { o.Config.NameServers = both })
		r.Admin = admin.New(r.connect(client.Options{NameServers: both}))
		return nil
	}, []string{"Broker broker-a is not registered with all", "-k namesrvAddr -v '127.0.0.1:"}},
	{WrongClock, "now", nil, func(r *rig) func() {
		r.startBroker("broker-b", func(o *broker.Options) { o.Now = func() int64 { return time.Now().Add(-8 * time.Hour).UnixMilli() } })
		return nil
	}, []string{"differs from this machine's", "behind by 8 h", "not: correctStoreTimes"}},
	{CertificateExpires, "", nil, func(r *rig) func() {
		cert, key := certstest.WriteValid(r.TB.(*testing.T), time.Now().Add(-time.Hour), time.Now().Add(7*24*time.Hour))
		source := must(certs.Load(certs.Files{Cert: cert, Key: key}))(r)
		r.startBroker("broker-b", func(o *broker.Options) { o.Certs, o.TLS = source, source.Server() })
		return nil
	}, []string{"expires in 7 d", `"warning"`}},
	{GroupDisabled, "", nil, func(r *rig) func() {
		config := remoting.NewGroupConfig("G")
		config.ConsumeEnable, config.RetryMaxTimes = false, 3
		r.check(r.Do(r.Context(), r.a.Addr(), remoting.ReqUpdateAndCreateSubscriptionGroup, nil, remoting.EncodeBody(&config)))
		r.send(5, "a", 0)
		r.join("m", options{})
		return nil
	}, []string{"group update G --consume --broker broker-a"}},
	{FIFOUnordered, "gRPC", nil, func(r *rig) func() {
		r.joinGRPC("m", "G", "*")
		r.makeFIFO("T")
		return nil
	}, []string{"does not consume T in order", "group update G --order key"}},
	{FIFOUnordered, "remoting", nil, func(r *rig) func() {
		r.makeFIFO("T")
		r.join("m", options{})
		return nil
	}, []string{"Member m has a concurrent listener", "MessageListenerOrderly"}},
	{MissingTopic, "", nil, func(r *rig) func() {
		r.topic(r.a, "Orders", 1, 1)
		r.join("m", options{Subscriptions: map[string]client.Expression{"T": {}, "Ordres": {}}})
		return nil
	}, []string{"subscribes to Ordres", "There is a topic Orders"}},
	{OffsetBeyondEnd, "", nil, func(r *rig) func() {
		r.startAtZero("G", 2)
		r.send(2, "a", 1)
		r.check(r.Commit(r.Context(), "G", admin.QueueRef{Topic: "T", QueueID: 1, Addr: r.a.Addr()}, 500))
		return nil
	}, []string{"Queue broker-a/1 ends at 2, and the group is at 500"}},
}

func (r *rig) pulled(group string, queueID int) int64 {
	return must(lags.GroupOffsetsAt(r.Context(), r.Admin, r.a.Addr(), group, "T"))(r).Queues[queueID].PullOffset
}

func TestEachCauseIsFoundAlone(t *testing.T) {
	t.Parallel()
	plants := slices.Concat(plants, limitPlants, mixedPlants, strandedPlants, unreadPlants, namespacePlants, comparePlants, deniedPlants, deletedPlants, keyPlants)
	for _, cause := range Causes() {
		isTrouble := slices.ContainsFunc(slices.Concat(troubles, symptoms), func(c trouble) bool { return c.cause == cause })
		if slices.Contains(machineCauses, cause) { // see machines_test.go in package cli
			continue
		}
		if cause == OneCopy { // it takes three machines; see TestFormerStandaloneServerAcknowledgesAloneOnlyAtFirst in package cli
			continue
		}
		if cause == AsyncFlush || cause == SlowDisk { // they are notes; see flush_test.go
			continue
		}
		if cause != OpenPorts && !slices.Contains(siteCauses, cause) && !isTrouble && !slices.ContainsFunc(plants, func(p plant) bool { return p.cause == cause }) { // see TestOpenPorts
			t.Errorf("%s is not planted", cause)
		}
	}
	for _, p := range tier.Sample(3, plants) {
		t.Run(strings.TrimSpace(string(p.cause)+" "+p.name), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t, p.settings...)
				r.expect(r.examine(p.do(r)), p.cause, p.parts...)
			})
		})
	}
}

// Each of these looks like a cause at first sight.
func TestLookalikesAreNoFindings(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	for name, do := range map[string]func(r *rig) (between func()){
		"a backlog that shrinks, with a burst in the window": func(r *rig) func() {
			r.send(100, "a", 0, 1)
			tap := newTap()
			r.join("m", options{Orderly: true, Handler: tap.handle})
			r.awaitState("m", 0, 0, 100)
			r.awaitState("m", 1, 0, 100)
			return func() {
				r.send(40, "a", 0, 1)
				tap.open(20)
				r.awaitState("m", 0, 20, 120)
				r.awaitState("m", 1, 20, 120)
			}
		},
		"groups that consume a FIFO topic in order": func(r *rig) func() {
			r.makeFIFO("T")
			r.join("m", options{Orderly: true})
			r.joinGRPC("n", "New", "*")
			return nil
		},
		"a SYNC_MASTER that is to work alone": func(r *rig) func() {
			r.startBroker("broker-b", nil, "brokerRole=SYNC_MASTER", "inSyncReplicas=1")
			return nil
		},
		"an administrator's slip": func(r *rig) func() {
			if r.UpdateTopic(r.Context(), r.a.Addr(), remoting.TopicConfig{TopicName: "no name", TopicFilterType: "SINGLE_TAG"}) == nil {
				r.Error("the name was accepted")
			}
			return nil
		},
		"a member that has just started on an old backlog": func(r *rig) func() {
			r.ahead, r.opts.Patience = -time.Minute, 90*time.Second
			r.send(5, "a", 0, 1)
			r.join("m", options{Handler: newTap().handle})
			return nil
		},
		"a rolling update with a spare member": func(r *rig) func() {
			old := r.join("m1", options{})
			r.join("m2", options{})
			r.join("m3", options{})
			return func() { r.check(old.Close()) }
		},
		"a subscription that is mended in the window": func(r *rig) func() {
			r.join("m1", options{})
			old := r.join("m2", options{Subscriptions: wants("T", "a")})
			return func() { r.check(old.Close()) }
		},
		"a group that starts in the window": func(r *rig) func() {
			r.startAtZero("G", 2)
			r.send(5, "a", 0, 1)
			return func() { r.join("m", options{Handler: newTap().handle}) }
		},
		"a group that pops without heartbeats": func(r *rig) func() {
			r.startAtZero("G", 2)
			r.send(20, "a", 0, 1)
			return func() {
				c := r.connect(client.Options{})
				for _, m := range r.pop(c, "G", 4, false) {
					r.check(c.Ack(r.Context(), r.a.Addr(), "G", "T", m.Handle))
				}
			}
		},
		"a group that has finished and left": func(r *rig) func() {
			r.send(5, "a", 0, 1)
			m := r.join("m", options{})
			r.awaitState("m", 0, 5, 0)
			r.awaitState("m", 1, 5, 0)
			r.check(m.Close())
			return nil
		},
		"a filter for rare messages": func(r *rig) func() {
			r.send(50, "paid", 0, 1)
			r.send(1, "refund", 0, 1)
			r.join("m", options{Subscriptions: wants("T", "refund")})
			r.awaitState("m", 0, 51, 0)
			r.awaitState("m", 1, 51, 0)
			return nil
		},
		"a transaction that has just begun": func(r *rig) func() {
			r.ahead, r.opts.Patience = 0, time.Hour
			r.halfMessage(nil).Close()
			return nil
		},
		"keys that favour one queue a little": func(r *rig) func() {
			r.send(210, "a", 0)
			r.send(70, "a", 1)
			return nil
		},
		"a small disk that retention keeps free": func(r *rig) func() {
			r.check(r.Do(r.Context(), r.a.Addr(), remoting.ReqUpdateBrokerConfig, nil, []byte("fileReservedTime=1\n")))
			r.fs.SetUsage(&vfs.Usage{Total: 2e6, Used: 5e5, Free: 15e5})
			r.send(100, "a", 0, 1)
			return func() { r.send(1, "a", 0) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.expectHealthy(r.examine(do(r)))
			})
		})
	}
}

// reserve sets the reserve.time of T on the first broker.
func (r *rig) reserve(hours string) {
	t := remoting.TopicConfig{TopicName: "T", ReadQueueNums: 2, WriteQueueNums: 2, Perm: 6, TopicFilterType: remoting.FilterTypeSingle}
	t.Attributes = map[string]string{"+reserve.time": hours}
	r.check(r.UpdateTopic(r.Context(), r.a.Addr(), t))
}

func pullSlowlyWithReserve(hours string) func(*rig) func() {
	return func(r *rig) func() {
		r.reserve(hours)
		return pullSlowly(r)
	}
}

func TestCompactionTopicDoesNotExpire(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		config, err := r.Admin.Config(r.Context(), r.a.Addr(), remoting.ReqGetBrokerConfig)
		r.check(err)
		s := server{config: config, topics: map[string]remoting.TopicConfig{"T": {Attributes: map[string]string{"cleanup.policy": "COMPACTION"}}}}
		if got := s.retentionOf("T"); got != forEver {
			t.Errorf("got %v", got)
		}
	})
}

func TestHealthyBusyCluster(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.present.Store(true)
		r.opts.Patience, r.ahead = time.Hour, 3*time.Hour // the members are old, and no message is
		r.topic(r.startBroker("broker-b", nil), "T", 2, 2)
		r.topic(r.a, "Idle", 4, 4)
		slave := r.startBroker("broker-a", nil, "brokerId=1", "brokerRole=SLAVE")
		r.awaitBrokers(3)
		r.startAtZero("grpc", 2)
		r.startAtZero("pop", 2)
		var poppers []*grpcMember
		for i := range 5 { // more than there are queues
			r.join(fmt.Sprint("all", i), options{Group: "broadcast", Broadcast: true})
			poppers = append(poppers, r.joinGRPC(fmt.Sprint("host@1@", i, "@a"), "grpc", "*"))
		}
		for i, tags := range []string{"a || b", "b||a"} {
			r.join(fmt.Sprint("push", i), options{Group: "push", Subscriptions: map[string]client.Expression{"T": {Text: tags}, "Idle": {}}})
			r.join(fmt.Sprint("order", i), options{Group: "orderly", Orderly: true})
		}
		c := r.connect(client.Options{})
		work := func() {
			for range 300 {
				must(r.sender.Send(r.Context(), &message.Message{Topic: "T", Body: []byte("x"), Properties: message.NewProperties("TAGS", "a")}))(r)
			}
			_, _, err := r.sender.SendInTransaction(r.Context(), &message.Message{Topic: "T", Body: []byte("x")},
				func(context.Context, client.SendResult) client.TransactionState { return client.TransactionCommit })
			r.check(err)
			for _, m := range poppers {
				m.receive(8, true)
			}
			for _, m := range r.pop(c, "pop", 32, false) {
				r.check(c.Ack(r.Context(), r.a.Addr(), "pop", "T", m.Handle))
			}
			_, end := r.a.Store().Range()
			r.await(func() bool { _, copied := slave.Store().Range(); return copied >= end })
			r.await(func() bool {
				return must(pending.OpenTransactions(r.Context(), r.Admin, waitwire.Query{}))(r).Total == 0
			})
		}
		work()
		report := r.examine(work)
		if u := report.Unchecked; len(u) != 1 || u[0].Failed || !strings.HasSuffix(u[0].Reason.String(), "not examined: broadcast.") {
			t.Errorf("unchecked: %+v", u)
		}
		report.Unchecked = nil
		r.expectHealthy(report)
		if report.Brokers != 3 || len(report.Topics) != 2 || len(report.Groups) != 5 {
			t.Errorf("examined %d brokers, %v and %v", report.Brokers, report.Topics, report.Groups)
		}
	})
}

func TestRefusalsAreReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.startBroker("broker-b", nil, "authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`)
		r.opts.Skip = nil
		report := r.examine(nil)
		var causes []Cause
		for _, u := range report.Unchecked {
			if causes = append(causes, u.Causes...); !u.Failed || u.Broker != "broker-b" {
				t.Errorf("%+v", u)
			}
		}
		for _, cause := range Causes()[4:] { // the first four rest on the name server
			if slices.Contains(machineCauses, cause) { // this cluster has no machines
				continue
			}
			if !slices.Contains(causes, cause) || len(report.Findings) > 0 {
				t.Fatalf("%s is not listed as unchecked: %+v", cause, report)
			}
		}
	})
}

func TestSkippedCauseHidesItsSymptoms(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.opts.Skip = []Cause{GroupDisabled}
		r.expectHealthy(r.examine(plants[slices.IndexFunc(plants, func(p plant) bool { return p.cause == GroupDisabled })].do(r)))
	})
}

func TestCertificateOfAHandshake(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		cert, key := certstest.WriteValid(t, time.Now().Add(-2*time.Hour), time.Now().Add(-time.Hour))
		b := r.startBroker("broker-b", func(o *broker.Options) { o.TLS = must(certs.Load(certs.Files{Cert: cert, Key: key}))(r).Server() })
		e := &exam{Options: Options{now: time.Now}, ctx: t.Context(), admin: r.Admin, cause: CertificateExpires}
		e.judgeHandshake("broker-b", b.Addr())
		r.expect(e.report, CertificateExpires, "has expired", "CN=test", `"critical"`)

		r.check(b.Shutdown(t.Context()))
		e.judgeHandshake("broker-b", b.Addr())
		if got := fmt.Sprint(e.report.Unchecked); !strings.Contains(got, "refused") {
			t.Errorf("of a server that is down, the doctor says %s", got)
		}
	})
}

func FuzzDiskBytes(f *testing.F) {
	for text, want := range map[string]float64{"Total : 1.5 GiB, Free : 1.0 GiB.": 3 << 29, "Total : 1,5 GiB, Free : 1,0 GiB.": 3 << 29, "Total : NaN": 0, "": 0} {
		if got := diskBytes(admin.Runtime{"commitLogDirCapacity": text}); got != want {
			f.Errorf("%q: %v, want %v", text, got, want)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if n := diskBytes(admin.Runtime{"commitLogDirCapacity": text}); !(n >= 0) {
			t.Errorf("%q: %v", text, n)
		}
	})
}

// BenchmarkLargeCluster examines 10 000 topics and 5000 groups, each with two members and a
// backlog that is old, so that every group gets the second look. The Window is left out.
func BenchmarkLargeCluster(b *testing.B) {
	r := newRig(b)
	var topics remoting.TopicConfigList
	var groups remoting.GroupConfigList
	for i := range 10_000 {
		topics.Topics = append(topics.Topics, remoting.TopicConfig{TopicName: fmt.Sprint("T", i), ReadQueueNums: 4, WriteQueueNums: 4, Perm: 6, TopicFilterType: "SINGLE_TAG"})
		groups.Groups = append(groups.Groups, remoting.NewGroupConfig(fmt.Sprint("G", i)))
	}
	groups.Groups = groups.Groups[:5000]
	for part := range slices.Chunk(topics.Topics, 1000) {
		r.check(r.Do(b.Context(), r.a.Addr(), remoting.ReqUpdateAndCreateTopicList, nil, remoting.EncodeBody(&remoting.TopicConfigList{Topics: part})))
	}
	for part := range slices.Chunk(groups.Groups, 1000) {
		r.check(r.Do(b.Context(), r.a.Addr(), remoting.ReqUpdateSubscriptionGroupList, nil, remoting.EncodeBody(&remoting.GroupConfigList{Groups: part})))
	}
	for first := 0; first < 5000; first += 500 {
		var hb remoting.Heartbeat
		for i := first; i < first+500; i++ {
			topic, group := fmt.Sprint("T", i), fmt.Sprint("G", i)
			must(r.a.Store().Put(b.Context(), &message.Message{Topic: topic, Body: []byte("x")}))(r)
			r.check(r.Commit(b.Context(), group, admin.QueueRef{Topic: topic, Addr: r.a.Addr()}, 0))
			hb.Consumers = append(hb.Consumers, remoting.ConsumerData{
				GroupName: group, Type: remoting.ConsumePassively, Model: remoting.Clustering, Subscriptions: []remoting.Subscription{{Topic: topic, SubString: "*"}},
			})
		}
		for _, hb.ClientID = range []string{fmt.Sprint("a", first), fmt.Sprint("b", first)} {
			r.check(admin.New(r.connect(client.Options{})).Do(b.Context(), r.a.Addr(), remoting.ReqHeartBeat, nil, remoting.EncodeBody(&hb)))
		}
	}
	for name, patience := range map[string]time.Duration{"suspects=0": time.Hour, "suspects=5000": DefaultPatience} {
		b.Run(name, func(b *testing.B) {
			r.opts.Patience = patience
			for b.Loop() {
				b.ReportMetric(float64(len(r.examine(nil).Findings)), "findings")
			}
		})
	}
}

func pullSlowly(r *rig) func() {
	r.send(300, "a", 0, 1)
	tap := newTap()
	r.join("m", options{Orderly: true, Handler: tap.handle})
	r.awaitState("m", 0, 0, 300)
	r.awaitState("m", 1, 0, 300)
	return func() {
		r.send(12, "a", 0, 1)
		tap.open(3)
		r.awaitState("m", 0, 3, 309)
		r.awaitState("m", 1, 3, 309)
	}
}
