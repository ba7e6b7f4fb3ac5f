package grpctransport

import (
	"fmt"
	"testing"
	"time"

	"golang.org/x/net/http2"

	"github.com/gantrymq/gantry/internal/base"
)

const discardPath = "/t/Discard"

func (r *rig) handleDiscard() {
	discard := func(c *Call) { c.Finish(Piece{}, nil) }
	r.handle(discardPath, Method{Serve: discard})
}

// A burst is a client that has begun all its calls before it hears from the server, and sends a frame of
// each in turn, as Netty does. It learns of the server's windows once in each tick.
type burst struct {
	*peer
	request []byte
	sent    map[uint32]int
	turns   []uint32 // the incomplete calls; the first is next
	total   int
}

const tick = 10 * time.Millisecond

func (r *rig) beginBurst(calls, size int) *burst {
	b := &burst{peer: r.peer(), request: framed(pattern(size)), sent: make(map[uint32]int)}
	for range calls {
		b.turns = append(b.turns, b.begin(discardPath, "grpc-timeout", "1H"))
	}
	return b
}

// sendFor sends up to so many bytes, as far as the windows let it.
func (b *burst) sendFor(bytes int) {
	b.flush()
	b.mu.Lock()
	first := int(b.seen.settings[http2.SettingInitialWindowSize])
	granted := func(id uint32) int {
		if s := b.seen.streams[id]; s != nil {
			return s.granted
		}
		return 0
	}
	bytes = min(bytes, defaultWindow+granted(0)-b.total)
	for blocked := 0; bytes > 0 && blocked < len(b.turns); {
		id := b.turns[0]
		b.turns = b.turns[1:]
		rest := b.request[b.sent[id]:]
		n := max(min(len(rest), maxFrameSize, bytes, first+granted(id)-b.sent[id]), 0)
		blocked++
		if n > 0 {
			b.WriteData(id, n == len(rest), rest[:n])
			b.sent[id] += n
			b.total += n
			bytes, blocked = bytes-n, 0
		}
		if n < len(rest) {
			b.turns = append(b.turns, id)
		}
	}
	b.mu.Unlock()
	b.flush()
}

func TestBurstOverASlowLinkIsSlowedAndNotCutOff(t *testing.T) {
	for _, tc := range []struct{ conns, calls, size, mbits int }{
		{1, 600, 60_000, 100},
		{1, 2000, 10_000, 100},
		{1, 400, base.LargeRequest, 100},
		{1, 300, 100_000, 20},
		{1, 8, 4_000_000, 5},
		{6, 100, 60_000, 20},
		{6, 10, 500_000, 5},
	} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			withRig(t, smallBudget, func(t *testing.T, r *rig) {
				r.handleDiscard()
				var bursts []*burst
				for range tc.conns {
					bursts = append(bursts, r.beginBurst(tc.calls, tc.size))
				}
				perTick := tc.mbits * 1e6 / 8 / int(time.Second/tick)
				linkTime := time.Duration(tc.calls*tc.size/perTick) * tick
				for began, left := time.Now(), true; left; pass(tick) {
					if time.Since(began) > linkTime*3/2 {
						t.Fatalf("the burst is incomplete after %v; the link needs %v", time.Since(began), linkTime)
					}
					left = false
					for _, b := range bursts {
						b.sendFor(perTick)
						left = left || len(b.turns) > 0
					}
				}
				pass(sweepInterval)
				for _, b := range bursts {
					equal(t, "calls", b.outcomes(), map[string]int{"status 0": tc.calls})
					settings := b.flush().settings
					equal(t, "window and streams afterwards",
						[]uint32{settings[http2.SettingInitialWindowSize], settings[http2.SettingMaxConcurrentStreams]}, []uint32{minStreamWindow, MaxStreams})
				}
			})
		})
	}
}

func TestNarrowedConnectionServesItsOtherCalls(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		r.handleDiscard()
		b := r.beginBurst(100, 60_000)
		stream := b.begin(duplexPath)
		b.call(holdPath, "a long poll")
		b.sendFor(minConnWindow)
		b.sendFor(minConnWindow)
		settings := b.flush().settings
		equal(t, "window and streams",
			[]uint32{settings[http2.SettingInitialWindowSize], settings[http2.SettingMaxConcurrentStreams]}, []uint32{narrowWindow, narrowStreams + 2})
		b.checkServed()
		for _, id := range []uint32{stream, b.begin(duplexPath)} {
			equal(t, "what a stream has no window for", len(b.upload(id, 0, framed(pattern(30_000)))), 0)
		}
	})
}

func TestLimitOfStreamsIsNeverLoweredForTheCCore(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		r.handleDiscard()
		b := r.beginBurst(100, 60_000)
		b.begin(duplexPath, "user-agent", "grpc-python-asyncio/1.86.1 grpc-c/56.0.0 (linux; chttp2)")
		b.sendFor(minConnWindow)
		b.sendFor(minConnWindow)
		settings := b.flush().settings
		equal(t, "window and streams",
			[]uint32{settings[http2.SettingInitialWindowSize], settings[http2.SettingMaxConcurrentStreams]}, []uint32{narrowWindow, MaxStreams})
	})
}

func TestRequestsThatStandStillDoNotHoldUpTheLine(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		p, request := r.peer(), framed(pattern(500_000))
		for range 2 {
			p.data(p.begin(echoPath), false, request[:100])
		}
		id := p.begin(echoPath)
		rest := p.upload(id, 0, request)
		equal(t, "sent while the others are expected", len(request)-len(rest), minStreamWindow)
		pass(2 * sweepInterval)
		equal(t, "left to send later", len(p.upload(id, minStreamWindow, rest)), 0)
	})
}

func TestAbortedRequestsLeaveTheLine(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		p, request := r.peer(), framed(pattern(500_000))
		for range 4 {
			p.data(p.begin(echoPath), false, request[:100])
		}
		for _, id := range []uint32{5, 1} { // one in line, and one that is admitted
			p.WriteRSTStream(id, http2.ErrCodeCancel)
		}
		equal(t, "left to send of the last", len(p.upload(7, 100, request[100:])), 0)
	})
}

// The responses share the link, so that none of them alone moves as much as the bound asks.
func TestPeerThatReadsManyResponsesSlowlyIsNotStalled(t *testing.T) {
	withRig(t, smallBudget, func(t *testing.T, r *rig) {
		defer r.budget.Owe(smallBudget).Return()
		waiter := make(chan struct{})
		defer close(waiter)
		go func() {
			loan, _ := r.budget.Borrow(waiter, nil, 2<<20, -1)
			loan.Return()
		}()
		p := r.peer(streamWindow(maxWindow))
		for range 8 {
			r.hold(p).Finish(Piece{Data: framed(pattern(1 << 20)), OnLoan: true}, nil)
		}
		for range 30 {
			p.WriteWindowUpdate(0, 300<<10)
			p.flush()
			pass(time.Second)
		}
		equal(t, "calls", p.outcomes(), map[string]int{"status 0": 8})
	})
}
