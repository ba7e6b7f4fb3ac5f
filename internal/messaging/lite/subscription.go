package lite

// A Subscription is a client's request to change its set of lite topics.
type Subscription struct {
	Action                 string
	ClientID, Group, Topic string        // Topic is the parent
	LiteTopics             []string      // as clients name them
	Offset                 *OffsetOption // only with PartialAdd; may be nil
}

// Values of Subscription.Action, spelled as in both protocols.
const (
	PartialAdd     = "PARTIAL_ADD"
	PartialRemove  = "PARTIAL_REMOVE"
	CompleteAdd    = "COMPLETE_ADD"    // replaces the set
	CompleteRemove = "COMPLETE_REMOVE" // forgets the client
)

// An OffsetOption moves a group's offset in a lite topic.
type OffsetOption struct {
	Type  string
	Value int64
}

// Values of OffsetOption.Type.
const (
	OffsetByPolicy    = "POLICY"
	OffsetByNumber    = "OFFSET"
	OffsetByTail      = "TAIL_N" // so many messages before the group's offset
	OffsetByTimestamp = "TIMESTAMP"
)

// Values of an OffsetOption of the type OffsetByPolicy.
const (
	OffsetPolicyLast int64 = iota // the group's offset stays
	OffsetPolicyMin
	OffsetPolicyMax
)
