package waitwire

// Reads is the response to 60403 GANTRY_GET_READS, whose fields are those of
// UPDATE_CONSUMER_OFFSET. It says what a broker remembers of one offset of a queue and one group.
type Reads struct {
	Events []Read `json:"events"` // the newest first
	// CompleteSince is the time since which no read of this offset is missing; 0 if any may be.
	CompleteSince int64 `json:"completeSince"`
	InFlight      bool  `json:"inFlight"` // the message was popped and is not acknowledged
}

// A Read is an occasion on which a group has passed an offset.
type Read struct {
	Kind string `json:"kind"`
	// The broker has applied this filter; an empty expression selects all.
	ExpressionType string `json:"expressionType,omitempty"`
	Expression     string `json:"expression,omitempty"`
	// The member that pulled, if it is known. Its client library drops the messages that lack one of
	// OwnTags, unless that is empty.
	ClientID string `json:"clientId,omitempty"`
	OwnTags  string `json:"ownTags,omitempty"`
}

// Kinds of a Read.
const (
	Pulled = "pull"
	Popped = "pop"
	Reset  = "reset" // an administrator has moved the group's offset past it
	Unsure = "unsure"
)

// The response to 60404 GANTRY_GET_TRANSACTION_STATE has one of these in the field FieldState. The
// request names a half message by the fields of VIEW_MESSAGE_BY_ID.
const (
	FieldState = "state"

	Open       = "open"
	Committed  = "committed"
	RolledBack = "rolled back"
	GivenUp    = "given up"
	Unknown    = "unknown"
)
