package remotingapi

import (
	"context"
	"slices"
	"strconv"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/jsonscan"
	"github.com/gantrymq/gantry/internal/cluster/forward"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// forMaster lists the requests that only the master can serve rightly. Pulls are the exception
// that forwardPull describes.
var forMaster = withOwnForwarded(map[int32]forward.Kind{
	remoting.ReqSendMessage:         forward.Store,
	remoting.ReqSendMessageV2:       forward.Store,
	remoting.ReqSendBatchMessage:    forward.Store,
	remoting.ReqConsumerSendMsgBack: forward.Store,
	remoting.ReqSendReplyMessage:    forward.Store,
	remoting.ReqSendReplyMessageV2:  forward.Store,

	remoting.ReqEndTransaction:             forward.Change,
	remoting.ReqRecallMessage:              forward.Change,
	remoting.ReqUpdateConsumerOffset:       forward.Change,
	remoting.ReqLockBatchMQ:                forward.Change,
	remoting.ReqUnlockBatchMQ:              forward.Change,
	remoting.ReqAckMessage:                 forward.Change,
	remoting.ReqBatchAckMessage:            forward.Change,
	remoting.ReqChangeMessageInvisibleTime: forward.Change,
	remoting.ReqLiteSubscriptionCtl:        forward.Change,

	remoting.ReqQueryConsumerOffset: forward.Query,

	remoting.ReqPopMessage:             forward.Read,
	remoting.ReqPopLiteMessage:         forward.Read,
	remoting.ReqPeekMessage:            forward.Read,
	remoting.ReqNotification:           forward.Read,
	remoting.ReqPollingInfo:            forward.Read,
	remoting.ReqQueryAssignment:        forward.Read,
	remoting.ReqGetConsumerListByGroup: forward.Read,
})

func withOwnForwarded(all map[int32]forward.Kind) map[int32]forward.Kind {
	for _, row := range ownreq.Rows {
		if slices.Contains(row.Traits, ownreq.Forwarded) {
			all[row.Code] = forward.Change
		}
	}
	return all
}

// atMaster returns the handler that lets the master serve a request. Without a controller the
// role never changes, and a slave rejects as RocketMQ's does.
func (a *API) atMaster(code int32, own remoting.Handler) remoting.Handler {
	kind, ok := forMaster[code]
	switch {
	case code == remoting.ReqPullMessage || code == remoting.ReqLitePullMessage:
		return a.forwardPull(own)
	case code == remoting.ReqGetTopicConfig || code == remoting.ReqGetSubscriptionGroupConfig:
		return a.ofMasterForProxies(own)
	case a.Agent == nil:
		return own
	case code == remoting.ReqUnregisterClient:
		return a.afterForwarded(own)
	case !ok:
		return own
	case code == remoting.ReqQueryConsumerOffset:
		return a.notingNewGroups(own, a.Forwarder.Wrap(kind, own, a.Inline))
	case code == remoting.ReqEndTransaction: // an unknown outcome has no effect and gets no response
		return unless(isUnknownOutcome, own, a.Forwarder.Wrap(kind, own, a.Inline))
	}
	return a.Forwarder.Wrap(kind, own, a.Inline)
}

// ofMasterForProxies rejects a look-up if its sender takes this broker for the master, and it is none. A replica
// that has lost its disk may have the master's address in the routes. It lacks all topics, and creates groups
// with the defaults. A proxy that believed it would pop an ordered group without order at the next master.
func (a *API) ofMasterForProxies(own remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if forward.AsksDirectly(cmd) {
			if err := a.Replica.Role().CheckMaster(); err != nil {
				base.ReachedIf(cmd.Code == remoting.ReqGetSubscriptionGroupConfig, "proxy-asks-former-master-for-group")
				return codedResponse(err), nil
			}
		}
		return own(ctx, c, cmd)
	}
}

// afterForwarded lets a client leave only when the master has its oneway requests, such as the
// last commits. It closes its connection next, which would drop those that still wait. And the
// consumer that takes its queues over must find those commits.
func (a *API) afterForwarded(own remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		a.Forwarder.AwaitEarlier(ctx, c)
		return own(ctx, c, cmd)
	}
}

