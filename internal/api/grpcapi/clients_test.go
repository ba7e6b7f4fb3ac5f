package grpcapi

import (
	"io"
	"net/netip"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/api/gateway"
)

// once makes calls on a connection of their own, as nginx does.
func (r *rig) once(calls func(*testClient)) {
	c := r.dial("client").behindProxy()
	calls(c)
	c.conn.Close()
	synctest.Wait()
}

// Behind nginx, messages that were handled successfully must not come again.
func TestEachCallOnAConnectionOfItsOwn(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		other := r.dial("other")
		other.send("m")
		var h string
		r.once(func(c *testClient) { h = c.expect("m/1", push).handle() })
		for range 3 {
			time.Sleep(time.Minute)
			r.once(func(c *testClient) { c.beat() })
			other.expect(nothing)
		}
		r.once(func(c *testClient) { equal(t, "ack", c.ack(h), pb.Code_OK) })
		time.Sleep(10 * time.Minute)
		other.expect(nothing)
	})
}

func TestIDOfAnotherUser(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, _ *testClient) {
		r.useAccounts(accounts + "- {accessKey: another, secretKey: password, topicPerms: [T=SUB], groupPerms: [G=SUB]}\n")
		c := r.restart()
		owner, another := c.as("consumer", "password"), c.as("another", "password")
		c.as("producer", "password").send("m")
		owner.expect("m/1", push)

		another.beat()
		equal(t, "members", r.members("G"), "client client (another, 2)")
		another.terminate()
		equal(t, "members after the other's end", r.members("G"), "client")
		another.expect(nothing)

		another.work(gateway.SilenceLimit + sweepInterval) // does not keep the owner's client alive
		another.expect("m/2")
	})
}

func TestOneUserCannotTakeAllRoom(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig, c *testClient) {
		equal(t, "first", c.beat(), pb.Code_OK)
		for i := range maxClientsOfUser - 2 {
			must(r.gateway.Client(gateway.ClientKey{ID: strconv.Itoa(i)}, netip.AddrPort{}, func(*gateway.Client) gateway.Session { return nil }))
		}
		for i, want := range []pb.Code{pb.Code_OK, pb.Code_TOO_MANY_REQUESTS} {
			equal(t, "new client", r.dial(strconv.Itoa(i)).beat(), want)
		}
		equal(t, "known client", c.beat(), pb.Code_OK)
		c.terminate()
		equal(t, "after one has ended", r.dial("next").beat(), pb.Code_OK)
	})
}

func TestTerminatedClientClosesItsStreamItself(t *testing.T) {
	for closes, want := range map[bool]time.Duration{true: time.Second, false: closeGrace} {
		withRig(t, func(t *testing.T, r *rig, c *testClient) {
			stream, _ := c.subscribe(pb.Language_NODE_JS)
			began := time.Now()
			c.terminate()
			equal(t, "members", r.members("G"), "")
			if closes {
				time.AfterFunc(time.Second, func() { _ = stream.CloseSend() })
			}
			_, err := stream.Recv()
			equal(t, "end", err, io.EOF)
			equal(t, "time until the end", time.Since(began), want)
		})
	}
}
