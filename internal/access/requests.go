package access

import (
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// requests has the rules for each request code of broker, name server and controller.
// A request must pass all of its rules. A code without a row is for administrators.
// Gantry's own requests have their rows in package ownreq.
var requests = withOwnRules(map[int32][]rule{
	// Producers
	remoting.ReqSendMessage:        {topic(Pub), lightQueues("properties")},
	remoting.ReqSendMessageV2:      {named(Topic, "b", Pub), lightQueues("i")},
	remoting.ReqSendBatchMessage:   {named(Topic, "b", Pub), lightQueues("i")},
	remoting.ReqSendReplyMessage:   {lightQueues("properties")},
	remoting.ReqSendReplyMessageV2: {lightQueues("i")},
	remoting.ReqRecallMessage:      {topic(Pub)},
	remoting.ReqEndTransaction:     {storedAt("commitLogOffset", Pub)},

	// Consumers
	remoting.ReqHeartBeat:              {heartbeat},
	remoting.ReqUnregisterClient:       {optional(Group, "consumerGroup", Sub)},
	remoting.ReqCheckClientConfig:      {body(clientConfig)},
	remoting.ReqGetConsumerListByGroup: {group("consumerGroup", Sub|Get)},
	remoting.ReqLockBatchMQ:            {body(locks)},
	remoting.ReqUnlockBatchMQ:          {body(locks)},
	remoting.ReqPullMessage:            {topic(Sub), pullingGroup, allTraces},
	remoting.ReqLitePullMessage:        {topic(Sub), group("consumerGroup", Sub), allTraces},
	remoting.ReqQueryConsumerOffset:    {topic(Sub | Get), group("consumerGroup", Sub|Get)},
	remoting.ReqUpdateConsumerOffset:   {topic(Sub | Update), group("consumerGroup", Sub|Update)},
	remoting.ReqConsumerSendMsgBack:    {group("group", Sub), storedAt("offset", Sub)},

	// POP
	remoting.ReqQueryAssignment:            {body(assignment)},
	remoting.ReqSetMessageRequestMode:      {body(requestMode)},
	remoting.ReqPopMessage:                 {topic(Sub), group("consumerGroup", Sub), allTraces},
	remoting.ReqPeekMessage:                {topic(Sub), group("consumerGroup", Sub), allTraces},
	remoting.ReqNotification:               {topic(Sub), group("consumerGroup", Sub)},
	remoting.ReqAckMessage:                 {poppedTopic(Sub), group("consumerGroup", Sub)},
	remoting.ReqBatchAckMessage:            {body(acknowledgements)},
	remoting.ReqChangeMessageInvisibleTime: {poppedTopic(Sub), group("consumerGroup", Sub)},
	remoting.ReqPollingInfo:                {topic(Get), group("consumerGroup", Get)},
	remoting.ReqGetAllMessageRequestMode:   {cluster(Get)},
	remoting.ReqPopRollback:                {administrator},

	// Lite topics
	remoting.ReqPopLiteMessage:      {topic(Sub), group("consumerGroup", Sub)},
	remoting.ReqLiteSubscriptionCtl: {body(liteSubscriptions)},
	remoting.ReqGetBrokerLiteInfo:   {cluster(Get)},
	remoting.ReqGetParentTopicInfo:  {topic(Get)},
	remoting.ReqGetLiteTopicInfo:    {named(Topic, "parentTopic", Get)},
	remoting.ReqGetLiteClientInfo:   {named(Topic, "parentTopic", Get), group("group", Get)},
	remoting.ReqGetLiteGroupInfo:    {group("group", Get)},
	remoting.ReqTriggerLiteDispatch: {group("group", Update)},

	// Messages
	remoting.ReqQueryMessage:           {topic(Sub | Get)},
	remoting.ReqViewMessageByID:        {optional(Topic, "topic", Get), storedAt("offset", Get)},
	remoting.ReqConsumeMessageDirectly: {group("consumerGroup", Sub), storedAs(Sub)},
	remoting.ReqResumeCheckHalfMessage: {storedAs(Update)},

	// Topics
	remoting.ReqUpdateAndCreateTopic:       {topic(Create)},
	remoting.ReqUpdateAndCreateTopicList:   {body(topicConfigs)},
	remoting.ReqUpdateAndCreateStaticTopic: {topic(Create | Update)},
	remoting.ReqDeleteTopicInBroker:        {topic(Delete)},
	remoting.ReqDeleteTopicInBrokerList:    {body(deletedTopics)},
	remoting.ReqSearchOffsetByTimestamp:    {topic(Get)},
	remoting.ReqGetMaxOffset:               {topic(Get)},
	remoting.ReqGetMinOffset:               {topic(Get)},
	remoting.ReqGetEarliestMsgStoreTime:    {topic(Get)},
	remoting.ReqGetTopicStatsInfo:          {topic(Get)},
	remoting.ReqGetTopicConfig:             {topicSettings},
	remoting.ReqQueryTopicConsumeByWho:     {topic(Get)},
	remoting.ReqQueryConsumeQueue:          {topic(Get), optional(Group, "consumerGroup", Get)},

	// Groups
	remoting.ReqUpdateAndCreateSubscriptionGroup: {body(groupConfig)},
	remoting.ReqUpdateSubscriptionGroupList:      {body(groupConfigs)},
	remoting.ReqUpdateAndGetGroupForbidden:       {group("group", Create|Update)},
	remoting.ReqDeleteSubscriptionGroup:          {group("groupName", Delete)},
	remoting.ReqDeleteSubscriptionGroupList:      {body(deletedGroups)},
	remoting.ReqGetSubscriptionGroupConfig:       {group("group", Get)},
	remoting.ReqQueryTopicsByConsumer:            {group("group", Get)},
	remoting.ReqGetConsumerConnectionList:        {group("consumerGroup", Get)},
	remoting.ReqGetConsumerRunningInfo:           {group("consumerGroup", Get)},
	remoting.ReqGetConsumeStats:                  {topicList, group("consumerGroup", Get)},
	remoting.ReqInvokeBrokerToGetConsumerStatus:  {topic(Get), group("group", Get)},
	remoting.ReqQueryConsumeTimeSpan:             {measuredTopic, group("group", Get)},
	remoting.ReqQuerySubscriptionByConsumer:      {topic(Get), group("group", Get)},
	remoting.ReqQueryCorrectionOffset:            {topic(Get), group("compareGroup", Get)},
	remoting.ReqInvokeBrokerToResetOffset:        {topic(Update), group("group", Update)},
	remoting.ReqCloneGroupOffset:                 {topic(Update), group("srcGroup", Get|Update), group("destGroup", Update)},

	// The broker
	remoting.ReqGetAllTopicConfig:             {cluster(Get)},
	remoting.ReqGetBrokerConfig:               {cluster(Get)},
	remoting.ReqGetBrokerRuntimeInfo:          {cluster(Get)},
	remoting.ReqGetAllConsumerOffset:          {cluster(Get)},
	remoting.ReqGetAllDelayOffset:             {cluster(Get)},
	remoting.ReqGetAllSubscriptionGroupConfig: {cluster(Get)},
	remoting.ReqGetProducerConnectionList:     {cluster(Get)},
	remoting.ReqGetSystemTopicListFromBroker:  {cluster(Get)},
	remoting.ReqViewBrokerStatsData:           {cluster(Get)},
	remoting.ReqGetBrokerConsumeStats:         {cluster(Get)},
	remoting.ReqGetAllProducerInfo:            {cluster(Get)},
	remoting.ReqGetTimerCheckPoint:            {cluster(Get)},
	remoting.ReqGetTimerMetrics:               {cluster(Get)},
	remoting.ReqCheckRocksDBProgress:          {cluster(Get)},
	remoting.ReqGetColdDataInfo:               {cluster(Get)},
	remoting.ReqUpdateBrokerConfig:            {cluster(Update)},
	remoting.ReqCleanExpiredConsumeQueue:      {cluster(Update)},
	remoting.ReqCleanUnusedTopic:              {cluster(Update)},
	remoting.ReqDeleteExpiredCommitLog:        {cluster(Update)},
	remoting.ReqUpdateColdDataConfig:          {cluster(Update)},
	remoting.ReqRemoveColdDataConfig:          {cluster(Update)},
	remoting.ReqSetCommitLogReadMode:          {cluster(Update)},
	remoting.ReqSwitchTimerEngine:             {cluster(Update)},

	// Replication and controllers
	remoting.ReqGetBrokerHAStatus:       {cluster(Get)},
	901:                                 {cluster(Get)}, // GET_BROKER_MEMBER_GROUP
	remoting.ReqGetReplicaInfo:          {cluster(Get)},
	remoting.ReqGetControllerMetadata:   {cluster(Get)},
	remoting.ReqGetSyncStateData:        {cluster(Get)},
	remoting.ReqGetBrokerEpochCache:     {cluster(Get)},
	remoting.ReqGetControllerConfig:     {cluster(Get)},
	905:                                 {cluster(Update)}, // NOTIFY_MIN_BROKER_ID_CHANGE
	remoting.ReqExchangeBrokerHAInfo:    {cluster(Update)},
	remoting.ReqResetMasterFlushOffset:  {cluster(Update)},
	remoting.ReqElectMaster:             {cluster(Update)},
	remoting.ReqNotifyBrokerRoleChanged: {cluster(Update)},
	remoting.ReqUpdateControllerConfig:  {cluster(Update)},
	remoting.ReqCleanBrokerData:         {cluster(Update)},
	remoting.ReqAlterSyncStateSet:       {administrator},
	remoting.ReqRegisterReplica:         {administrator},
	remoting.ReqGetNextBrokerID:         {administrator},
	remoting.ReqApplyBrokerID:           {administrator},

	// The name server
	remoting.ReqGetRouteInfoByTopic:           {route},
	remoting.ReqRegisterBroker:                {administrator},
	remoting.ReqUnregisterBroker:              {administrator},
	remoting.ReqBrokerHeartbeat:               {administrator},
	remoting.ReqQueryDataVersion:              {administrator},
	remoting.ReqRegisterTopicInNamesrv:        {administrator},
	remoting.ReqGetKVConfig:                   {cluster(Get)},
	remoting.ReqGetKVListByNamespace:          {cluster(Get)},
	remoting.ReqGetBrokerClusterInfo:          {cluster(Get)},
	remoting.ReqGetAllTopicListFromNameServer: {cluster(Get)},
	remoting.ReqGetTopicsByCluster:            {cluster(Get)},
	remoting.ReqGetSystemTopicListFromNS:      {cluster(Get)},
	remoting.ReqGetUnitTopicList:              {cluster(Get)},
	remoting.ReqGetHasUnitSubTopicList:        {cluster(Get)},
	remoting.ReqGetHasUnitSubUnunitTopicList:  {cluster(Get)},
	remoting.ReqGetNamesrvConfig:              {cluster(Get)},
	remoting.ReqPutKVConfig:                   {cluster(Update)},
	remoting.ReqDeleteKVConfig:                {cluster(Update)},
	remoting.ReqWipeWritePermOfBroker:         {cluster(Update)},
	remoting.ReqAddWritePermOfBroker:          {cluster(Update)},
	remoting.ReqDeleteTopicInNamesrv:          {deletedRoute},
	remoting.ReqUpdateNamesrvConfig:           {cluster(Update)},

	// Access control
	ReqUpdateAccount:      {administrator},
	ReqDeleteAccount:      {administrator},
	ReqGetAccountVersions: {administrator},
	ReqUpdateWhiteList:    {administrator},
	ReqGetAccounts:        {administrator},
	ReqGetUser:            {cluster(Get)},
	ReqListUsers:          {cluster(Get)},
	ReqGetACL:             {cluster(Get)},
	ReqListACLs:           {cluster(Get)},
	ReqCreateUser:         {cluster(Update)},
	ReqUpdateUser:         {cluster(Update)},
	ReqDeleteUser:         {cluster(Update)},
	ReqCreateACL:          {cluster(Update)},
	ReqUpdateACL:          {cluster(Update)},
	ReqDeleteACL:          {cluster(Update)},
})

// ownRules has the rule for each right of package ownreq.
var ownRules = map[ownreq.Trait]rule{
	ownreq.Administrator:    administrator,
	ownreq.NoRight:          func(request) error { return nil },
	ownreq.GetCluster:       cluster(Get),
	ownreq.UpdateCluster:    cluster(Update),
	ownreq.GetTopic:         topic(Get),
	ownreq.PubTopic:         topic(Pub),
	ownreq.CreateTopic:      topic(Create),
	ownreq.DeleteTopic:      topic(Delete),
	ownreq.GetPoppedTopic:   poppedTopic(Get),
	ownreq.SubPoppedTopic:   poppedTopic(Sub),
	ownreq.GetConsumerGroup: group("consumerGroup", Get),
	ownreq.SubConsumerGroup: group("consumerGroup", Sub),
	ownreq.GetGroupIfNamed:  optional(Group, "group", Get),
	ownreq.SubGroup:         group("group", Sub),
	ownreq.SubOrGetGroup:    group("group", Sub|Get),
	ownreq.UpdateGroup:      group("group", Update),
	ownreq.GetMessage:       storedAt("offset", Get),
}

func withOwnRules(all map[int32][]rule) map[int32][]rule {
	for _, row := range ownreq.Rows {
		for _, t := range row.Traits {
			if t.IsRight() {
				all[row.Code] = append(all[row.Code], ownRules[t])
			}
		}
	}
	return all
}