// noteForTunnel keeps what the master must know of a client if its requests are forwarded.
func (a *API) noteForTunnel(c *remoting.Conn, cmd *remoting.Command, hb *remoting.Heartbeat) {
	switch {
	case a.Agent == nil || c.Forwarded():
	case len(hb.Consumers) > 0:
		a.Forwarder.NoteConsumer(c, hb.ClientID)
	case len(cmd.Body) <= LargeBody:
		a.Forwarder.NoteProducer(c, cmd)
	}
}

// notingNewGroups lets a slave learn too that a group has no offset. The consumer asks next for the end of the
// queue, and that request is not forwarded; see forks.Guard.EndFor.
func (a *API) notingNewGroups(own, forwarded remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if a.Replica.Role().Slave && a.Ops.Forks().MayLackFirstOffsets() {
			_, _ = own(ctx, c, cmd) // the client gets the master's response
		}
		return forwarded(ctx, c, cmd)
	}
}

func isUnknownOutcome(cmd *remoting.Command) bool {
	return cmd.Ext.Value("commitOrRollback") == strconv.Itoa(int(remoting.TransactionUnknown))
}

func unless(stays func(*remoting.Command) bool, own, forwarded remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if stays(cmd) {
			return own(ctx, c, cmd)
		}
		return forwarded(ctx, c, cmd)
	}
}

// slaveRefusals are the responses to a pull that the master would not give. A slave that has
// restarted knows no subscription until the consumer's next heartbeat.
var slaveRefusals = []int32{remoting.CodeServiceNotAvailable, remoting.CodeSubscriptionNotExist, remoting.CodeSubscriptionNotLatest}

// forwardPull lets a slave serve a pull if it can. A pull that commits an offset is from a client
// that takes this broker for the master. Without a controller only first pulls are forwarded.
func (a *API) forwardPull(own remoting.Handler) remoting.Handler {
	forwarded := a.Forwarder.Wrap(forward.Read, own, a.Inline)
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if a.beginsAtMaster(cmd) {
			return forwarded(ctx, c, cmd)
		}
		if a.Agent == nil {
			return own(ctx, c, cmd)
		}
		flags, _ := jsonscan.FieldInt(cmd.Ext.Value("sysFlag"), 32) // the handler reports an error
		if int32(flags)&remoting.PullCommitOffset != 0 || !a.Replica.Role().Slave || a.Replica.Ready() != nil {
			return forwarded(ctx, c, cmd)
		}
		resp, err := own(ctx, c, cmd)
		if err == nil && slices.Contains(slaveRefusals, resp.Code) {
			return forwarded(ctx, c, cmd)
		}
		return resp, err
	}
}

// beginsAtMaster reports whether a slave has got a group's first pull of a queue, and has a master to
// store where the group begins. An offset that the slave stored would not outlast its next copy of the table.
func (a *API) beginsAtMaster(cmd *remoting.Command) bool {
	if a.Ops.IsMaster() {
		return false
	}
	group, topic := cmd.Ext.Value("consumerGroup"), cmd.Ext.Value("topic")
	id, _ := jsonscan.FieldInt(cmd.Ext.Value("queueId"), 32) // the handler reports an error
	if lite := cmd.Ext.Value("liteTopic"); lite != "" {
		topic, _ = a.Ops.Lite().Queue(topic, lite)
		id = 0
	}
	isFirst := a.mappingFor(cmd) != nil || !a.Ops.Offsets().HasOffset(group, topic, int32(id)) // a logical queue has offsets at several brokers
	return isFirst && !onlyLooks(cmd) && a.Ops.Offsets().PullsBegin(group) && !forward.AsksDirectly(cmd) && !a.Replica.Status().Stopped
}

// endsWithSwitch reports whether a held request was ended by a change of master, and its client
// should be told that nothing was found. It then asks again at once; after an error it waits 3 s.
func (a *API) endsWithSwitch(cmd, resp *remoting.Command) bool {
	return a.Agent != nil && resp.Code == remoting.CodeServiceNotAvailable && !forward.AsksDirectly(cmd)
}
