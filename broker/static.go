package broker

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// segmentTimeout bounds a request to the broker of a sealed segment.
	segmentTimeout = 3 * time.Second
	// mastersAge is how long the addresses of other brokers are used.
	mastersAge = 10 * time.Second
	// expiryPause is the pause between two looks for expired segments.
	expiryPause = time.Hour
)

// staticTopics is the broker's state for static topics.
type staticTopics struct {
	*statictopic.Table
	masters atomic.Pointer[knownBrokers]
}

type knownBrokers struct {
	remoting.ClusterInfo
	asked time.Time
}

// updateStaticTopic answers 513 UPDATE_AND_CREATE_STATIC_TOPIC.
func (b *Broker) updateStaticTopic(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
	var h remoting.CreateTopicRequest
	if err := remoting.DecodeHeader(cmd.Ext, &h); err != nil {
		return nil, err
	}
	m, err := statictopic.ParseMapping(cmd.Body)
	if err != nil {
		return nil, remoting.Errorf(remoting.CodeInvalidParameter, "the body is no queue mapping: %v", err)
	}
	t, err := requestedTopic(&h)
	if err != nil {
		return nil, err
	}
	return handler.Success(), b.ops.UpdateStaticTopic(ctx, t, m, h.Force)
}

// mappingFor returns the mapping by which a request has to be translated, or nil.
func (b *Broker) mappingFor(cmd *remoting.Command) *statictopic.Mapping {
	if all := b.static.All(); len(all) > 0 && statictopic.IsLogical(cmd) {
		return all[cmd.Ext.Value("topic")]
	}
	return nil
}

// orLogical extends one of offsetHandlers to logical queues.
func (b *Broker) orLogical(physical remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if m := b.mappingFor(cmd); m != nil {
			return m.Answer(ctx, b.askSegment, cmd)
		}
		return physical(ctx, c, cmd)
	}
}

// pullLogical answers a pull of a logical queue.
func (b *Broker) pullLogical(ctx context.Context, c *remoting.Conn, cmd *remoting.Command, h *remoting.PullMessageRequest, m *statictopic.Mapping) (*remoting.Command, error) {
	p, err := m.Pull(h)
	if err != nil {
		return nil, err
	}
	if p.Broker == m.Broker {
		return b.pullPhysical(c, cmd, h, p), nil
	}
	resp, err := b.askMaster(ctx, p.Broker, statictopic.MarkPhysical(remoting.NewRequest(remoting.ReqPullMessage, h)))
	if err != nil {
		return nil, err
	}
	return p.Answer(resp), nil
}

// askSegment implements statictopic.Ask.
func (b *Broker) askSegment(ctx context.Context, broker string, req *remoting.Command) (*remoting.Command, error) {
	if broker != b.config().BrokerName {
		return b.askMaster(ctx, broker, req)
	}
	resp, err := b.offsetHandlers()[req.Code](ctx, nil, req)
	if err != nil {
		return errorResponse(err), nil
	}
	return resp, nil
}

// askMaster returns the answer of another broker, ready to be passed on.
func (b *Broker) askMaster(ctx context.Context, broker string, req *remoting.Command) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(ctx, segmentTimeout)
	defer cancel()
	var theirs *remoting.Command
	addr, err := b.masterNamed(ctx, broker)
	if err == nil {
		theirs, err = b.peers.Invoke(ctx, addr, req)
	}
	if err != nil {
		b.static.masters.Store(nil)
		return nil, fmt.Errorf("%s has an earlier part of the queue: %v", broker, err)
	}
	resp := remoting.NewResponse(theirs.Code, theirs.Remark)
	resp.Ext, resp.Body = theirs.Ext, theirs.Body
	return resp, nil
}

// masterNamed returns the address that the name servers have for a broker's master.
func (b *Broker) masterNamed(ctx context.Context, broker string) (string, error) {
	known := b.static.masters.Load()
	if known != nil && time.Since(known.asked) < mastersAge && known.master(broker) != "" {
		return known.master(broker), nil
	}
	for _, s := range b.registrar.servers {
		if s.failing.Load() {
			continue
		}
		known = &knownBrokers{asked: time.Now()}
		resp, err := b.registrar.client.Invoke(ctx, s.addr, remoting.NewRequest(remoting.ReqGetBrokerClusterInfo, nil))
		if err == nil && remoting.DecodeBody(resp.Body, &known.ClusterInfo) == nil && known.master(broker) != "" {
			b.static.masters.Store(known)
			return known.master(broker), nil
		}
	}
	return "", errors.New("no name server knows its master")
}

func (k *knownBrokers) master(name string) string { return k.BrokerAddrTable[name].BrokerAddrs[0] }

// dropExpiredSegments runs until ctx ends.
func (b *Broker) dropExpiredSegments(ctx context.Context) {
	base.Every(ctx.Done(), expiryPause, func() {
		if !b.replica.Role().Master {
			return
		}
		if err := b.static.DropExpired(ctx, b.askSegment); err != nil && ctx.Err() == nil {
			b.log.Warn("cannot look for expired parts of static topics", "err", err)
		}
	})
}
