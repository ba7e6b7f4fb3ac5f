package remoting

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// busyRuns rejects every send as busy.
type busyRuns struct{}

func (busyRuns) Joins(_, _ *Command) bool { return true }

func (busyRuns) ServeRun(_ context.Context, _ *Conn, _ []*Command, run *Run) bool {
	run.Reply(func(int) *Command { return NewResponse(CodeSystemBusy, "") })
	return true
}

func (busyRuns) ObserveRun(int32, bool, int32, time.Duration, int) {}

func TestBusySendGetsACodeThatItsClientRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		alone := startScripted(t, nil)
		alone.want(CodeSystemBusy, java4, ReqGetMaxOffset, CodeSystemBusy)

		mux := NewMux()
		mux.Handle(func(context.Context, *Conn, *Command) (*Command, error) { return NewResponse(CodeSuccess, ""), nil }, ReqSendMessageV2)
		server, err := NewServer(ServerOptions{Options: Options{Mux: mux, Runs: busyRuns{}}})
		if err != nil {
			t.Fatal(err)
		}
		inRuns := &scriptedServer{Server: server, t: t, port: serve(t, memnet.New().Host(), server)}
		inRuns.connect()

		for _, s := range []*scriptedServer{alone, inRuns} {
			for _, from := range []release{java4, java5, goV2} {
				s.want(CodeSystemError, from, ReqSendMessageV2, CodeSystemBusy)
			}
			s.want(CodeSystemBusy, release{LanguageJava, busyRetriedFrom}, ReqSendMessageV2, CodeSystemBusy)
		}
	})
}
