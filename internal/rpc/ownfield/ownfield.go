// Package ownfield names what Gantry adds to RocketMQ's requests and responses: header fields, and
// entries of the broker's runtime information. Java ignores them, and so does a release that does not
// know one. The members that Gantry adds to the JSON of a connection are with remoting.Library.
package ownfield

// SaveOffsets is Gantry's addition to QUERY_CONSUMER_OFFSET. With the value "true"
// the broker saves its consumer offsets before it answers. Java brokers ignore it.
const SaveOffsets = "gantrySaveOffsets"

// AwaitBegun is Gantry's addition to QUERY_CONSUMER_OFFSET. With the value "true" the response waits
// until the group's first offset in the queue is durable, and is an error if it cannot be made so.
const AwaitBegun = "gantryAwaitBegun"

// Sites is Gantry's addition to the response to CONTROLLER_GET_REPLICA_INFO: the JSON of the group's
// sitewire.Layout, if it has sites.
const Sites = "gantrySites"

// LosslessSince is another addition to that response: the master has every message that was acknowledged in
// this epoch or later. It is missing if the controller cannot tell.
const LosslessSince = "gantryLosslessSince"

// Master and MasterEpoch are Gantry's additions to the REGISTER_BROKER of a standby: the master that a controller hears.
const Master, MasterEpoch = "gantryMaster", "gantryMasterEpoch"

// Direct is Gantry's addition to the requests of a caller that finds the master by itself.
// With the value "true" another member rejects the request instead of forwarding it.
const Direct = "gantryDirect"

// OnlyLook is Gantry's addition to PULL_MESSAGE. With the value "true" a tool reads under a group's
// name, and the broker does not take the pull for one of that group's consumers.
const OnlyLook = "gantryOnlyLook"

// ByCommand is Gantry's addition to POP_MESSAGE. With the value "true" the consumer is "gantry receive",
// and no application.
const ByCommand = "gantryByCommand"

// Deliberate is Gantry's addition to the requests that update topics and groups. With the value "true"
// every value is meant, and none is only the default of a tool that has not read the present ones.
const Deliberate = "gantryDeliberate"

// Withheld is Gantry's addition to the response to PULL_MESSAGE. It counts the messages that were
// skipped because their original topic is denied to the user.
const Withheld = "gantryWithheld"

// Follows is Gantry's addition to a send that a proxy makes. With the value "true" the message
// comes after another of the same gRPC request, and does not wait for the limit of its topic.
const Follows = "gantryFollows"

// Copy is Gantry's addition to a send. With the value "true" an administrator sends a stored message
// again, and the broker does not drop it as a duplicate.
const Copy = "gantryCopy"

// BornTimes goes with Copy in a batch: the born time of each message in ms, with commas between them. The broker
// stores the messages as if each had come alone. A broker with KeepsSendOrder knows the field.
const BornTimes = "gantryBornTimes"

// Duplicate is Gantry's addition to the response to a send. The value "true" says that nothing was
// stored, and that the other fields describe the first copy. The value "false" says that the broker has checked that.
const Duplicate = "gantryDuplicate"

// Differs goes with Duplicate. The value "true" says that the first copy has the same dedup key and another content.
const Differs = "gantryDiffers"

// Reset is Gantry's addition to UPDATE_CONSUMER_OFFSET. The value "true" says that an
// administrator moves the offset, which the broker logs, and not that a consumer commits it.
const Reset = "gantryReset"

// Warning is Gantry's addition to a successful response: a sentence for the
// administrator, which "gantry admin" prints.
const Warning = "gantryWarning"

// CanResubscribe is Gantry's addition to POP_LITE_MESSAGE. With the value "true", a broker that
// lacks the client's set of lite topics responds with SUBSCRIPTION_NOT_EXIST, and the proxy sends it.
const CanResubscribe = "gantryCanResubscribe"

// Protocol is Gantry's addition to HEART_BEAT. The value "grpc" says that a gRPC server sends it
// for one of its clients.
const Protocol = "gantryProtocol"

// ClientID is Gantry's addition to POP_MESSAGE: the id of the gRPC client for which a server pops.
// In GANTRY_BEGIN_FORWARDING it is the id of the consumer whose requests follow.
const ClientID = "gantryClientId"

// Push and Shared go with ClientID in POP_MESSAGE and POP_LITE_MESSAGE. The values "true" say that the client
// is a push consumer, and that it gets messages from other brokers too.
const Push, Shared = "gantryPush", "gantryShared"

// MaxOfBacklog is Gantry's addition to POP_MESSAGE: how many messages the response may have while the group has a backlog.
const MaxOfBacklog = "gantryMaxOfBacklog"

