package client

import (
	"context"
	"fmt"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// MaxOffset returns the offset that the next message of a queue will have.
func (c *Client) MaxOffset(ctx context.Context, q remoting.MessageQueue) (int64, error) {
	return c.offset(ctx, q, remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Topic: q.Topic, QueueID: q.QueueID, Committed: true})
}

// MinOffset returns the offset of the first message that a queue still has.
func (c *Client) MinOffset(ctx context.Context, q remoting.MessageQueue) (int64, error) {
	return c.offset(ctx, q, remoting.ReqGetMinOffset, &remoting.QueueRequest{Topic: q.Topic, QueueID: q.QueueID})
}

// SearchOffset returns the offset of the first message of a queue stored at
// time t or later. Java brokers of 4.9 answer with the one nearest in time.
func (c *Client) SearchOffset(ctx context.Context, q remoting.MessageQueue, t time.Time) (int64, error) {
	h := &remoting.SearchOffsetRequest{Topic: q.Topic, QueueID: q.QueueID, Timestamp: t.UnixMilli(), BoundaryType: "lower"}
	return c.offset(ctx, q, remoting.ReqSearchOffsetByTimestamp, h)
}

// ConsumerOffset returns the offset from which a group reads on in a queue. ok
// is false if the broker has none.
func (c *Client) ConsumerOffset(ctx context.Context, group string, q remoting.MessageQueue) (offset int64, ok bool, err error) {
	return c.consumerOffset(ctx, group, q, true)
}

// CommittedOffset is ConsumerOffset, but ok is false also if the broker would
// start the group at the queue's beginning because it is new. Brokers of 4.9 then
// answer 0 all the same.
func (c *Client) CommittedOffset(ctx context.Context, group string, q remoting.MessageQueue) (offset int64, ok bool, err error) {
	return c.consumerOffset(ctx, group, q, false)
}

// consumerOffset is ConsumerOffset. zero lets the broker answer 0 for a group
// that is new when it has all of a queue in memory, as upstream's clients do.
func (c *Client) consumerOffset(ctx context.Context, group string, q remoting.MessageQueue, zero bool) (offset int64, ok bool, err error) {
	offset, err = c.offset(ctx, q, remoting.ReqQueryConsumerOffset,
		&remoting.QueryOffsetRequest{ConsumerGroup: group, Topic: q.Topic, QueueID: q.QueueID, SetZeroIfNotFound: zero})
	switch {
	case hasCode(err, remoting.CodeQueryNotFound):
		return 0, false, nil
	case err != nil:
		return 0, false, err
	}
	return offset, offset >= 0, nil // some clients commit -1
}

// CommitOffset sets the offset from which a group reads on in a queue.
func (c *Client) CommitOffset(ctx context.Context, group string, q remoting.MessageQueue, offset int64) error {
	req := requestTo(q.BrokerName, remoting.ReqUpdateConsumerOffset,
		&remoting.UpdateOffsetRequest{ConsumerGroup: group, Topic: q.Topic, QueueID: q.QueueID, CommitOffset: offset})
	return c.callMaster(ctx, q, req, nil)
}

// SaveOffsets makes the master of a queue save its consumer offsets now, if it is a
// Gantry broker. The group must have an offset in the queue.
func (c *Client) SaveOffsets(ctx context.Context, group string, q remoting.MessageQueue) error {
	req := requestTo(q.BrokerName, remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: group, Topic: q.Topic, QueueID: q.QueueID})
	req.Ext.Set(ownfield.SaveOffsets, "true")
	return c.callMaster(ctx, q, req, nil)
}

// offset asks the master of a queue for an offset.
func (c *Client) offset(ctx context.Context, q remoting.MessageQueue, code int32, h remoting.Header) (int64, error) {
	var answer remoting.OffsetResponse
	err := c.callMaster(ctx, q, requestTo(q.BrokerName, code, h), &answer)
	return answer.Offset, err
}

// callMaster sends a request to the master of a queue. It decodes the header of the response unless answer is nil.
func (c *Client) callMaster(ctx context.Context, q remoting.MessageQueue, req *remoting.Command, answer remoting.Header) error {
	addr, err := c.masterOf(ctx, q)
	if err != nil {
		return err
	}
	resp, err := c.call(ctx, addr, req, c.opts.Timeout)
	if err != nil || answer == nil {
		return err
	}
	if err := remoting.DecodeHeader(resp.Ext, answer); err != nil {
		return fmt.Errorf("answer to %s of %s: %w", remoting.RequestName(req.Code), addr, err)
	}
	return nil
}
