package broker

import (
	"context"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// inline chooses the requests that run on the goroutine that reads the connection:
// offset commits and queries, which then keep the client's order, and acks and sends
// that wait for no sync or slave and create no topic.
func (b *Broker) inline(cmd *remoting.Command) bool {
	switch cmd.Code {
	case remoting.ReqUpdateConsumerOffset, remoting.ReqQueryConsumerOffset:
		return b.mappingFor(cmd) == nil && !asksToSave(cmd) // a mapping may lead to another broker
	case remoting.ReqAckMessage, remoting.ReqBatchAckMessage:
		return !b.writesWait()
	case remoting.ReqSendMessage, remoting.ReqSendMessageV2, remoting.ReqSendBatchMessage:
		if b.store.Tuning().Flush != store.FlushAsync { // the wait for slaves blocks no goroutine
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

// writesWait reports whether a request that writes waits for a sync or a slave.
func (b *Broker) writesWait() bool {
	return b.store.Tuning().Flush != store.FlushAsync || b.config().waitsForSlaves()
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
	handle(handler.WithHeader(b.endTransaction), remoting.ReqEndTransaction)
	handle(handler.WithHeader(b.resumeCheck), remoting.ReqResumeCheckHalfMessage)
	handle(b.recall, remoting.ReqRecallMessage)
	handle(b.timerCheckpoint, remoting.ReqGetTimerCheckPoint)
	handle(b.timerMetrics, remoting.ReqGetTimerMetrics)

	handle(b.pullMessage, remoting.ReqPullMessage, remoting.ReqLitePullMessage)
	for code, h := range b.offsetHandlers() {
		handle(b.orLogical(h), code)
	}

	handle(b.popMessage, remoting.ReqPopMessage)
	handle(handler.WithHeader(b.ackMessage), remoting.ReqAckMessage)
	handle(b.adminGated(b.batchAck), remoting.ReqBatchAckMessage)
	handle(handler.WithHeader(b.changeInvisibleTime), remoting.ReqChangeMessageInvisibleTime)
	handle(handler.WithHeader(b.peekMessage), remoting.ReqPeekMessage)
	handle(b.notification, remoting.ReqNotification)
	handle(handler.WithHeader(b.pollingInfo), remoting.ReqPollingInfo)
	handle(b.exportPops, remoting.ReqPopRollback)
	handle(b.adminGated(handler.WithBody(b.queryAssignment)), remoting.ReqQueryAssignment)
	handle(b.adminGated(handler.WithBody(b.setRequestMode)), remoting.ReqSetMessageRequestMode)
	handle(b.allRequestModes, remoting.ReqGetAllMessageRequestMode)

	handle(b.heartBeat, remoting.ReqHeartBeat)
	handle(b.unregisterClient, remoting.ReqUnregisterClient)
	handle(handler.WithHeader(b.consumerList), remoting.ReqGetConsumerListByGroup)
	handle(b.gated(handler.WithBody(b.checkClientConfig)), remoting.ReqCheckClientConfig)
	handle(b.gated(handler.WithBody(b.lockQueues)), remoting.ReqLockBatchMQ)
	handle(b.gated(handler.WithBody(b.unlockQueues)), remoting.ReqUnlockBatchMQ)

	handle(handler.WithHeader(b.queryMessage), remoting.ReqQueryMessage)
	handle(b.viewMessage, remoting.ReqViewMessageByID)

	handle(handler.WithHeader(b.createTopic), remoting.ReqUpdateAndCreateTopic)
	handle(b.adminGated(handler.WithBody(b.createTopics)), remoting.ReqUpdateAndCreateTopicList)
	handle(b.adminGated(b.updateStaticTopic), remoting.ReqUpdateAndCreateStaticTopic)
	handle(handler.WithHeader(b.deleteTopic), remoting.ReqDeleteTopicInBroker)
	handle(handler.WithHeader(b.allTopics), remoting.ReqGetAllTopicConfig)
	handle(handler.WithHeader(b.topicConfig), remoting.ReqGetTopicConfig)
	handle(b.systemTopics, remoting.ReqGetSystemTopicListFromBroker)
	handle(b.adminGated(handler.WithBody(b.updateGroup)), remoting.ReqUpdateAndCreateSubscriptionGroup)
	handle(b.adminGated(handler.WithBody(b.updateGroups)), remoting.ReqUpdateSubscriptionGroupList)
	handle(handler.WithHeader(b.allGroups), remoting.ReqGetAllSubscriptionGroupConfig)
	handle(handler.WithHeader(b.groupConfig), remoting.ReqGetSubscriptionGroupConfig)
	handle(handler.WithHeader(b.groupForbidden), remoting.ReqUpdateAndGetGroupForbidden)
	handle(handler.WithHeader(b.deleteGroup), remoting.ReqDeleteSubscriptionGroup)
	b.access.Handle(m, b.config().BrokerName, b.addr)
	handle(b.getConfig, remoting.ReqGetBrokerConfig)
	handle(b.adminGated(b.updateConfig), remoting.ReqUpdateBrokerConfig)

	handle(b.runningInfo, remoting.ReqGetConsumerRunningInfo)
	handle(b.consumeDirectly, remoting.ReqConsumeMessageDirectly)
	handle(handler.WithHeader(b.consumerStatus), remoting.ReqInvokeBrokerToGetConsumerStatus)
	handle(handler.WithHeader(b.resetOffset), remoting.ReqInvokeBrokerToResetOffset)

	handle(handler.WithHeader(b.consumerConnections), remoting.ReqGetConsumerConnectionList)
	handle(handler.WithHeader(b.producerConnections), remoting.ReqGetProducerConnectionList)
	handle(b.allProducers, remoting.ReqGetAllProducerInfo)
	handle(handler.WithHeader(b.topicStats), remoting.ReqGetTopicStatsInfo)
	handle(handler.WithHeader(b.consumeStats), remoting.ReqGetConsumeStats)
	handle(handler.WithHeader(b.brokerConsumeStats), remoting.ReqGetBrokerConsumeStats)
	handle(handler.WithHeader(b.topicConsumers), remoting.ReqQueryTopicConsumeByWho)
	handle(handler.WithHeader(b.consumeTimeSpan), remoting.ReqQueryConsumeTimeSpan)
	handle(handler.WithHeader(b.groupTopics), remoting.ReqQueryTopicsByConsumer)
	handle(handler.WithHeader(b.groupSubscription), remoting.ReqQuerySubscriptionByConsumer)
	handle(handler.WithHeader(b.consumeQueue), remoting.ReqQueryConsumeQueue)
	handle(b.allConsumerOffsets, remoting.ReqGetAllConsumerOffset)
	handle(b.allDelayOffsets, remoting.ReqGetAllDelayOffset)
	handle(handler.WithHeader(b.correctionOffsets), remoting.ReqQueryCorrectionOffset)
	handle(handler.WithHeader(b.cloneOffsets), remoting.ReqCloneGroupOffset)
	handle(b.clean, remoting.ReqCleanExpiredConsumeQueue, remoting.ReqCleanUnusedTopic, remoting.ReqDeleteExpiredCommitLog)
	handle(handler.WithHeader(b.statsData), remoting.ReqViewBrokerStatsData)
	handleInert(handle, b.log)
	handle(b.runtimeInfo, remoting.ReqGetBrokerRuntimeInfo)
	handle(handler.WithHeader(b.exchangeHAInfo), remoting.ReqExchangeBrokerHAInfo)
	handle(b.epochCache, remoting.ReqGetBrokerEpochCache)
	handle(b.haStatus, remoting.ReqGetBrokerHAStatus)
	handle(b.roleChanged, remoting.ReqNotifyBrokerRoleChanged)
	return m
}

// offsetHandlers answer for the offsets of one physical queue.
func (b *Broker) offsetHandlers() map[int32]remoting.Handler {
	return map[int32]remoting.Handler{
		remoting.ReqQueryConsumerOffset:     b.savingFirst(handler.WithHeader(b.queryConsumerOffset)),
		remoting.ReqUpdateConsumerOffset:    handler.WithHeader(b.updateConsumerOffset),
		remoting.ReqGetMaxOffset:            handler.WithHeader(b.maxOffset),
		remoting.ReqGetMinOffset:            handler.WithHeader(b.minOffset),
		remoting.ReqSearchOffsetByTimestamp: handler.WithHeader(b.searchOffset),
		remoting.ReqGetEarliestMsgStoreTime: handler.WithHeader(b.earliestStoreTime),
	}
}

func bodyOrError(body remoting.Body, err error) (*remoting.Command, error) {
	if err != nil {
		return nil, err
	}
	return handler.BodyResponse(body), nil
}
