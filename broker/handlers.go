package broker

import (
	"context"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/ops"
	"github.com/gantrymq/gantry/remoting"
)

// inline chooses the requests that run on the goroutine that reads the connection:
// offset commits and queries, which then keep the client's order, and sends that
// wait for no sync and create no topic.
func (b *Broker) inline(cmd *remoting.Command) bool {
	switch cmd.Code {
	case remoting.ReqUpdateConsumerOffset, remoting.ReqQueryConsumerOffset:
		return true
	case remoting.ReqSendMessage, remoting.ReqSendMessageV2, remoting.ReqSendBatchMessage:
		if b.store.Tuning().Flush != gantry.FlushAsync {
			return false
		}
		topic := remoting.SendTopic(cmd)
		if ops.IsRetryTopic(topic) {
			return false
		}
		_, ok := b.topics.Get(topic)
		return ok
	default:
		return false
	}
}

// handlers is the table of all requests that this broker answers. Any other is
// answered REQUEST_CODE_NOT_SUPPORTED.
func (b *Broker) handlers() *remoting.Mux {
	m := remoting.NewMux()
	handle := func(h remoting.Handler, codes ...int32) {
		m.Handle(func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
			resp, err := h(ctx, c, cmd)
			if err != nil {
				return errorResponse(err), nil
			}
			return resp, nil
		}, codes...)
	}
	handle(b.sendMessage, remoting.ReqSendMessage, remoting.ReqSendMessageV2, remoting.ReqSendBatchMessage)
	handle(b.sendBack, remoting.ReqConsumerSendMsgBack)
	handle(b.sendReply, remoting.ReqSendReplyMessage, remoting.ReqSendReplyMessageV2)
	handle(withHeader(b.endTransaction), remoting.ReqEndTransaction)
	handle(withHeader(b.resumeCheck), remoting.ReqResumeCheckHalfMessage)

	handle(b.pullMessage, remoting.ReqPullMessage, remoting.ReqLitePullMessage)
	handle(withHeader(b.queryConsumerOffset), remoting.ReqQueryConsumerOffset)
	handle(withHeader(b.updateConsumerOffset), remoting.ReqUpdateConsumerOffset)
	handle(withHeader(b.maxOffset), remoting.ReqGetMaxOffset)
	handle(withHeader(b.minOffset), remoting.ReqGetMinOffset)
	handle(withHeader(b.searchOffset), remoting.ReqSearchOffsetByTimestamp)
	handle(withHeader(b.earliestStoreTime), remoting.ReqGetEarliestMsgStoreTime)

	handle(b.heartBeat, remoting.ReqHeartBeat)
	handle(b.unregisterClient, remoting.ReqUnregisterClient)
	handle(withHeader(b.consumerList), remoting.ReqGetConsumerListByGroup)
	handle(b.gated(withBody(b.checkClientConfig)), remoting.ReqCheckClientConfig)
	handle(b.gated(withBody(b.lockQueues)), remoting.ReqLockBatchMQ)
	handle(b.gated(withBody(b.unlockQueues)), remoting.ReqUnlockBatchMQ)

	handle(withHeader(b.queryMessage), remoting.ReqQueryMessage)
	handle(withHeader(b.viewMessage), remoting.ReqViewMessageByID)

	handle(withHeader(b.createTopic), remoting.ReqUpdateAndCreateTopic)
	handle(b.adminGated(withBody(b.createTopics)), remoting.ReqUpdateAndCreateTopicList)
	handle(withHeader(b.deleteTopic), remoting.ReqDeleteTopicInBroker)
	handle(withHeader(b.allTopics), remoting.ReqGetAllTopicConfig)
	handle(withHeader(b.topicConfig), remoting.ReqGetTopicConfig)
	handle(b.systemTopics, remoting.ReqGetSystemTopicListFromBroker)
	handle(b.adminGated(withBody(b.updateGroup)), remoting.ReqUpdateAndCreateSubscriptionGroup)
	handle(b.adminGated(withBody(b.updateGroups)), remoting.ReqUpdateSubscriptionGroupList)
	handle(withHeader(b.allGroups), remoting.ReqGetAllSubscriptionGroupConfig)
	handle(withHeader(b.groupConfig), remoting.ReqGetSubscriptionGroupConfig)
	handle(withHeader(b.groupForbidden), remoting.ReqUpdateAndGetGroupForbidden)
	handle(withHeader(b.deleteGroup), remoting.ReqDeleteSubscriptionGroup)
	handle(b.getConfig, remoting.ReqGetBrokerConfig)
	handle(b.adminGated(b.updateConfig), remoting.ReqUpdateBrokerConfig)

	handle(b.runningInfo, remoting.ReqGetConsumerRunningInfo)
	handle(b.consumeDirectly, remoting.ReqConsumeMessageDirectly)
	handle(withHeader(b.consumerStatus), remoting.ReqInvokeBrokerToGetConsumerStatus)
	handle(withHeader(b.resetOffset), remoting.ReqInvokeBrokerToResetOffset)

	handle(withHeader(b.consumerConnections), remoting.ReqGetConsumerConnectionList)
	handle(withHeader(b.producerConnections), remoting.ReqGetProducerConnectionList)
	handle(b.allProducers, remoting.ReqGetAllProducerInfo)
	handle(withHeader(b.topicStats), remoting.ReqGetTopicStatsInfo)
	handle(withHeader(b.consumeStats), remoting.ReqGetConsumeStats)
	handle(withHeader(b.brokerConsumeStats), remoting.ReqGetBrokerConsumeStats)
	handle(withHeader(b.topicConsumers), remoting.ReqQueryTopicConsumeByWho)
	handle(withHeader(b.consumeTimeSpan), remoting.ReqQueryConsumeTimeSpan)
	handle(withHeader(b.groupTopics), remoting.ReqQueryTopicsByConsumer)
	handle(withHeader(b.groupSubscription), remoting.ReqQuerySubscriptionByConsumer)
	handle(withHeader(b.consumeQueue), remoting.ReqQueryConsumeQueue)
	handle(b.allConsumerOffsets, remoting.ReqGetAllConsumerOffset)
	handle(b.allDelayOffsets, remoting.ReqGetAllDelayOffset)
	handle(withHeader(b.correctionOffsets), remoting.ReqQueryCorrectionOffset)
	handle(withHeader(b.cloneOffsets), remoting.ReqCloneGroupOffset)
	handle(b.clean, remoting.ReqCleanExpiredConsumeQueue, remoting.ReqCleanUnusedTopic, remoting.ReqDeleteExpiredCommitLog)
	handle(withHeader(b.statsData), remoting.ReqViewBrokerStatsData)
	handle(b.runtimeInfo, remoting.ReqGetBrokerRuntimeInfo)
	handle(b.haStatus, remoting.ReqGetBrokerHAStatus)
	return m
}

