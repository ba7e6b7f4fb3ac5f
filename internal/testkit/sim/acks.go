package sim

import (
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// shuffled returns a copy in a random order.
func shuffled[T any](all []T) []T {
	all = slices.Clone(all)
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// acknowledgeAll receives messages in order. It acknowledges them in order, in any order, or by one
// batch, and stops at the first failure.
func (g *group) acknowledgeAll(c *client, addr string, r reader, flights []flight) error {
	for _, f := range flights {
		g.receive(r, idOf(f.decoded))
	}
	switch lot := rand.IntN(3); {
	case len(flights) == 0:
	case lot == 0:
		return g.acknowledgeByBatch(c, addr, r, shuffled(flights))
	case lot == 1:
		flights = shuffled(flights)
	}
	for _, f := range flights {
		if err := g.acknowledge(c, addr, r, f); err != nil {
			return err
		}
	}
	return nil
}

func (g *group) acknowledgeByBatch(c *client, addr string, r reader, flights []flight) error {
	var handles []popwire.Handle
	var answered []func(error)
	for _, f := range flights {
		handles = append(handles, f.Handle)
		answered = append(answered, g.ledger.Acknowledging(r.Group, c.name, idOf(f.decoded)))
	}
	err := c.ask(addr, remoting.ReqBatchAckMessage, nil, batchAck(r, handles...), nil)
	for _, tell := range answered {
		tell(err)
	}
	return err
}

// batchAck returns the body of a batch of acks. As in Java's client, it has one entry for the
// messages that one pop has taken from one queue.
func batchAck(r reader, handles ...popwire.Handle) string {
	var entries []remoting.BatchAck
	var bits [][]byte
	for _, h := range handles {
		entry := remoting.BatchAck{
			ConsumerGroup: r.Group, Topic: r.Topic, Retry: fmt.Sprint(h.Retry), QueueID: h.QueueID, ReviveQid: h.ReviveQueue,
			StartOffset: int64(h.Start), PopTime: h.PopTime, InvisibleTime: h.Invisible,
		}
		i := slices.Index(entries, entry)
		if i < 0 {
			i, entries, bits = len(entries), append(entries, entry), append(bits, nil)
		}
		bit := int(h.Offset - h.Start)
		for len(bits[i]) <= bit/8 {
			bits[i] = append(bits[i], 0)
		}
		bits[i][bit/8] |= 1 << (bit % 8)
	}
	for i := range entries {
		entries[i].Bits = base64.StdEncoding.EncodeToString(bits[i])
	}
	return encode(&remoting.BatchAcks{BrokerName: handles[0].Broker, Acks: entries})
}
