package seeking_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/seeking"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// previewSeekToEnd returns the function that confirms the seek.
func previewSeekToEnd(t *testing.T, c *admintest.Cluster) func(*admin.Admin) error {
	r, at := seeking.Reset{Group: "G", Topic: "T"}, time.Now()
	previewed, err := seeking.PreviewReset(t.Context(), c.Admin, r)
	c.Must(err)
	time.Sleep(time.Second)
	return func(a *admin.Admin) error {
		_, err := seeking.ConfirmReset(t.Context(), a, r, previewed, at)
		return err
	}
}

// failNext pops the next message of broker A, and waits until it has become a retry.
func failNext(t *testing.T, c *admintest.Cluster) {
	_, err := c.Client.Pop(t.Context(), c.A.Addr(), "", &remoting.PopMessageRequest{
		ConsumerGroup: "G", Topic: "T", QueueID: -1, MaxMsgNums: 1, InvisibleTime: 10_000, BornTime: time.Now().UnixMilli(),
	})
	c.Must(err)
	time.Sleep(15 * time.Second)
}

func TestConfirmedSeekDoesNotMoveARunningGroupBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := admintest.Start(t)
		c.Put(c.A, 0, "previewed")
		c.SetOffset("G", c.A, 0, 0)
		confirm := previewSeekToEnd(t, c)
		c.Put(c.A, 0, "newcomer")
		c.SetOffset("G", c.A, 0, 2)
		err := confirm(c.Admin)
		if got := c.Offsets("G"); !errors.Is(err, seeking.ErrOvertaken) || got != "[2 0 0 0]" {
			t.Errorf("the group is at %s: %v", got, err)
		}
	})
}

func TestConfirmedSeekKeepsTheRetryOfANewcomer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := admintest.Start(t)
		c.SetOffset("G", c.A, 0, 0)
		confirm := previewSeekToEnd(t, c)
		c.Put(c.A, 0, "newcomer")
		failNext(t, c)
		if err := confirm(c.Admin); !errors.Is(err, seeking.ErrOvertaken) {
			t.Errorf("the confirmation returns %v", err)
		}
		if got := c.Pop(c.A, 32, false); len(got) != 1 {
			t.Errorf("the group gets %d messages, want the retry", len(got))
		}
	})
}

func TestConfirmedSeekKeepsTheRetryOfANewcomerThatFailsAfterTheMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := admintest.Start(t)
		c.Put(c.A, 0, "skipped")
		c.SetOffset("G", c.A, 0, 0)
		confirm := previewSeekToEnd(t, c)
		c.Put(c.A, 0, "newcomer")
		moved, hasFailed := 0, false
		c.Must(confirm(c.Watched(func(req *remoting.Command) error {
			if moved == 4 && !hasFailed { // all queues
				hasFailed = true
				failNext(t, c)
			}
			if req.Code == remoting.ReqInvokeBrokerToResetOffset && req.Ext.Value("topic") == "T" {
				moved++
			}
			return nil
		})))
		if !hasFailed {
			failNext(t, c)
		}
		if got := c.Pop(c.A, 32, false); len(got) != 1 {
			t.Errorf("the group gets %d messages, want the retry", len(got))
		}
	})
}

func TestConfirmedSeekOfAnOnlineGroupWhoseBrokerLeavesResetsToClients(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := admintest.Start(t, "useServerSideResetOffset=false")
		c.Put(c.A, 0, "skipped")
		c.SetOffset("G", c.A, 0, 0)
		release, got := make(chan struct{}), make(chan string, 9)
		defer close(release)
		_, err := client.NewConsumer(t.Context(), c.Client, client.ConsumerOptions{
			Group: "G", Subscriptions: map[string]client.Expression{"T": {}},
			Handler: func(_ context.Context, m message.Ext) client.Result {
				got <- string(m.Body)
				<-release
				return client.Consumed()
			},
		})
		c.Must(err)
		<-got
		confirm := previewSeekToEnd(t, c)
		c.Put(c.A, 0, "newcomer")
		c.Must(confirm(c.Admin))
		time.Sleep(time.Minute)
		if got := c.Offsets("G"); got != "[1 0 0 0]" {
			t.Errorf("the group is at %s", got)
		}
	})
}
