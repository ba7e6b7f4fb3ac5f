package failover

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

const (
	requestTimeout = 3 * time.Second
	// searchTimeout is short, because a silent controller delays the next search.
	searchTimeout = 1500 * time.Millisecond
)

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
	resp, err := call.Via(a.requests).Call(ctx, a.leader, req, nil)
	if err != nil && slices.Contains([]int32{call.NoResponse, remoting.CodeNotLeader, remoting.CodeSystemError}, call.Code(err)) {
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
	controllers := a.knownControllers()
	answers := make(chan answer, len(controllers))
	for _, addr := range controllers {
		a.wg.Go(func() {
			h, err := a.metadata(search, addr)
			a.addPeers(ctx, h.Peers)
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

func (a *Agent) metadata(ctx context.Context, addr string) (h remoting.ControllerMetadataResponse, err error) {
	resp, err := call.Via(a.requests).Call(ctx, addr, remoting.NewRequest(remoting.ReqGetControllerMetadata, nil), nil)
	if err == nil {
		err = remoting.DecodeHeader(resp.Ext, &h)
	}
	return h, err
}

func (a *Agent) beat(ctx context.Context, addr string, id int64) error {
	h := remoting.ReplicaHeartbeatRequest{
		ReplicaGroup: a.group, BrokerAddr: a.opts.Addr, BrokerID: id,
		MayLack: a.opts.Replica.MayLack(), CannotWrite: a.opts.Replica.Healthy() != nil, Learner: settings.AsyncLearner.Of(a.opts.Settings()),
		TimeoutMillis: settings.ControllerTimeout.Of(a.opts.Settings()).Milliseconds(), ElectionPriority: settings.ElectionPriority.Of(a.opts.Settings()),
	}
	h.Epoch, h.MaxOffset, h.ConfirmOffset = a.opts.Replica.Position()
	h.MinOffset, h.AllAck = a.opts.Replica.LogStart(), settings.AllAckInSyncStateSet.Of(a.opts.Settings())
	// The other members may lack a log from before controller mode. If they stayed in the
	// set and this broker died after its election, one of them would replace that log.
	h.InheritsSet = h.Epoch > 0 || h.MaxOffset == 0
	ctx, cancel := context.WithTimeout(ctx, settings.ControllerTimeout.Of(a.opts.Settings()))
	defer cancel()
	_, err := call.Via(a.heartbeats).Call(ctx, addr, remoting.NewRequest(remoting.ReqBrokerHeartbeat, &h), nil)
	return err
}
