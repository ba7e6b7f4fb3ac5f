package trace_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/deletion"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const removed = "G purged: it was purged or had expired before the group had finished it"

// purgeAndRestore purges T at broker-a, calls meanwhile, and restores the topic.
func purgeAndRestore(t *testing.T, c *admintest.Cluster, meanwhile func()) {
	_, err := c.PurgeTopic(t.Context(), c.A.Addr(), remoting.PurgeTopicRequest{Topic: "T", Before: math.MaxInt64})
	c.Must(err)
	meanwhile()
	_, err = deletion.RestoreTopic(t.Context(), c.Admin, c.A.Addr(), remoting.ArchiveRequest{Topic: "T"})
	c.Must(err)
}

func TestTraceAfterAPurgeOfPoppedMessages(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, ctx := startAfterBrokers(t), t.Context()
		put := func(id string) message.Ext { return c.Put(c.A, 0, id, message.PropUniqKey, id) }
		giveBack := func(m popwire.Message, delay time.Duration) {
			_, err := c.Invoke(ctx, c.A.Addr(), client.ChangeRequest("G", "T", m.Handle, delay))
			c.Must(err)
		}
		retried := put("retried")
		giveBack(c.Pop(c.A, 1, false)[0], 0)
		giveBack(c.Pop(c.A, 1, false)[0], time.Hour)
		failed, acked, held := put("failed"), put("acked"), put("held")
		popped := c.Pop(c.A, 3, false)
		giveBack(popped[0], time.Hour)
		c.Must(c.Client.Ack(ctx, c.A.Addr(), "G", "T", popped[1].Handle))
		unread := put("unread")
		purgeAndRestore(t, c, func() {
			time.Sleep(61 * time.Minute)
			c.Pop(c.A, 1, false)
		})
		for _, m := range []message.Ext{retried, failed, held} {
			wantState(t, c, m, removed)
		}
		wantState(t, c, acked, "G consumed: it was delivered and acknowledged")
		wantState(t, c, unread, "G passed over: the group has never read it")
	})
}

// pullUncommitted stores a message, which G pulls and does not commit.
func pullUncommitted(t *testing.T, c *admintest.Cluster) message.Ext {
	m := c.Put(c.A, 0, "pulled", message.PropUniqKey, "pulled")
	_, err := c.Client.Pull(t.Context(), client.PullRequest{Group: "G", Queue: remoting.MessageQueue{Topic: "T", BrokerName: "broker-a"}})
	c.Must(err)
	return m
}

// commit moves G as its consumer does, and not as a seek.
func commit(t *testing.T, c *admintest.Cluster, offset int64) {
	c.Must(c.Do(t.Context(), c.A.Addr(), remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: "G", Topic: "T", CommitOffset: offset}, nil))
}

func TestTraceAfterAPurgeOfAPulledMessage(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startAfterBrokers(t)
		m := pullUncommitted(t, c)
		purgeAndRestore(t, c, func() { commit(t, c, 1) }) // a client does so when it is told that its offset is too small
		wantState(t, c, m, removed)
	})
}

func TestTraceCreditsNoReadOfADeletedGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startAfterBrokers(t)
		m := pullUncommitted(t, c)
		c.Must(c.DeleteGroupAt(t.Context(), c.A.Addr(), "G", true))
		c.AddGroup(remoting.NewGroupConfig("G"))
		commit(t, c, 1)
		wantState(t, c, m, "G passed over: the group has never read it")
	})
}

func TestTraceDoesNotDenyTheReadsOfARestoredTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startAfterBrokers(t)
		m := pullUncommitted(t, c)
		commit(t, c, 1)
		c.Must(c.Do(t.Context(), c.A.Addr(), remoting.ReqDeleteTopicInBroker, &remoting.TopicRequest{Topic: "T"}, nil))
		_, err := deletion.RestoreTopic(t.Context(), c.Admin, c.A.Addr(), remoting.ArchiveRequest{Topic: "T"})
		c.Must(err)
		wantState(t, c, m, "G offset passed: the broker has no record")
	})
}
