package remoting

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

const testBudget = 1 << 20

// largeBody takes more than half of testBudget.
var largeBody = strings.Repeat("x", 300<<10)

// withBudget is bubble for a server with a budget. In the end nothing may be lent.
func withBudget(t *testing.T, fn func(t *testing.T, s *testServer, p *rawPeer, memory *base.Budget)) {
	memory := base.NewBudget(testBudget)
	bubble(t, ServerOptions{Options: Options{Memory: memory}}, func(t *testing.T, s *testServer, p net.Conn) {
		fn(t, s, &rawPeer{t: t, nc: p}, memory)
		s.Close()
		if synctest.Wait(); memory.Stats().Lent != 0 {
			t.Errorf("in the end: %+v", memory.Stats())
		}
	})
}

func (s *testServer) pipe(t *testing.T) *rawPeer {
	theirs, ours := net.Pipe()
	s.ServeConn(ours)
	return &rawPeer{t: t, nc: theirs}
}

// Case: 200 remoting senders of 4 MiB under a memory limit.
func TestLargeRequestWaitsForMemoryAndIsThenRefused(t *testing.T) {
	withBudget(t, func(t *testing.T, s *testServer, p *rawPeer, memory *base.Budget) {
		others := memory.Owe(testBudget)
		for version, want := range map[int32]int32{CurrentVersion: CodeSystemBusy, Version4_9_4: CodeSystemError} {
			p.send(mustFrame(&Command{Code: codeEcho, Version: version, Body: []byte(largeBody)}))
			if got := p.read(); got.Code != want {
				t.Errorf("version %d: got %v", version, got)
			}
		}
		p.send(request(codeEcho, 1, "small"))
		if got := p.read(); string(got.Body) != "small" {
			t.Errorf("a small request: got %v", got)
		}
		time.AfterFunc(base.Patience/2, others.Return)
		p.send(request(codeEcho, 2, largeBody))
		if got := p.read(); string(got.Body) != largeBody {
			t.Errorf("once there is memory: got %v", got)
		}
	})
}

func TestLargeOnewayRequestIsNotRefused(t *testing.T) {
	withBudget(t, func(t *testing.T, s *testServer, p *rawPeer, memory *base.Budget) {
		time.AfterFunc(2*base.Patience, memory.Owe(testBudget).Return)
		p.send(mustFrame(&Command{Code: codeMute, Flag: FlagOneway, Body: []byte(largeBody)}))
		if synctest.Wait(); s.calls.Load() != 1 {
			t.Error("the request was dropped")
		}
	})
}

func TestStalledPeerLosesItsLoanWhenOthersWait(t *testing.T) {
	frame := request(codeEcho, 1, largeBody)
	for want, sent := range map[error][]byte{ErrFrameTimeout: frame[:len(frame)/2], ErrSlowReader: frame} {
		withBudget(t, func(t *testing.T, s *testServer, stalled *rawPeer, memory *base.Budget) {
			stalled.send(sent)
			time.Sleep(3 * base.StallTime)
			if len(s.ended) > 0 {
				t.Fatalf("closed although nobody waits: %v", <-s.ended)
			}
			other := s.pipe(t)
			other.send(request(codeEcho, 2, largeBody))
			if got := other.read(); got.Code != CodeSuccess {
				t.Fatalf("the other peer got %v", got)
			}
			if err := <-s.ended; !errors.Is(err, want) {
				t.Errorf("closed for %v, want %v", err, want)
			}
		})
	}
}

func TestLoansOfHeldRequestsAndDroppedResponsesAreReturned(t *testing.T) {
	withBudget(t, func(t *testing.T, s *testServer, p *rawPeer, memory *base.Budget) {
		p.send(request(codeHold, 1, largeBody), request(codeHold, 2, ""))
		if synctest.Wait(); memory.Stats().Lent != int64(len(largeBody)) {
			t.Errorf("while it is held: %+v", memory.Stats())
		}
		held := []*Command{<-s.held, <-s.held}
		c := s.Conns()[0]
		c.Close()
		for _, req := range held {
			if len(req.Body) == 0 {
				resp := NewResponse(CodeSuccess, "")
				resp.SetLoan(memory.Owe(1000))
				c.Reply(req, resp)
			}
		}
	})
}

func TestLargeResponseWaitsForMemoryAsLongAsItsCaller(t *testing.T) {
	withBudget(t, func(t *testing.T, s *testServer, _ *rawPeer, _ *base.Budget) {
		memory := base.NewBudget(testBudget)
		client := NewClient(ClientOptions{Options: Options{Memory: memory}, Dial: func(context.Context, string, string) (net.Conn, error) {
			return s.pipe(t).nc, nil
		}})
		defer client.Close()
		echo := func(body string) error {
			_, err := client.Invoke(t.Context(), "server", &Command{Code: codeEcho, Body: []byte(body)})
			return err
		}
		others := memory.Owe(testBudget)
		if large, small := echo(largeBody), echo("small"); !IsTimeout(large) || small != nil {
			t.Errorf("without memory: %v, and then %v", large, small)
		}
		time.AfterFunc(time.Second, others.Return)
		if err := echo(largeBody); err != nil || memory.Stats().Lent != 0 {
			t.Errorf("with memory: %v, %+v", err, memory.Stats())
		}
	})
}
