package broker

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/remoting"
)

func TestEachSendOfARunNeedsItsOwnSignatureAndRights(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startWithUsers(t, asyncFlush) // or the rejections would overtake the first response
		r.CreateTopic("T", 1)
		r.CreateTopic("U", 1)
		r.newUser("ann", "Topic:T Pub")
		r.newUser("bob")
		ann, bob := access.Credentials{AccessKey: "ann", SecretKey: "ann-secret"}, access.Credentials{AccessKey: "bob", SecretKey: "bob-secret"}
		changed := ann.Sign(SendOf("T", 0, "signed"))
		changed.Body = []byte("changed")
		p := NewPipeline(t, r.b.server)
		p.Write(ann.Sign(SendOf("T", 0, "first")), changed, SendOf("T", 0, "unsigned"), bob.Sign(SendOf("T", 0, "other user")),
			ann.Sign(SendOf("U", 0, "other topic")), ann.Sign(SendOf("T", 0, "light", "INNER_MULTI_DISPATCH", "%LMQ%q")), ann.Sign(SendOf("T", 0, "last")))
		for i, code := range []int32{0, denied, denied, denied, denied, denied, 0} {
			p.Want(int32(i+1), code)
		}
		if got := r.b.store.Stats().Puts; got != 2 {
			t.Errorf("%d messages are stored", got)
		}
	})
}

func TestRunWaitsForItsSlaveOnce(t *testing.T) {
	for _, flush := range []string{"ASYNC_FLUSH", "SYNC_FLUSH"} {
		runWithGroup(t, flush, func(t *testing.T, g *replicaGroup) {
			master := g.syncMaster()
			master.set("flushDiskType", flush)
			master.CreateTopic("T", 1)
			slave := master.rawSlave(classicReport(0))
			master.awaitSlaves(1)
			p := NewPipeline(t, master.b.server)
			p.Write(SendOf("T", 0, "a"), SendOf("T", 0, "lax", "WAIT", "false"), Oneway(SendOf("T", 0, "b")), SendOf("T", 1, "no queue"), SendOf("T", 0, "c"))
			p.Want(4, remoting.CodeInvalidParameter)
			master.until("three held sends", func() bool {
				st := master.b.server.Stats()
				return st.Held == 3 && st.InFlight == 0
			})
			for sent := int64(0); sent < master.logEnd(); {
				at, data := master.readFrame(slave)
				sent = at + int64(len(data))
			}
			_, err := slave.Write(classicReport(master.logEnd() - 1))
			master.must(err)
			master.awaitBodies("a", "lax", "b")
			master.must(master.b.replica.Close(canceled()))
			p.Want(1, remoting.CodeSuccess)
			p.Want(2, remoting.CodeSuccess)
			p.Want(5, remoting.CodeServiceNotAvailable)
		})
	}
}

func canceled() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}

func TestSlaveForwardsARunInItsOrder(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		a, b := g.controlledPair()
		p := NewPipeline(t, b.b.server)
		p.Write(SendOf("T", 0, "one"), SendOf("T", 0, "two"), SendOf("T", 0, "three"))
		for range 3 {
			if resp := p.Read(); resp.Code != remoting.CodeSuccess {
				t.Error(resp)
			}
		}
		a.awaitBodies("one", "two", "three")
	})
}

// The successor must not be elected while sends wait for the disk, or they would fail afterwards.
func TestPauseWaitsForARunThatWaitsForTheDisk(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		o := g.options(nil, asControlled+" flushDiskType=SYNC_FLUSH")
		disk := faultfs.New(o.FS)
		o.FS = disk
		a, b := g.startWith(o), g.start(nil, asControlled)
		a.lead(1, 1)
		a.CreateTopic("T", 1)
		b.follow(2, a)
		a.agree(1, 2)
		a.Send("T", 0, "one")

		stalled, resume := context.WithCancel(t.Context())
		disk.Inject(faultfs.Rule{
			Ops: faultfs.OpSync | faultfs.OpMapFlush, Count: 1, Hook: func(faultfs.Call) { <-stalled.Done() },
			Match: func(c faultfs.Call) bool { return strings.Contains(c.Name, "commitlog") },
		})
		p := NewPipeline(t, a.b.server)
		p.Write(SendOf("T", 0, "two"), SendOf("T", 0, "three"), SendOf("T", 1, "no queue"))
		p.Want(3, remoting.CodeInvalidParameter)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if _, err := a.b.replica.Pause(ctx, 1, 0); !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "requests that have begun") {
			t.Errorf("pause: %v", err)
		}
		resume()
		p.Want(1, remoting.CodeSuccess)
		p.Want(2, remoting.CodeSuccess)
		_, err := a.b.replica.Pause(t.Context(), 1, 0)
		a.must(err)
	})
}
