package remoting

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
)

// A runRig is a server in a bubble whose requests of codeOnce join runs, and a peer of it. The
// answer of a run has the request's body as its remark; that of the handler has it as its body.
type runRig struct {
	*testServer
	*rawPeer
	t *testing.T

	serve    func(reqs []*Command, run *Run) bool // replaces the echo
	lengths  []int                                // of the runs so far
	observed []string
}

func (r *runRig) Joins(req, _ *Command) bool { return req.Code == codeOnce }

func (r *runRig) ServeRun(_ context.Context, _ *Conn, reqs []*Command, run *Run) bool {
	r.lengths = append(r.lengths, len(reqs))
	if r.serve != nil {
		return r.serve(reqs, run)
	}
	run.Reply(func(i int) *Command { return NewResponse(CodeSuccess, string(reqs[i].Body)) })
	return true
}

func (r *runRig) ObserveRun(_ int32, oneway bool, code int32, _ time.Duration, n int) {
	r.observed = append(r.observed, fmt.Sprint(n, " ", oneway, " ", code))
}

func withRuns(t *testing.T, limits Limits, test func(*runRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &runRig{t: t}
		r.testServer = newTestServer(t, ServerOptions{Options: Options{Runs: r, Limits: limits}})
		ours, theirs := net.Pipe()
		r.rawPeer = &rawPeer{t: t, nc: ours}
		r.ServeConn(theirs)
		defer r.Close()
		test(r)
		ours.Close()
		r.wantStats(Stats{})
		if held := r.ep.held.Load(); held != 0 {
			t.Errorf("%d requests are still held", held)
		}
	})
}

// sendMany writes requests of codeOnce with the opaques from..to at once, beside the test.
func (r *runRig) sendMany(from, to int32) {
	var frames []byte
	for opaque := from; opaque <= to; opaque++ {
		frames = append(frames, request(codeOnce, opaque, "x")...)
	}
	go r.nc.Write(frames)
	synctest.Wait()
}

// wantAnswers reads answers, given as opaque, code, remark and body.
func (r *runRig) wantAnswers(want ...string) {
	r.t.Helper()
	for _, want := range want {
		resp := r.read()
		if got := fmt.Sprintf("%d %d %s/%s", resp.Opaque, resp.Code, resp.Remark, resp.Body); got != want {
			r.t.Fatalf("answer %q, want %q", got, want)
		}
	}
}

func (r *runRig) wantRuns(want ...int) {
	r.t.Helper()
	synctest.Wait()
	if !slices.Equal(r.lengths, want) {
		r.t.Errorf("runs of %v, want %v", r.lengths, want)
	}
}

func (r *runRig) wantStats(want Stats) {
	r.t.Helper()
	synctest.Wait()
	got := r.Stats()
	if want.InFlight+want.Held > 0 && got.RequestBytes > 0 {
		want.RequestBytes = got.RequestBytes
	}
	if got != want {
		r.t.Errorf("stats %+v, want %+v", got, want)
	}
}

// keepRuns makes the handler answer nothing, and returns where it leaves the runs.
func (r *runRig) keepRuns() chan *Run {
	kept := make(chan *Run, 16)
	r.serve = func(_ []*Command, run *Run) bool {
		kept <- run
		return true
	}
	return kept
}

func succeed(int) *Command { return NewResponse(CodeSuccess, "") }

// A run ends at a request of another kind, at an answer, and at a frame that is not complete.
func TestRunIsWhatOneReadHasBrought(t *testing.T) {
	withRuns(t, Limits{}, func(r *runRig) {
		oneway := mustFrame(&Command{Code: codeOnce, Opaque: 3, Flag: FlagOneway})
		binary := mustFrame(&Command{Code: codeOnce, Opaque: 4, Header: HeaderBinary, Body: []byte("d")})
		stray := mustFrame(&Command{Code: codeOnce, Opaque: 99, Flag: FlagResponse})
		last := request(codeOnce, 8, "last")
		r.send(request(codeOnce, 1, "a"), request(codeOnce, 2, "b"), oneway, binary, request(1, 5, ""), request(codeOnce, 6, "f"), stray,
			request(codeOnce, 7, "g"), last[:len(last)-1])
		r.wantAnswers("1 0 a/", "2 0 b/")
		if resp := r.read(); resp.Opaque != 4 || resp.Header != HeaderBinary {
			r.t.Errorf("%v in %v", resp, resp.Header)
		}
		r.wantAnswers("5 3  request type 1 not supported/", "6 0 f/", "7 0 g/")
		r.send(last[len(last)-1:])
		r.wantAnswers("8 0 last/")
		r.wantRuns(4, 1, 1, 1)
		if want := []string{"2 false 0", "1 true 0", "1 false 0"}; !slices.Equal(r.observed[:3], want) {
			r.t.Errorf("observed %q, want %q first", r.observed, want)
		}
	})
}

func TestRunBeforeAMalformedFrameIsServed(t *testing.T) {
	withRuns(t, Limits{}, func(r *runRig) {
		r.send(request(codeOnce, 1, "a"), request(codeOnce, 2, "b"), rawFrame(HeaderJSON, "{", nil))
		r.wantRuns(2)
		if _, ok := errors.AsType[*FrameError](<-r.ended); !ok {
			r.t.Error("the connection has not ended with a FrameError")
		}
	})
}

func TestDeclinedRunGoesToTheHandler(t *testing.T) {
	withRuns(t, Limits{}, func(r *runRig) {
		r.serve = func([]*Command, *Run) bool { return false }
		r.sendMany(1, 3)
		r.wantAnswers("1 0 /x", "2 0 /x", "3 0 /x")
		r.wantStats(Stats{Conns: 1})
		r.serve = nil
		r.sendMany(4, 5)
		r.wantAnswers("4 0 x/", "5 0 x/")
		r.wantRuns(3, 2)
	})
}

