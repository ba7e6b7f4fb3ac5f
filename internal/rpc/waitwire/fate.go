package waitwire

import (
	"strings"

	"github.com/gantrymq/gantry/remoting"
)

// Reads says what a broker remembers of one offset of a queue and one group.
type Reads struct {
	Events []Read `json:"events"` // the newest first
	// CompleteSince is the time since which no read of this offset is missing; 0 if any may be.
	CompleteSince int64 `json:"completeSince"`
	// InFlight says that the message was popped and is not acknowledged. Peers that lack Standing go by it.
	InFlight bool `json:"inFlight"`
	// Standing has no State if the broker does not tell.
	Standing
	// PurgedFrom names the retry or dead-letter topic to which the message has gone from here, if it was purged there.
	PurgedFrom string `json:"purgedFrom,omitempty"`
	// HasEnded says that the message is a retry that a seek or a purge has ended, and that the group will skip.
	HasEnded bool `json:"ended,omitempty"`
	// IsLast says that the broker is sure to have made no later copy of the message for the group.
	IsLast bool `json:"last,omitempty"`
	// ByApplication says that the group's last reader in the topic was an application. A restart does not forget that.
	ByApplication bool `json:"byApplication,omitempty"`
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
	// ByCommand says that "gantry receive" has popped, and no application.
	ByCommand bool `json:"byCommand,omitempty"`
}

// CommandMark is part of the client id of "gantry receive".
const CommandMark = "#receive-"

// Reader reports whether an application has read, or else "gantry receive". isKnown is false for a pull by no member.
func (r Read) Reader() (isApplication, isKnown bool) {
	if r.Kind == Popped {
		return !r.ByCommand, true
	}
	return r.ClientID != "" && !strings.Contains(r.ClientID, CommandMark), r.ClientID != ""
}

// Kinds of a Read.
const (
	Pulled  = "pull"
	Popped  = "pop"
	Reset   = "reset"   // an administrator has moved the group's offset past it
	Removed = "removed" // it was purged or has expired before the group had finished it
	Unsure  = "unsure"
)

// A State says what became of a half message.
type State string

// Encode puts s into a response.
func (s State) Encode(resp *remoting.Command) { resp.Ext.Set("state", string(s)) }

// Decode is the inverse of Encode.
func (s *State) Decode(resp *remoting.Command) error {
	*s = State(resp.Ext.Value("state"))
	return nil
}

// The values of a State.
const (
	Open       = "open"
	Committed  = "committed"
	RolledBack = "rolled back"
	GivenUp    = "given up"
	Unknown    = "unknown"
)
