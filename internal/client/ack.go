package client

import (
	"cmp"
	"context"
	"encoding/base64"
	"strconv"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// Ack acknowledges messages that a group popped from a topic at addr, and returns the first error.
func (c *Client) Ack(ctx context.Context, addr, group, topic string, handles ...popwire.Handle) error {
	return c.BeginAck(ctx, addr, group, topic, handles...)()
}

// BeginAck sends the requests of Ack. The caller calls wait once.
func (c *Client) BeginAck(ctx context.Context, addr, group, topic string, handles ...popwire.Handle) (wait func() error) {
	if _, isOld := c.lacksBatchAck.Load(addr); !isOld && len(handles) > 1 {
		if batch, ok := batchAckRequest(group, topic, handles); ok {
			awaitBatch := c.beginAll(ctx, addr, batch)
			return func() error {
				if err := awaitBatch(); !hasCode(err, remoting.CodeRequestCodeNotSupported) {
					return err
				}
				c.lacksBatchAck.Store(addr, nil)
				return c.Ack(ctx, addr, group, topic, handles...)
			}
		}
	}
	reqs := make([]*remoting.Command, len(handles))
	for i, h := range handles {
		reqs[i] = AckRequest(group, topic, h)
	}
	return c.beginAll(ctx, addr, reqs...)
}

// beginAll sends requests whose responses only tell of success. wait returns the first error.
func (c *Client) beginAll(ctx context.Context, addr string, reqs ...*remoting.Command) (wait func() error) {
	var all []begun
	for _, req := range reqs {
		all = append(all, c.begin(ctx, addr, req))
		if all[len(all)-1].err != nil {
			break
		}
	}
	return func() (first error) {
		for i, b := range all {
			resp, err := b.wait(ctx)
			if err == nil {
				err = call.Check(addr, reqs[i], resp, nil)
			}
			first = cmp.Or(first, err)
		}
		return first
	}
}

// maxAckBits bounds the bit set of one pop. A filter or a compaction can leave its messages far apart.
const maxAckBits = 1 << 16

// batchAckRequest returns one request for all handles, if they are of one broker and fit its bit sets.
func batchAckRequest(group, topic string, handles []popwire.Handle) (_ *remoting.Command, ok bool) {
	body := remoting.BatchAcks{BrokerName: handles[0].Broker}
	for len(handles) > 0 {
		first := handles[0]
		var bits []byte
		for ; len(handles) > 0 && isOfSamePop(handles[0], first); handles = handles[1:] {
			bit := handles[0].Offset - first.Start
			if bit < 0 || bit >= maxAckBits || first.Broker != body.BrokerName {
				return nil, false
			}
			bits = append(bits, make([]byte, max(int(bit/8)+1-len(bits), 0))...)
			bits[bit/8] |= 1 << (bit % 8)
		}
		body.Acks = append(body.Acks, remoting.BatchAck{
			ConsumerGroup: group, Topic: topic, Retry: strconv.Itoa(int(first.Retry)), QueueID: first.QueueID, ReviveQid: first.ReviveQueue,
			StartOffset: int64(first.Start), PopTime: first.PopTime, InvisibleTime: first.Invisible, Bits: base64.StdEncoding.EncodeToString(bits),
		})
	}
	req := remoting.NewRequest(remoting.ReqBatchAckMessage, nil)
	req.Body = remoting.EncodeBody(&body)
	return req, true
}

// isOfSamePop reports whether one pop has taken both messages from one queue.
func isOfSamePop(a, b popwire.Handle) bool {
	a.Offset = b.Offset
	return a == b
}
