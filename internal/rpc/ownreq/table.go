package ownreq

import (
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/clusterwire"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/machinewire"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/rpc/summarywire"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/remoting"
)

// Requests among replicas, controllers and relays. The JSON bodies of 60110 and 60111 have types of
// the packages replica and roles, which their callers pass to Row.Exchange. The response to 60111 has
// users only for a super user.
var (
	ControllerRaft   = define[Bytes, Bytes](1900, "GANTRY_CONTROLLER_RAFT", Administrator)
	GetQueueEnds     = define[remoting.QueueEndsRequest, remoting.QueueEnds](60100, "GANTRY_GET_QUEUE_ENDS", GetCluster)
	GetTablesVersion = define[Bytes, Bytes](60110, "GANTRY_GET_TABLES_VERSION", UpdateCluster)
	GetTableChanges  = define[Bytes, Bytes](60111, "GANTRY_GET_TABLE_CHANGES", GetCluster)
	BeginForwarding  = define[remoting.BeginForwardingRequest, None](60120, "GANTRY_BEGIN_FORWARDING", Administrator)
	PauseMaster      = define[remoting.PauseMasterRequest, None](60121, "GANTRY_PAUSE_MASTER", Administrator)
	BeginRelaying    = define[remoting.BeginRelayingRequest, remoting.BeginRelayingResponse](60130, "GANTRY_BEGIN_RELAYING", NoRight)
)

// Requests from a gRPC server to a broker.
var (
	RenewPop           = define[remoting.RenewPopRequest, remoting.RenewPopResponse](60200, "GANTRY_RENEW_POP", SubPoppedTopic, SubConsumerGroup, Forwarded)
	CreateOnFirstUse   = define[NewTopic, None](60202, "GANTRY_CREATE_ON_FIRST_USE", PubTopic, Forwarded)
	DeadLetterPopped   = define[remoting.AckMessageRequest, None](60203, "GANTRY_DEAD_LETTER_POPPED", SubPoppedTopic, SubConsumerGroup, Forwarded)
	ReportMalformed    = define[Refusals, None](60204, "GANTRY_REPORT_MALFORMED", UpdateCluster)
	CreateOrderedGroup = define[remoting.GroupRequest, remoting.GroupConfig](60210, "GANTRY_CREATE_ORDERED_GROUP", SubGroup, Forwarded)
)

// An administrator's changes. Name servers serve RetireBroker too.
var (
	PurgeTopic        = define[remoting.PurgeTopicRequest, remoting.PurgeTopicResponse](60300, "GANTRY_PURGE_TOPIC", DeleteTopic, AuditedUnlessDryRun)
	RestoreTopic      = define[remoting.ArchiveRequest, archivewire.Restored](60301, "GANTRY_RESTORE_TOPIC", DeleteTopic, CreateTopic, AuditedUnlessDryRun)
	GiveUpArchive     = define[remoting.ArchiveRequest, archivewire.Lacking](60302, "GANTRY_GIVE_UP_ARCHIVE", DeleteTopic, AuditedUnlessDryRun)
	OwnArchive        = define[None, archivewire.Owned](60303, "GANTRY_OWN_ARCHIVE", UpdateCluster, Audited)
	EraseTopic        = define[remoting.TopicRequest, None](60304, "GANTRY_ERASE_TOPIC", DeleteTopic, Audited)
	CorrectStoreTimes = define[remoting.CorrectStoreTimesRequest, remoting.CorrectStoreTimesResponse](60320, "GANTRY_CORRECT_STORE_TIMES", UpdateCluster, Audited)
	RetireBroker      = define[rosterwire.Retirement, None](60600, "GANTRY_RETIRE_BROKER", UpdateCluster, Audited)
	ForgetMaster      = define[None, bool](60601, "GANTRY_FORGET_MASTER", UpdateCluster, Audited)
	SetDrain          = define[drainwire.Mode, None](60610, "GANTRY_SET_DRAIN", UpdateCluster, Audited)
)

