package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

var (
	batched    = reader{Topic: "Batched", Group: steady}
	committing = reader{Topic: batched.Topic, Group: "committing"}
	// A batch of this topic is stored as one record, which consumers unpack.
	innerBatched = reader{Topic: "InnerBatched", Group: steady}
	batchTopics  = append(topicsOf(batched), topic{name: innerBatched.Topic, attributes: "+queue.type=BatchCQ"})
)

func startBatches(g *group, c *crews) {
	plain, inner := g.sourceFor(batched, committing), g.sourceFor(innerBatched)
	for _, from := range []source{plain, inner} {
		c.producers.start(worker, func(ctx context.Context, c *client) {
			for g.rest(ctx, 16) {
				g.mustWork("a batch", g.sendBatch(c, c.master(), 1+rand.IntN(6), from))
			}
		})
	}
	c.producers.start(worker, g.sendBursts(20, plain, plain, inner, g.faultsSource))
	c.consumers.start(worker, g.consumeAll(batched, g.accept), g.consumeAll(innerBatched, g.accept), g.commitTogether(committing))
}

// sendBatch sends some messages by one request. They must get consecutive offsets.
func (g *group) sendBatch(c *client, addr string, size int, newMessage source) (err error) {
	g.delivering.RLock()
	defer g.delivering.RUnlock()
	queue, batch := rand.IntN(queues), make([]*model.Message, size)
	h := remoting.SendMessageRequest{ProducerGroup: producerGroup, QueueID: int32(queue), Batch: true}
	var body []byte
	for i := range batch {
		m := newMessage(queue)
		item := message.BatchItem{Flag: markOf(m.ID), Body: []byte(m.ID + strings.Repeat(" ", min(drawSpaces(m), 2<<10)))}
		sent := g.describe(m, property(message.PropKeys, m.ID)+property(message.PropUniqKey, m.ID), len(item.Body))
		if i == 0 {
			h.Topic, h.BornTimestamp, h.Properties = m.Topic, sent.born, withWait(m, "")
		}
		sent.born = h.BornTimestamp // a batch has one for all
		g.contents.Store(m.ID, sent)
		batch[i], item.Properties = m, sent.properties
		if body, err = message.AppendBatchItem(body, item); err != nil {
			return err
		}
	}
	for _, m := range batch {
		g.ledger.Sending(m)
	}
	var resp remoting.SendMessageResponse
	req := sendRequest(h)
	req.Body = body
	if err := c.exchange(addr, req, &resp); err != nil {
		for _, m := range batch {
			g.ledger.Failed(m)
		}
		return err
	}
	base.ReachedIf(size > 1 && int(g.starts.Load()) > len(g.machines), "batch-is-stored-after-a-restart")
	ids := strings.Split(resp.MsgID, ",")
	if h.Topic != innerBatched.Topic && len(ids) != len(batch) {
		g.fail(model.Offsets, fmt.Errorf("a batch of %d messages is acknowledged with the ids %s", len(batch), resp.MsgID))
	}
	for i, m := range batch {
		_, at, err := message.ParseOffsetID(ids[min(i, len(ids)-1)])
		g.fail(model.Offsets, err)
		g.fail("", g.ledger.Acknowledged(m, model.Place{Offset: resp.QueueOffset + int64(i), At: int64(at)}))
		g.checkDurableAt(confirmationOf(m), int64(at))
	}
	return nil
}

// unpack returns the messages of a record from an offset on. Only an inner batch has several.
func unpack(record message.Ext, from int64) (all []message.Ext, err error) {
	if record.SysFlag&message.NeedUnwrap == 0 {
		return []message.Ext{record}, nil
	}
	offset, _, ok := record.Properties.InnerBatch()
	if !ok {
		return nil, fmt.Errorf("the inner batch at %d has no offsets", record.PhysicalOffset)
	}
	for item, err := range message.SplitBatch(record.Body) {
		if err != nil {
			return nil, err
		}
		m := record
		m.Flag, m.Body, m.Properties, m.QueueOffset = item.Flag, item.Body, item.Properties, offset
		if int64(offset) >= from {
			all = append(all, m)
		}
		offset++
	}
	return all, nil
}