// A large body needs a loan from the memory budget, and a run takes none.
func TestLargeBodyJoinsNoRun(t *testing.T) {
	withRuns(t, Limits{}, func(r *runRig) {
		large := request(codeOnce, 1, strings.Repeat("x", base.LargeRequest+1))
		go r.nc.Write(bytes.Repeat(large, 10)) // The read buffer grows beyond the body.
		for range 10 {
			r.read()
		}
		r.wantRuns()
	})
}

func TestRunIsAnsweredInSteps(t *testing.T) {
	withRuns(t, Limits{}, func(r *runRig) {
		kept := r.keepRuns()
		r.sendMany(1, 3)
		r.sendMany(4, 4) // it reuses the memory of the first run's requests
		run := <-kept
		(<-kept).Reply(func(int) *Command { return nil })
		r.wantStats(Stats{Conns: 1, InFlight: 3})
		charged := r.Stats().RequestBytes
		run.Reply(func(i int) *Command { return []*Command{Later, succeed(i), Later}[i] })
		r.wantAnswers("2 0 /")
		if got := r.Stats().RequestBytes; got != charged || got < 3*heldCost {
			r.t.Errorf("a run that is partly answered is charged %d bytes, and was %d", got, charged)
		}
		run.Hold()
		r.wantStats(Stats{Conns: 1, Held: 2})
		run.Reply(succeed)
		run.Reply(func(int) *Command { panic("answered twice") })
		r.wantAnswers("1 0 /", "3 0 /")
		r.wantStats(Stats{Conns: 1})
	})
}

func TestRunOutlivesItsConnection(t *testing.T) {
	withRuns(t, Limits{}, func(r *runRig) {
		kept := r.keepRuns()
		r.sendMany(1, 2)
		r.sendMany(3, 4)
		held, running := <-kept, <-kept
		held.Hold()
		r.nc.Close()
		synctest.Wait()
		running.Hold()
		held.Reply(succeed)
		running.Reply(succeed)
	})
}

func TestRunKeepsToMaxInFlight(t *testing.T) {
	withRuns(t, Limits{MaxInFlight: 4}, func(r *runRig) {
		kept := r.keepRuns()
		r.sendMany(1, 6)
		r.wantRuns(4)
		(<-kept).Reply(succeed)
		r.wantAnswers("1 0 /", "2 0 /", "3 0 /", "4 0 /")
		r.wantRuns(4, 2)
	})
}

func TestRunKeepsToMaxHeld(t *testing.T) {
	for _, limits := range []Limits{{MaxHeld: 2}, {MaxHeldTotal: 2}} {
		withRuns(t, limits, func(r *runRig) {
			r.serve = func(_ []*Command, run *Run) bool {
				run.Hold()
				return true
			}
			r.sendMany(1, 3)
			r.wantAnswers("3 2 [REJECTREQUEST] too many requests are held/")
			r.wantRuns(2)
		})
	}
}

func TestRunBeyondTheBudgetGoesToTheHandler(t *testing.T) {
	withRuns(t, Limits{MaxRequestTotal: 8 << 10}, func(r *runRig) {
		r.sendMany(1, 10)
		for range 10 {
			r.read()
		}
		r.wantRuns()
	})
}

// The server stops reading a peer that does not read, and continues when it does.
func TestRunsOfAPeerThatDoesNotRead(t *testing.T) {
	const n, limit = 1000, 4 << 10
	withRuns(t, Limits{MaxQueued: limit}, func(r *runRig) {
		r.sendMany(1, n)
		if st := r.Stats(); st.Conns != 1 || st.QueuedBytes > limit/2 {
			r.t.Errorf("stats %+v", st)
		}
		for i := range n {
			r.wantAnswers(fmt.Sprint(i+1, " 0 x/"))
		}
	})
}

func TestLateAnswersOfARunCloseAPeerThatDoesNotRead(t *testing.T) {
	withRuns(t, Limits{MaxQueued: 4 << 10}, func(r *runRig) {
		kept := r.keepRuns()
		r.sendMany(1, 3)
		(<-kept).Reply(func(int) *Command { return NewResponse(CodeSuccess, strings.Repeat("x", 3<<10)) })
		if err := <-r.ended; !errors.Is(err, ErrSlowReader) {
			r.t.Errorf("closed by %v", err)
		}
	})
}

func TestShutdownWaitsForARun(t *testing.T) {
	withRuns(t, Limits{}, func(r *runRig) {
		kept := r.keepRuns()
		r.sendMany(1, 2)
		done := make(chan error)
		go func() { done <- r.Shutdown(context.Background()) }()
		synctest.Wait()
		r.sendMany(3, 3)
		r.wantAnswers("3 14 the server is shutting down/")
		(<-kept).Reply(succeed)
		r.wantAnswers("1 0 /", "2 0 /")
		if err := <-done; err != nil {
			r.t.Error(err)
		}
	})
}

func TestPanicFailsTheOpenRequestsOfARun(t *testing.T) {
	withRuns(t, Limits{}, func(r *runRig) {
		r.serve = func(_ []*Command, run *Run) bool {
			run.Reply(func(i int) *Command { return []*Command{succeed(i)}[i] })
			return true
		}
		r.sendMany(1, 3)
		r.wantAnswers("1 0 /")
		for range 2 {
			if resp := r.read(); resp.Code != CodeSystemError || !strings.Contains(resp.Remark, "internal error") {
				r.t.Errorf("%v", resp)
			}
		}
		r.wantStats(Stats{Conns: 1})
	})
}
