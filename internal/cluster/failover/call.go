package failover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

const (
	requestTimeout = 3 * time.Second
	// searchTimeout is short, because a silent controller delays the next search.
	searchTimeout = 1500 * time.Millisecond
)

// Invoke is client.Invoke, but closes a connection that brings no answer in time: after
// a partition a new one works at once, while TCP may wait minutes before it retransmits.
func Invoke(ctx context.Context, client *remoting.Client, addr string, req *remoting.Command) (*remoting.Command, error) {
	conn, err := client.Conn(ctx, addr)
	if err != nil {
		return nil, err
	}
	resp, err := conn.Invoke(ctx, req)
	if remoting.IsTimeout(err) {
		conn.Close() //nolint:errcheck // the time-out is reported
	}
	return resp, err
}

// Call is Invoke with an error for any answer but success.
func Call(ctx context.Context, client *remoting.Client, addr string, req *remoting.Command) (*remoting.Command, error) {
	resp, err := Invoke(ctx, client, addr, req)
	if err != nil {
		return nil, err
	}
	if err := resp.Err(); err != nil {
		return nil, fmt.Errorf("%s to %s: %w", remoting.RequestName(req.Code), addr, err)
	}
	return resp, nil
}

// noAnswer is the code of an error that is not a controller's answer.
const noAnswer = -1

func codeOf(err error) int32 {
	if e, ok := errors.AsType[*remoting.Error](err); ok {
		return e.Code
	}
	return noAnswer
}

// ask sends a request to the leader. body may be nil.
func (a *Agent) ask(ctx context.Context, code int32, h remoting.Header, body remoting.Body) (*remoting.Command, error) {
	if a.leader == "" {
		return nil, errNoLeader
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req := remoting.NewRequest(code, h)
	if body != nil {
		req.Body = remoting.EncodeBody(body)
	}
	resp, err := Call(ctx, a.requests, a.leader, req)
	if err != nil && slices.Contains([]int32{noAnswer, remoting.CodeNotLeader, remoting.CodeSystemError}, codeOf(err)) {
		a.leader = ""
	}
	return resp, err
}

var errNoLeader = errors.New("no controller leads")

// findLeader asks all controllers at once, unless the leader is known.
func (a *Agent) findLeader(ctx context.Context) error {
	if a.leader != "" {
		return nil
	}
	type answer struct {
		remoting.ControllerMetadataResponse
		addr string
		err  error
	}
	search, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	answers := make(chan answer, len(a.controllers))
	for _, addr := range a.controllers {
		a.wg.Go(func() {
			var h remoting.ControllerMetadataResponse
			resp, err := Call(search, a.requests, addr, remoting.NewRequest(remoting.ReqGetControllerMetadata, nil))
			if err == nil {
				err = remoting.DecodeHeader(resp.Ext, &h)
			}
			answers <- answer{h, addr, err}
		})
	}
	errs, named := []error{errNoLeader}, ""
	for range cap(answers) {
		got := <-answers
		if got.IsLeader {
			a.leader = got.addr
			return nil
		}
		if got.LeaderAddress != "" {
			named = got.LeaderAddress
		}
		errs = append(errs, got.err)
	}
	if named != "" {
		a.addController(ctx, named) // the next search includes it
	}
	return errors.Join(errs...)
}

// addController sends heartbeats to a controller until ctx ends. Every controller
// gets them, so that a new leader knows at once which brokers live.
func (a *Agent) addController(ctx context.Context, addr string) {
	if slices.Contains(a.controllers, addr) {
		return
	}
	a.controllers = append(a.controllers, addr)
	a.wg.Go(func() {
		for base.Sleep(ctx, a.opts.HeartbeatInterval) {
			if id := a.beatsAs.Load(); id != 0 {
				_ = a.beat(ctx, addr, id) // round reports a leader that does not answer
			}
		}
	})
}

func (a *Agent) beat(ctx context.Context, addr string, id int64) error {
	h := remoting.ReplicaHeartbeatRequest{
		ReplicaGroup: a.opts.Group, BrokerAddr: a.opts.Addr, BrokerID: id,
		MayLack: a.opts.Replica.MayLack(), CannotWrite: a.opts.Replica.Healthy() != nil, InheritsSet: true,
		TimeoutMillis: a.opts.HeartbeatTimeout.Milliseconds(), ElectionPriority: a.opts.Priority,
	}
	h.Epoch, h.MaxOffset, h.ConfirmOffset = a.opts.Replica.Position()
	ctx, cancel := context.WithTimeout(ctx, a.opts.HeartbeatTimeout)
	defer cancel()
	_, err := Call(ctx, a.heartbeats, addr, remoting.NewRequest(remoting.ReqBrokerHeartbeat, &h))
	return err
}
