package client

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	defaultPullMax = 32
	// pullSlack is the extra time allowed for a held pull: a Java broker checks them
	// every 5 s.
	pullSlack = 10 * time.Second
	// pushMaxBytes and pullMaxBytes are what upstream's clients ask for.
	pushMaxBytes = 256 << 10
	pullMaxBytes = math.MaxInt32
)

// PullStatus says what a pull found.
type PullStatus int

// The pull statuses (upstream: PullStatus).
const (
	PullFound   PullStatus = iota // there are messages
	PullNoNew                     // there is nothing at the offset yet
	PullNoMatch                   // what is there does not match the expression
	PullMoved                     // the queue does not have the offset; Next is one that it has
)

var pullStatusNames = [...]string{"FOUND", "NO_NEW_MSG", "NO_MATCHED_MSG", "OFFSET_ILLEGAL"}

func (s PullStatus) String() string {
	if s >= 0 && int(s) < len(pullStatusNames) {
		return pullStatusNames[s]
	}
	return fmt.Sprintf("PullStatus(%d)", int(s))
}

// PullRequest says what a single pull asks for.
type PullRequest struct {
	// Group is the consumer group; nothing is committed for it.
	Group  string
	Queue  remoting.MessageQueue
	Offset int64
	// Addr is the broker to ask; "" means the master in the topic's route.
	Addr string
	// Max bounds the messages; 0 means 32. Brokers have bounds of their own.
	Max        int
	Expression Expression
	// Hold is how long the broker may wait for a message when there is none.
	Hold time.Duration
}

// PullResult is what a pull found.
type PullResult struct {
	Status   PullStatus
	Messages []message.Ext
	Next     int64 // where to pull next
	Min, Max int64 // the ends of the queue
	Withheld int   // the messages before Next that were left out, because their original topic is denied to the user
}

// Pull asks the master of a queue for messages once. Bodies compressed by zlib
// are inflated.
func (c *Client) Pull(ctx context.Context, req PullRequest) (PullResult, error) {
	sub, err := req.Expression.subscribe(req.Queue.Topic, 0)
	if err != nil {
		return PullResult{}, err
	}
	addr := req.Addr
	if addr == "" {
		if addr, err = c.masterOf(ctx, req.Queue); err != nil {
			return PullResult{}, err
		}
	}
	h := &remoting.PullMessageRequest{
		ConsumerGroup: req.Group, Topic: req.Queue.Topic, QueueID: req.Queue.QueueID, QueueOffset: req.Offset,
		MaxMsgNums: int32(min(cmp.Or(req.Max, defaultPullMax), math.MaxInt32)), SysFlag: remoting.PullSubscription,
		SuspendTimeoutMillis: req.Hold.Milliseconds(), Subscription: sub.SubString, ExpressionType: sub.ExpressionType,
		MaxMsgBytes: pullMaxBytes, RequestSource: -1,
	}
	timeout := c.opts.Timeout
	if req.Hold > 0 {
		h.SysFlag |= remoting.PullSuspend
		timeout = req.Hold + pullSlack
	}
	res, _, err := c.pull(ctx, addr, req.Queue.BrokerName, h, &sub, timeout, remoting.Field{Name: ownfield.OnlyLook, Value: "true"})
	return res, err
}

// pull sends a pull request and returns the messages that match sub, and the id
// of the replica to ask next.
func (c *Client) pull(ctx context.Context, addr, broker string, h *remoting.PullMessageRequest, sub *remoting.Subscription, timeout time.Duration, more ...remoting.Field) (PullResult, int64, error) {
	req := requestTo(broker, remoting.ReqPullMessage, h)
	req.Ext = append(req.Ext, more...)
	resp, err := c.invoke(ctx, addr, req, timeout)
	if err != nil {
		return PullResult{}, 0, err
	}
	var res PullResult
	switch resp.Code {
	case remoting.CodeSuccess:
		res.Status = PullFound
	case remoting.CodePullNotFound:
		res.Status = PullNoNew
	case remoting.CodePullRetryImmediately:
		res.Status = PullNoMatch
	case remoting.CodePullOffsetMoved:
		res.Status = PullMoved
	default:
		return res, 0, fmt.Errorf("pull from %s: %w", addr, resp.Err())
	}
	var ends remoting.PullMessageResponse
	if err := remoting.DecodeHeader(resp.Ext, &ends); err != nil {
		return res, 0, fmt.Errorf("pull from %s: %w", addr, err)
	}
	res.Next, res.Min, res.Max = ends.NextBeginOffset, ends.MinOffset, ends.MaxOffset
	res.Withheld, _ = strconv.Atoi(resp.Ext.Value(ownfield.Withheld)) // most responses have no such field
	if back := res.Next < h.QueueOffset || res.Next == h.QueueOffset && res.Status == PullFound; res.Next < 0 || back && res.Status != PullMoved {
		// Going back would hand out the same messages for ever.
		return res, 0, fmt.Errorf("pull from %s at offset %d: next offset %d", addr, h.QueueOffset, res.Next)
	}
	if res.Status != PullFound {
		return res, ends.SuggestWhichBrokerID, nil
	}
	all, err := c.opts.decodeMessages(resp.Body)
	if err != nil {
		return res, 0, fmt.Errorf("pull from %s at offset %d: %w", addr, h.QueueOffset, err)
	}
	res.Messages = make([]message.Ext, 0, len(all))
	for i := range all {
		res.Messages = appendUnwrapped(res.Messages, &all[i], message.QueueOffset(h.QueueOffset))
	}
	res.Messages = slices.DeleteFunc(res.Messages, func(m message.Ext) bool { return !matches(sub, &m) })
	return res, ends.SuggestWhichBrokerID, nil
}