// withHeader makes a handler of a func that needs only the decoded header.
func withHeader[T any, P interface {
	*T
	remoting.Header
}](h func(context.Context, P) (*remoting.Command, error)) remoting.Handler {
	return func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		req := P(new(T))
		if err := remoting.DecodeHeader(cmd.Ext, req); err != nil {
			return nil, err
		}
		return h(ctx, req)
	}
}

// withBody makes a handler of a func that needs only the decoded body.
func withBody[T any, P interface {
	*T
	remoting.Body
}](h func(context.Context, P) (*remoting.Command, error)) remoting.Handler {
	return func(ctx context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		req := P(new(T))
		if err := remoting.DecodeBody(cmd.Body, req); err != nil {
			return nil, err
		}
		return h(ctx, req)
	}
}

func success() *remoting.Command { return remoting.NewResponse(remoting.CodeSuccess, "") }

func headerResponse(h remoting.Header) *remoting.Command {
	resp := success()
	resp.SetHeader(h)
	return resp
}

func bodyResponse(body remoting.Body) *remoting.Command {
	resp := success()
	resp.Body = remoting.EncodeBody(body)
	return resp
}

func bodyOrError(body remoting.Body, err error) (*remoting.Command, error) {
	if err != nil {
		return nil, err
	}
	return bodyResponse(body), nil
}