// Alone is Gantry's addition to the responses to POP_MESSAGE and POP_LITE_MESSAGE. The value "true" is popwire.Result.Alone.
const Alone = "gantryAlone"

// Begin is Gantry's addition to UPDATE_CONSUMER_OFFSET. With the value "true" the group begins at
// the start of each queue of the topic in which it has no offset, and the slaves have that before the
// response leaves. The response repeats the field. The request's body may be a JSON list of the group's
// metadata.Version at other brokers. Other brokers take the request for a plain commit.
const Begin = "gantryBegin"

// Tries is Gantry's addition to CONSUMER_SEND_MSG_BACK and GANTRY_DEAD_LETTER_POPPED: how often a
// gRPC consumer has tried the message.
const Tries = "gantryTries"

// Extends is Gantry's addition to CHANGE_MESSAGE_INVISIBLETIME. With the value "true" the consumer still
// works on the message. Without it the consumer has failed, which is when RocketMQ's clients send the request.
const Extends = "gantryExtends"

// Reason is Gantry's addition to GANTRY_DEAD_LETTER_POPPED: why the consumer has failed at the message.
const Reason = "gantryReason"

// Ordered is Gantry's addition to the HEART_BEAT that a gRPC server sends for a consumer. With the
// value "true" its group is ordered, and a broker that lacks the group creates it so. In
// GANTRY_CREATE_ON_FIRST_USE it gives the new topic the flag "order".
const Ordered = "gantryOrdered"

// OrderedByKey is Gantry's addition to the HEART_BEAT, POP_MESSAGE and NOTIFICATION that a gRPC server sends
// for a consumer. With the value "true", a broker that lacks the group creates it with consume.order=key,
// and with "topic" it creates it with consume.order=topic.
const OrderedByKey = "gantryOrderedByKey"

// Stalled is Gantry's addition to the response to POP_MESSAGE. The value "true" is popwire.Result.Stalled.
const Stalled = "gantryStalled"

// PopIDs is Gantry's addition to POP_MESSAGE and POP_LITE_MESSAGE: an id for the pop, and the ids of the
// group's earlier pops whose responses were lost, which the broker frees. See popwire.JoinPopIDs.
const PopIDs = "gantryPopIds"

// ClientKind and ClientVersion go with Protocol. They have the fields of a remoting.Library.
const ClientKind, ClientVersion = "gantryClientKind", "gantryClientVersion"

// ClientUser goes with Protocol, and has the user with which the client has logged in.
const ClientUser = "gantryClientUser"

// Search is Gantry's addition to QUERY_MESSAGE and its response, by which a client searches an archive
// in steps; see archivewire.SearchLog. A response without it is the last one.
const Search = "gantrySearch"

// OnlyUnused is Gantry's addition to DELETE_SUBSCRIPTION_GROUP_LIST. With the value "true" the broker
// deletes nothing if one of the groups shows a sign of use.
const OnlyUnused = "gantryOnlyUnused"

// OnlyBroker makes a name server delete a topic only from the broker of that name.
const OnlyBroker = "gantryOnlyBroker"

// Members carries members as a JSON list of memberaddr.Member. In GET_BROKER_CLUSTER_INFO it has a
// broker name instead, and the response has the members of that group. In EXCHANGE_BROKER_HA_INFO it
// has the slave that sends the request, and MemberID has the broker id of that slave.
const Members, MemberID = "gantryMembers", "gantryMemberId"

// ReplicationPort is Gantry's addition to the response to EXCHANGE_BROKER_HA_INFO. Without it, the
// broker's replication port is RocketMQ's, and knows no login.
const ReplicationPort = "gantryReplicationPort"

// The values of ReplicationPort.
const (
	PortWantsLogin = "login"
	PortIsClosed   = "closed"
)

// Roster asks a name server for its roster in GET_BROKER_CLUSTER_INFO, and has it in the response.
const Roster = "gantryRoster"

// These and ClientID are added to a request for a route, which by itself does not tell who asks.
const (
	Purpose       = "gantryPurpose"
	ProducerGroup = "gantryProducerGroup"
	For           = "gantryFor" // the address of the client for which a proxy asks
)

// Release has the sender's release of Gantry. In GET_BROKER_RUNTIME_INFO, GET_BROKER_CLUSTER_INFO and
// CONTROLLER_GET_METADATA_INFO it asks for the server's, which the response has in the same field. A
// slave adds it to EXCHANGE_BROKER_HA_INFO.
const Release = "gantryRelease"
