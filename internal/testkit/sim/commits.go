package sim

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

// committedTo has the highest offset that each reader has asked a broker to store. A stored offset that
// is higher passes messages which the group has not processed, and loses them if its consumer dies.
//
// A crash or a failover only takes a stored offset back, and expiry leaves it alone, so the bound needs
// no excuse. It is for the readers that commit by their pulls alone, and whose groups nobody moves forward.
type committedTo struct {
	mu      sync.Mutex
	readers []reader // in the order of their first pulls
	highest map[reader]int64
}

// raise is called before the request, which may take effect without a response.
func (c *committedTo) raise(r reader, offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.highest == nil {
		c.highest = map[reader]int64{}
	}
	if !slices.Contains(c.readers, r) {
		c.readers = append(c.readers, r)
	}
	c.highest[r] = max(c.highest[r], offset)
}

func (c *committedTo) isEmpty() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.readers) == 0
}

// check is given a broker's offsets by topic@group and queue.
func (c *committedTo) check(stored map[string]map[int32]int64) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range c.readers {
		if offset := stored[r.Topic+"@"+r.Group][int32(r.Queue)]; offset > c.highest[r] {
			return fmt.Errorf("%v has committed at most %d, and its stored offset is %d", r, c.highest[r], offset)
		}
	}
	return nil
}

// watchOffsets has connections of its own. A broker takes a consumer that asks for its offset for one that begins anew.
func (g *group) watchOffsets(ctx context.Context, c *client) {
	for g.rest(ctx, 30) {
		var all remoting.ConsumerOffsets
		if !g.committedTo.isEmpty() && c.ask(c.master(), remoting.ReqGetAllConsumerOffset, nil, "", &all) == nil {
			g.fail(model.Delivery, g.committedTo.check(all.OffsetTable))
		}
	}
}
