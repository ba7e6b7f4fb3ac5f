package pop

import (
	"cmp"
	"errors"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/conflict"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A Request asks for messages of a topic, which are then hidden from the group for the invisible time.
// It goes from the edge to the tracker: the edge fills in what the consumer asks for, and the broker adds the Plan.
type Request struct {
	Group, Topic string
	QueueID      int32 // negative: all queues
	// MaxMessages bounds the result. A consumer may ask for popwire.MaxMessages at most. The broker
	// may lower it, and raises it up to MaxOfBacklog as far as an unordered group has a backlog.
	MaxMessages  int
	MaxOfBacklog int // not sent to another broker
	Invisible    time.Duration
	// Wait is the time of the long poll, if there are no messages.
	Wait                       time.Duration
	ExpressionType, Expression string

	// Ordered blocks a queue until the popped messages are acknowledged or visible again. A request
	// that repeats the AttemptID of the blocking pop gets the same messages at once, so a client
	// can retry a pop whose response was lost.
	AttemptID string
	Ordered   bool
	// GroupByKey makes the group one that is ordered by key if this pop creates it.
	// With GroupByTopic it becomes one that follows its topics.
	GroupByKey, GroupByTopic bool
	// FromEnd starts a group at Env.StartFromEnd in each queue of the topic in which it has no consumer
	// offset. Otherwise the group starts at the first message.
	FromEnd bool

	// Lite asks for the lite topics to which the client ClientID subscribes, and Topic is their parent.
	// Each of them gets an ordered pop, so QueueID, FromEnd and Ordered have no effect.
	Lite bool
	// CanResubscribe says that the caller knows the client's lite topics. If the broker does not, as
	// after a failover, the pop fails with membership.ErrNotSubscribed instead of waiting.
	CanResubscribe bool
	ClientID       string

	// NoWait is for a caller whose goroutine must not wait for the disk, for memory or for other pops,
	// such as the one that reads a connection. The pop then takes only messages that have just been written.
	NoWait bool
	// Later lets the broker keep a pop with NoWait that has to wait, or that finds nothing and has a Wait.
	// The caller then gets ErrHeld, and another goroutine calls Later once with the result. Later must not block.
	// A pop with NoWait and without Later makes no long poll, and gets ErrWouldWait if it has to wait.
	Later func(popwire.Result, error)

	// Borrower is the consumer's connection, and may be nil.
	Borrower *base.Borrower
	// Holder is the consumer, as far as its edge knows it.
	Holder Holder
	// ByCommand says that the consumer is "gantry receive". It is only passed on to Env.Popped.
	ByCommand bool
	// Consumer is nil unless the consumer may drop a message that has failed too often.
	Consumer Consumer
	// Withholds, unless it is nil, chooses the messages that the consumer must not get. It is not sent to another broker.
	Withholds func(*message.Message) bool

	Plan
}

// These tell a caller that has set Request.NoWait that there is no result yet.
var (
	ErrHeld      = errors.New("the pop is held, and its result comes later")
	ErrWouldWait = errors.New("the pop would have to wait, and has taken nothing")
)

// A Consumer is the client of a pop, as far as its edge knows it.
type Consumer interface {
	// GivesUp reports whether the consumer drops a message that has failed too often. maxRetries is
	// NoMaximum, UnknownMaximum, or the consumer's own. GivesUp may wait for the consumer.
	GivesUp() (maxRetries int32, givesUp bool)
}

const (
	// NoMaximum is the maxReconsumeTimes of a client that has set none.
	NoMaximum = -1
	// UnknownMaximum stands for that of a client which hangs, and has not told it yet.
	UnknownMaximum = -2
)

// A Plan is the part of a request that the broker derives from its settings, the group and the topic.
// The broker overwrites what an edge has put there.
type Plan struct {
	// Filter applies to the topic, not to retries. The consumer offset moves past the messages that
	// do not match, so the whole group skips them.
	Filter store.Filter
	// With an Asker, the Referee decides instead what is skipped, also among retries. Both are nil
	// while the group has only one subscription.
	Asker   *conflict.Asker
	Referee *conflict.Referee
	// MayBeDisputed asks for Env.IsDisputed after each read that has skipped a message without an Asker.
	MayBeDisputed bool
	// ByKey delivers a message only when the earlier ones of its message group in its queue have ended.
	// It overrides Request.Ordered, which a gRPC server still asks for a while after the group was changed.
	ByKey bool
	// Ranking is the order of the queues. RetriesFirst applies unless that is Unranked.
	Ranking      Ranking
	RetriesFirst bool
	// MaxInFlight limits the unacknowledged messages of unordered pops in each queue.
	MaxInFlight int
	// Prefetch limits those of one consumer in all topics. 0 is no limit, or DefaultPrefetch.
	Prefetch int
	// LastRetry is the number of the retry that is the only message of its response, or 0; see lastretry.go.
	LastRetry int32
	// Memory borrows for the records. A queue whose next message it denies is skipped.
	Memory base.Allowance
	Cold   *base.ColdRead // may be nil
	// LiteWaitName takes the place of the topic while a lite pop waits; see lite.Client.WaitName.
	LiteWaitName string

	poll      *poll     // its place in the line, or nil; see Tracker.Await
	allowance allowance // during a pop
}

// WaitName returns the name under which r waits for messages, and for its turn in a group with a limit.
func (r *Request) WaitName() string { return cmp.Or(r.LiteWaitName, r.Topic) }

// blocksQueue reports whether r is served as an ordered pop.
func (r *Request) blocksQueue() bool { return r.Ordered && !r.ByKey }
