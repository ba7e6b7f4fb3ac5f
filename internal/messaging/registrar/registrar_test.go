package registrar

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// TestNameServerRestarts: a broker soon comes back to a name server that was away.
func TestNameServerRestarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		s := servertest.NameServer(t, host, "127.0.0.1:0")
		addr := s.Addr().String()
		r := startRig(t, host, limit, addr)
		r.registerAll()
		servertest.Stop(t, s)
		waitFor(t, r.servers()[0].failing.Load)
		s = servertest.NameServer(t, host, addr)
		waitFor(t, func() bool { return s.Stats().Brokers == 1 && !r.servers()[0].failing.Load() })
		if err := r.Stop(t.Context()); err != nil {
			t.Error(err)
		}
		waitFor(t, func() bool { return s.Stats().Brokers == 0 })
	})
}

// slowNames is a name server that answers registrations when it is told to.
type slowNames struct {
	addr   string
	asked  atomic.Int64
	answer chan struct{}
}

func startSlowNames(t testing.TB, host *memnet.Host) *slowNames {
	t.Helper()
	s := &slowNames{answer: make(chan struct{})}
	mux := remoting.NewMux()
	mux.Handle(func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		s.asked.Add(1)
		select {
		case <-s.answer:
			return remoting.NewResponse(remoting.CodeSuccess, ""), nil
		case <-ctx.Done():
			return nil, nil
		}
	}, remoting.ReqRegisterBroker, remoting.ReqUnregisterBroker)
	s.addr = serveMux(t, host, mux)
	return s
}

// TestSlowNameServer: new topics wait neither for a name server that has timed out nor
// for one that is down, and the slow one is tried again without a change.
func TestSlowNameServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		slow := startSlowNames(t, host)
		r := startRig(t, host, 50*time.Millisecond, slow.addr, "127.0.0.1:1")
		if err := r.RegisterAll(t.Context()); err == nil || !r.servers()[0].failing.Load() || !r.servers()[1].failing.Load() {
			t.Fatalf("both name servers should be failing: %v", err)
		}
		for i := range 5 {
			r.createTopic(fmt.Sprint("T", i))
			r.mu.Lock()
			if r.servers()[0].next != nil || r.servers()[0].late.Load() {
				t.Error("a new topic has asked for a round with a failing name server")
			}
			r.mu.Unlock()
		}
		close(slow.answer)
		waitFor(t, func() bool { return !r.servers()[0].failing.Load() })
		_ = r.Stop(t.Context()) // unregistering may take longer than the timeout
		rd := r.begin(r.servers()[0])
		if <-rd.done; rd.err == nil {
			t.Error("a registrar that has stopped registers")
		}
	})
}

func TestStopDuringARoundUnregisters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		slow := startSlowNames(t, host)
		r := startRig(t, host, limit, slow.addr)
		first := r.beginAll(r.servers()[0])
		slow.answer <- struct{}{}
		<-first.done
		r.beginAll(r.servers()[0])
		synctest.Wait()
		before := slow.asked.Load()
		time.AfterFunc(time.Millisecond, func() { close(slow.answer) })
		if err := r.Stop(t.Context()); err != nil || slow.asked.Load() != before+1 {
			t.Errorf("%d requests after the round, want the one that unregisters: %v", slow.asked.Load()-before, err)
		}
	})
}

// TestRegistrarRounds: a change during a round is part of the next one, and any
// number of changes share it.
func TestRegistrarRounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		slow := startSlowNames(t, host)
		reg := startRig(t, host, limit, slow.addr)
		s := reg.servers()[0]
		first := reg.begin(s)
		second, third := reg.begin(s), reg.begin(s)
		if first == second || second != third {
			t.Error("rounds are not shared as they should be")
		}
		slow.answer <- struct{}{}
		<-first.done
		if got := reg.begin(s); got == second {
			t.Error("a change joins a round that may have begun before it")
		}
		close(slow.answer)
		<-second.done
		if first.err != nil || second.err != nil {
			t.Error(first.err, second.err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if err := reg.RegisterAll(ctx); err != nil && ctx.Err() == nil {
			t.Error(err)
		}
		if n := slow.asked.Load(); n < 2 {
			t.Error(fmt.Sprint(n, " registrations"))
		}
	})
}

// TestOrderTopics: topics that a name server has an order for are marked.
func TestOrderTopics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		addr := servertest.NameServer(t, host, "127.0.0.1:0").Addr().String()
		ask(t, host, addr, remoting.NewRequest(remoting.ReqPutKVConfig, &remoting.PutKVRequest{Namespace: "ORDER_TOPIC_CONFIG", Key: "T", Value: "b:4"}), nil)
		r := startRig(t, host, limit, addr)
		r.createTopic("T")
		if topic, _ := r.env.Topics.Get("T"); !topic.Order {
			t.Errorf("topic %+v", topic)
		}
	})
}
