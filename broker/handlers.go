package broker

import (
	"context"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/ops"
	"github.com/gantrymq/gantry/remoting"
)

// inline chooses the requests that are answered on the goroutine that reads the
// connection since they wait for nothing: the commits of a client, which so take
// effect in the order in which it sent them, and sends that wait for no sync and
// make no topic.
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
	handle(b.endTransaction, remoting.ReqEndTransaction)
	handle(b.resumeCheck, remoting.ReqResumeCheckHalfMessage)

	handle(b.pullMessage, remoting.ReqPullMessage, remoting.ReqLitePullMessage)
	handle(b.queryConsumerOffset, remoting.ReqQueryConsumerOffset)
	handle(b.updateConsumerOffset, remoting.ReqUpdateConsumerOffset)
	handle(b.maxOffset, remoting.ReqGetMaxOffset)
	handle(b.minOffset, remoting.ReqGetMinOffset)
	handle(b.searchOffset, remoting.ReqSearchOffsetByTimestamp)
	handle(b.earliestStoreTime, remoting.ReqGetEarliestMsgStoreTime)

	handle(b.heartBeat, remoting.ReqHeartBeat)
	handle(b.unregisterClient, remoting.ReqUnregisterClient)
	handle(b.consumerList, remoting.ReqGetConsumerListByGroup)
	handle(b.body(b.checkClientConfig), remoting.ReqCheckClientConfig)
	handle(b.body(b.lockQueues), remoting.ReqLockBatchMQ)
	handle(b.body(b.unlockQueues), remoting.ReqUnlockBatchMQ)

	handle(b.queryMessage, remoting.ReqQueryMessage)
	handle(b.viewMessage, remoting.ReqViewMessageByID)

	handle(b.createTopic, remoting.ReqUpdateAndCreateTopic)
	handle(b.adminBody(b.createTopics), remoting.ReqUpdateAndCreateTopicList)
	handle(b.deleteTopic, remoting.ReqDeleteTopicInBroker)
	handle(b.allTopics, remoting.ReqGetAllTopicConfig)
	handle(b.topicConfig, remoting.ReqGetTopicConfig)
	handle(b.systemTopics, remoting.ReqGetSystemTopicListFromBroker)
	handle(b.adminBody(b.updateGroup), remoting.ReqUpdateAndCreateSubscriptionGroup)
	handle(b.adminBody(b.updateGroups), remoting.ReqUpdateSubscriptionGroupList)
	handle(b.allGroups, remoting.ReqGetAllSubscriptionGroupConfig)
	handle(b.groupConfig, remoting.ReqGetSubscriptionGroupConfig)
	handle(b.groupForbidden, remoting.ReqUpdateAndGetGroupForbidden)
	handle(b.deleteGroup, remoting.ReqDeleteSubscriptionGroup)
	handle(b.getConfig, remoting.ReqGetBrokerConfig)
	handle(b.adminBody(b.updateConfig), remoting.ReqUpdateBrokerConfig)

	handle(b.runningInfo, remoting.ReqGetConsumerRunningInfo)
	handle(b.consumeDirectly, remoting.ReqConsumeMessageDirectly)
	handle(b.consumerStatus, remoting.ReqInvokeBrokerToGetConsumerStatus)
	handle(b.resetOffset, remoting.ReqInvokeBrokerToResetOffset)

	handle(b.consumerConnections, remoting.ReqGetConsumerConnectionList)
	handle(b.producerConnections, remoting.ReqGetProducerConnectionList)
	handle(b.allProducers, remoting.ReqGetAllProducerInfo)
	handle(b.topicStats, remoting.ReqGetTopicStatsInfo)
	handle(b.consumeStats, remoting.ReqGetConsumeStats)
	handle(b.brokerConsumeStats, remoting.ReqGetBrokerConsumeStats)
	handle(b.topicConsumers, remoting.ReqQueryTopicConsumeByWho)
	handle(b.consumeTimeSpan, remoting.ReqQueryConsumeTimeSpan)
	handle(b.groupTopics, remoting.ReqQueryTopicsByConsumer)
	handle(b.groupSubscription, remoting.ReqQuerySubscriptionByConsumer)
	handle(b.consumeQueue, remoting.ReqQueryConsumeQueue)
	handle(b.allConsumerOffsets, remoting.ReqGetAllConsumerOffset)
	handle(b.allDelayOffsets, remoting.ReqGetAllDelayOffset)
	handle(b.correctionOffsets, remoting.ReqQueryCorrectionOffset)
	handle(b.cloneOffsets, remoting.ReqCloneGroupOffset)
	handle(b.clean, remoting.ReqCleanExpiredConsumeQueue, remoting.ReqCleanUnusedTopic, remoting.ReqDeleteExpiredCommitLog)
	handle(b.statsData, remoting.ReqViewBrokerStatsData)
	handle(b.runtimeInfo, remoting.ReqGetBrokerRuntimeInfo)
	handle(b.haStatus, remoting.ReqGetBrokerHAStatus)
	return m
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
