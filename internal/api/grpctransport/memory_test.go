package grpctransport

import (
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
)

// outcomes counts how the streams of a peer have ended.
func (p *peer) outcomes() map[string]int {
	counts := make(map[string]int)
	p.flush()
	for id := uint32(1); id <= p.lastID; id += 2 {
		counts[p.streamSoFar(id).outcome()]++
	}
	return counts
}

func TestCountsReturnWhileTheConnectionLives(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		c := r.client()
		for _, size := range sizes {
			c.checkEcho(t, runPath, size)
		}
		stream := c.duplex(t, t.Context())
		must(t, stream.SendMsg(new(pattern(1<<20))))
		must(t, stream.CloseSend())
		for stream.RecvMsg(new([]byte)) == nil {
		}
		for range 7 * shrinkAfter { // the read buffer shrinks too
			c.checkEcho(t, runPath, 1)
		}
		pass(sweepInterval)
		equal(t, "counts and loans", []any{r.Stats(), r.lent()}, []any{Stats{Connections: 1}, int64(0)})
	})
}

func TestWorkersAreBoundedAndSmallCallsGoOn(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		const size = 8 << 10
		p, limit := r.peer(), int(r.memory.maxRunning)
		for range 300 {
			p.call(blockPath, string(pattern(size)))
		}
		large := limit / (size + workerCost)
		equal(t, "calls", p.outcomes(), map[string]int{"open": large, "status 8": 300 - large})
		p.checkServed()
		for range 1000 {
			p.call(blockPath, "")
		}
		equal(t, "open with the small ones", p.outcomes()["open"], large+limit/workerCost)
		equal(t, "one more", p.stream(p.call(echoPath, "")).outcome(), "status 8")
		other := r.peer()
		equal(t, "a call of another connection", other.stream(other.call(echoPath, string(pattern(size)))).outcome(), "status 0")
		for range limit / workerCost / fewWorkers {
			modest := r.peer()
			for range fewWorkers {
				modest.call(blockPath, "")
			}
			modest.flush()
		}
		equal(t, "one beyond all bounds", other.stream(other.call(echoPath, "")).outcome(), "status 8")
	})
}

func TestCallsThatContinueOnWorkersAreBounded(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		block := func(c *Call) {
			<-c.Done()
			c.Finish(Piece{}, ErrAborted)
		}
		r.handle("/t/Later", Method{Serve: block, ServeRun: func(run []*Call) {
			for _, c := range run {
				c.Keep()
				r.Go(func() { block(c) })
			}
		}})
		p := r.peer()
		most := int(r.memory.maxRunning/2+2*r.memory.maxRunning) / workerCost
		for range most + 2*maxRun {
			p.call("/t/Later", "")
		}
		if got := p.outcomes(); got["open"] < most || got["status 8"] < maxRun { // a run that has begun is served whole
			t.Errorf("the calls are %v, want %d open ones and at most one run more", got, most)
		}
		for range 2 * most { // as when many waits end together
			r.Go(func() { time.Sleep(time.Second) })
		}
		other := r.peer()
		equal(t, "a call of another connection", other.stream(other.call(runPath, "")).outcome(), "status 0")
	})
}

func TestRunOnAWorkerIsRefusedAsAWhole(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		r.handle("/t/Go", Method{ServeRun: func(run []*Call) { GoRun(run, func([]*Call) { t.Error("it runs") }) }})
		r.memory.running.Add(smallBudget)
		defer r.memory.running.Add(-smallBudget)
		p := r.peer()
		p.call("/t/Go", "")
		p.call("/t/Go", "")
		equal(t, "calls", p.outcomes(), map[string]int{"status 8": 2})
	})
}

func TestDuplexStreamsAreBoundedAndLeaveRoomForOthers(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		const most = smallBudget / duplexCost * 3 / 4
		p, other := r.peer(), r.peer()
		for range most + 10 {
			p.begin(duplexPath)
		}
		equal(t, "streams", p.outcomes(), map[string]int{"open": most, "status 8": 10})
		p.checkServed()
		equal(t, "a stream of another connection", other.stream(other.call(duplexPath, "")).outcome(), "status 0")
	})
}

func TestIncompleteLargeRequestsTakeNoWorkersFromOthers(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		p := r.peer()
		for range 1200 {
			p.data(p.begin(echoPath), false, prefix(100<<10))
		}
		equal(t, "calls", p.outcomes(), map[string]int{"open": 1200})
		other := r.peer()
		equal(t, "a call of another connection", other.stream(other.call(echoPath, string(pattern(10<<10)))).outcome(), "status 0")
	})
}

func TestOnlySoManyRequestsWaitForALoan(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		defer r.budget.Owe(smallBudget).Return()
		for range 100 {
			p := r.peer()
			p.data(p.begin(echoPath), false, prefix(1<<20))
			p.flush()
		}
		equal(t, "waiting", r.budget.Stats().Waiting, smallBudget/4/minStreamWindow)
	})
}

func TestCallsOfClosedConnectionsCountUntilTheyAreFinished(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		request := strings.Repeat("x", 60<<10)
		for range 8 {
			p := r.peer()
			for range 50 {
				p.call(holdPath, request)
			}
			p.flush()
			p.nc.Close()
		}
		if kept := len(r.heldCalls()) * len(request); kept < smallBudget/2 || kept > 3*smallBudget/2 {
			t.Errorf("calls without a connection keep %d bytes", kept)
		}
		p := r.peer()
		equal(t, "a new call", p.stream(p.call(runPath, "")).outcome(), "status 8")
		r.finishHeld()
		p.checkServed()
	})
}

func TestConnectionsAreBounded(t *testing.T) {
	withRig(t, 10*connCost, func(t *testing.T, r *rig) {
		first := r.peer()
		for range 9 {
			r.peer()
		}
		equal(t, "one more is closed", r.peer().flush().closed && r.hasLogged("connection rejected"), true)
		first.nc.Close()
		first.flush()
		r.peer().checkServed()
	})
}

func TestUnreadResponsesCloseTheConnectionThatHoldsMost(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		most, less := r.peer(streamWindow(0)), r.peer(streamWindow(0))
		waiting, callersLock := r.hold(most), make(chan struct{})
		waiting.OnAbort(func() { <-callersLock })
		r.hold(most).Finish(Piece{Data: make([]byte, 10<<20)}, nil)
		r.hold(less).Finish(Piece{Data: make([]byte, 7<<20)}, nil)
		close(callersLock)
		equal(t, "closed", []bool{most.flush().closed, less.flush().closed, r.hasLogged("holds the most")}, []bool{true, false, true})
	})
}

func TestTablesOfABurstAreGivenBack(t *testing.T) {
	withRig(t, 0, func(t *testing.T, r *rig) {
		const conns = 3
		peers := make([]*peer, conns)
		for i := range peers {
			peers[i] = r.peer()
			for range MaxStreams {
				peers[i].begin(runPath)
			}
			for id := uint32(1); id < peers[i].lastID; id += 2 {
				peers[i].WriteRSTStream(id, http2.ErrCodeCancel)
			}
			peers[i].flush()
		}
		before := heapInUse()
		pass(sweepInterval)
		if freed := before - heapInUse(); freed < conns*MaxStreams*8 {
			t.Errorf("%d bytes were freed", freed)
		}
		equal(t, "the call that was left open", peers[0].outcomes()["open"] > 0 && len(r.all()[0].calls) == 1, true)
	})
}
