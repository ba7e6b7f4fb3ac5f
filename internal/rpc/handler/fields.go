package handler

// FieldSaveOffsets is Gantry's addition to QUERY_CONSUMER_OFFSET. With the value "true"
// the broker saves its consumer offsets before it answers. Java brokers ignore it.
const FieldSaveOffsets = "gantrySaveOffsets"

// FieldDirect is Gantry's addition to the requests of a caller that finds the master by itself.
// With the value "true" another member refuses the request instead of forwarding it.
const FieldDirect = "gantryDirect"

// FieldOnlyLook is Gantry's addition to PULL_MESSAGE. With the value "true" a tool reads under a group's
// name, and the broker does not take the pull for one of that group's consumers.
const FieldOnlyLook = "gantryOnlyLook"

// FieldFollows is Gantry's addition to a send that a proxy makes. With the value "true" the message
// comes after another of the same gRPC request, and does not wait for the limit of its topic.
const FieldFollows = "gantryFollows"

// FieldReset is Gantry's addition to UPDATE_CONSUMER_OFFSET. The value "true" says that an
// administrator moves the offset, which the broker logs, and not that a consumer commits it.
const FieldReset = "gantryReset"

// FieldWarning is Gantry's addition to a successful response: a sentence for the
// administrator, which "gantry admin" prints.
const FieldWarning = "gantryWarning"

// FieldCanResubscribe is Gantry's addition to POP_LITE_MESSAGE. With the value "true", a broker that
// lacks the client's set of lite topics responds with SUBSCRIPTION_NOT_EXIST, and the proxy sends it.
const FieldCanResubscribe = "gantryCanResubscribe"

// FieldProtocol is Gantry's addition to HEART_BEAT. The value "grpc" says that a gRPC server sends it
// for one of its clients.
const FieldProtocol = "gantryProtocol"

// FieldClientID is Gantry's addition to POP_MESSAGE: the id of the gRPC client for which a server pops.
// In GANTRY_BEGIN_FORWARDING it is the id of the consumer whose requests follow.
const FieldClientID = "gantryClientId"

// FieldBegin is Gantry's addition to UPDATE_CONSUMER_OFFSET. With the value "true" the group begins at
// the start of each queue of the topic in which it has no offset, and the slaves have that before the
// response leaves. The response repeats the field. The request's body may be a JSON list of the group's
// metadata.Version at other brokers. Other brokers take the request for a plain commit.
const FieldBegin = "gantryBegin"

// FieldTries is Gantry's addition to CONSUMER_SEND_MSG_BACK and GANTRY_DEAD_LETTER_POPPED: how often a
// gRPC consumer has tried the message.
const FieldTries = "gantryTries"

// FieldOrdered is Gantry's addition to the HEART_BEAT that a gRPC server sends for a consumer. With the
// value "true" its group is ordered, and a broker that lacks the group creates it so.
const FieldOrdered = "gantryOrdered"

// FieldPopIDs is Gantry's addition to POP_MESSAGE and POP_LITE_MESSAGE: an id for the pop, and the ids of the
// group's earlier pops whose responses were lost, which the broker frees. See popwire.JoinPopIDs.
const FieldPopIDs = "gantryPopIds"

// FieldClientKind and FieldClientVersion go with FieldProtocol. They have the fields of a remoting.Library.
const FieldClientKind, FieldClientVersion = "gantryClientKind", "gantryClientVersion"

// FieldOnlyBroker makes a name server delete a topic only from the broker of that name.
const FieldOnlyBroker = "gantryOnlyBroker"