// An administrator's queries.
var (
	ListDelayed         = define[waitwire.Query, waitwire.Delays](60400, "GANTRY_LIST_DELAYED", GetTopic, GetGroupIfNamed)
	ListTransactions    = define[waitwire.Query, waitwire.Transactions](60401, "GANTRY_LIST_TRANSACTIONS", GetTopic)
	ListInFlight        = define[waitwire.Query, waitwire.Flights](60402, "GANTRY_LIST_IN_FLIGHT", GetTopic, GetGroupIfNamed)
	GetReads            = define[remoting.UpdateOffsetRequest, waitwire.Reads](60403, "GANTRY_GET_READS", GetPoppedTopic, GetConsumerGroup)
	GetTransactionState = define[remoting.ViewMessageRequest, waitwire.State](60404, "GANTRY_GET_TRANSACTION_STATE", GetMessage)
	FindDelayed         = define[waitwire.Wanted, waitwire.Delays](60405, "GANTRY_FIND_DELAYED", GetTopic)
	SummarizeTopics     = define[summarywire.Names, []summarywire.Topic](60500, "GANTRY_GET_TOPIC_SUMMARIES", GetCluster)
	SummarizeGroups     = define[summarywire.Ages, []summarywire.Group](60501, "GANTRY_GET_GROUP_SUMMARIES", GetCluster)
	TopicsWithKey       = define[summarywire.Key, []string](60502, "GANTRY_LIST_TOPICS_WITH_KEY", Administrator) // it sees the keys of all topics
	GetGroupUsage       = define[None, summarywire.Usage](60503, "GANTRY_GET_GROUP_USAGE", GetCluster)
	GetDrain            = define[drainwire.Readers, drainwire.Inventory](60611, "GANTRY_GET_DRAIN", GetCluster)
)

// Requests that end a wait, and the list of what one of them ends.
var (
	ReleasePops        = define[waitwire.Release, waitwire.Ended](60700, "GANTRY_RELEASE_POPS", UpdateGroup, AuditedUnlessDryRun)
	GiveUpTransactions = define[waitwire.Query, waitwire.Ended](60701, "GANTRY_GIVE_UP_TRANSACTIONS", UpdateCluster, Audited)
	ListSubscriptions  = define[remoting.GroupRequest, waitwire.Subscriptions](60702, "GANTRY_LIST_SUBSCRIPTIONS", SubOrGetGroup)
	ForgetSubscription = define[waitwire.Forgetting, None](60703, "GANTRY_FORGET_SUBSCRIPTION", UpdateGroup, Audited)
	RecallDelayed      = define[waitwire.Wanted, waitwire.Recalled](60704, "GANTRY_RECALL_DELAYED", PubTopic, Forwarded)
	EndRetries         = define[waitwire.RetryEnd, waitwire.Ended](60705, "GANTRY_END_RETRIES", UpdateGroup, AuditedUnlessDryRun)
	EndTransaction     = define[waitwire.Outcome, []waitwire.Transaction](60710, "GANTRY_END_TRANSACTION", UpdateCluster, AuditedUnlessDryRun, Forwarded)
)

// Requests about the dead letters of a group.
var (
	TallyDeadLetters  = define[remoting.TopicRequest, []letterwire.Tally](60720, "GANTRY_TALLY_DEAD_LETTERS", GetTopic)
	ResendDeadLetters = define[letterwire.Resend, letterwire.Resent](60721, "GANTRY_RESEND_DEAD_LETTERS", SubGroup, SubPoppedTopic)
)

// Requests about the machines of "gantry serve --cluster", at their controller ports. Every machine serves
// GetClusterRecord, and the leading controller the others.
var (
	GetClusterRecord = define[clusterwire.Query, clusterwire.View](60810, "GANTRY_GET_CLUSTER_RECORD", GetCluster)
	JoinCluster      = define[clusterwire.Join, clusterwire.Record](60811, "GANTRY_JOIN_CLUSTER", Administrator)
	RetireMachine    = define[clusterwire.Retirement, clusterwire.Progress](60812, "GANTRY_RETIRE_MACHINE", Administrator, Audited)
	BalanceSites     = define[None, clusterwire.Progress](60813, "GANTRY_BALANCE_SITES", Administrator, Audited)
	AssignSite       = define[clusterwire.Assignment, None](60814, "GANTRY_ASSIGN_SITE", Administrator, Audited)
	EvacuateGroup    = define[clusterwire.Evacuation, clusterwire.Progress](60815, "GANTRY_EVACUATE_GROUP", UpdateCluster, Audited)
)

// Requests about sites. Brokers serve GetSiteReport, and controllers the others.
var (
	GetSites      = define[sitewire.Query, sitewire.View](60800, "GANTRY_GET_SITES", GetCluster)
	SwitchSite    = define[sitewire.Move, None](60801, "GANTRY_SWITCH_SITE", Administrator, Audited)
	PromoteSite   = define[sitewire.Move, None](60802, "GANTRY_PROMOTE_SITE", Administrator, Audited)
	GetSiteReport = define[None, sitewire.Report](60803, "GANTRY_GET_SITE_REPORT", GetCluster)
)

// GetMachine is served by a machine of a cluster, at the ports of its name server and its controller.
// Send it only after machinewire.IsMarked.
var GetMachine = define[machinewire.Query, machinewire.Machine](60900, "GANTRY_GET_MACHINE", GetCluster)
