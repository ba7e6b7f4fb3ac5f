package sim

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// finding promises that a member which serves a message also finds it by its keys, its position and its time.
const finding model.Promise = "finding"

const indexedTopic = "Indexed"

// keysOf returns a key that only this message has, and one that it shares with a few others.
func keysOf(id string) []string { return []string{"own-" + id, fmt.Sprint("shared-", markOf(id)%64)} }

func startQueries(g *group, c *crews) {
	c.producers.start(worker, g.sendEvery(4, func() (*model.Message, string) {
		m := g.newUnread(indexedTopic)
		return m, property(message.PropKeys, strings.Join(keysOf(m.ID), " ")) + property(message.PropUniqKey, m.ID)
	}))
	c.consumers.start(root, func(ctx context.Context, c *client) {
		for g.rest(ctx, 6) {
			sent := g.ledger.Acknowledgements(indexedTopic)
			if len(sent) == 0 {
				continue
			}
			addr := c.master()
			if rand.IntN(3) == 0 {
				addr = g.machines[rand.IntN(len(g.machines))].Addr
			}
			// Half of the queries are for the last messages, which a crash may have left out of the index.
			among := min(len(sent), []int{20, len(sent)}[rand.IntN(2)])
			g.searchFor(c, addr, sent[len(sent)-1-rand.IntN(among)])
		}
	})
}

// errMissed marks a search that has succeeded with a wrong result.
var errMissed = errors.New("a search misses its message")

// searchFor searches a member for a message. The result counts if the same process serves the message
// before and after. A search may fail with an error, but not before the first fault.
func (g *group) searchFor(c *client, addr string, m *model.Message) {
	starts := g.starts.Load()
	stored, ok := c.readOne(addr, m)
	if !ok {
		return
	}
	var err error
	switch lot := rand.IntN(6); {
	case lot == 0:
		err = c.viewByPosition(addr, stored)
	case lot == 1 && g.ledger.ClockError() == 0:
		err = c.seekByTime(addr, stored)
	case g.hasSkippedIndex:
	case lot == 2:
		err = c.queryByKey(addr, stored, m.ID, true)
	default:
		err = c.queryByKey(addr, stored, keysOf(m.ID)[rand.IntN(2)], false)
		base.ReachedIf(err == nil && g.isBeforeLogOf(addr, m), "archived-message-is-found-by-key")
	}
	if !errors.Is(err, errMissed) {
		g.mustWork("a search", err)
		return
	}
	if _, ok := c.readOne(addr, m); ok && g.starts.Load() == starts && g.ledger.MustKeep(m.ID) {
		g.fail(finding, &model.Violation{Promise: finding, Text: fmt.Sprintf("at %s, %v", addr, err), Message: m})
	}
}

// isBeforeLogOf reports whether a message has left the log of the member at an address.
func (g *group) isBeforeLogOf(addr string, m *model.Message) bool {
	return slices.ContainsFunc(g.machines, func(h *host) bool { return h.Addr == addr && m.At < h.logStart() })
}

func (c *client) readOne(addr string, m *model.Message) (stored message.Ext, ok bool) {
	req := pullRequest(reader{Topic: m.Topic, Group: inspector, Queue: m.Queue}, m.Offset, false)
	req.Ext.Set("maxMsgNums", "1")
	found, _ := c.records(addr, req) // after an error there is none
	if len(found) == 0 || idOf(found[0]) != m.ID {
		return stored, false
	}
	return found[0], true
}

// records returns the messages in the response of a broker that must not forward the request.
func (c *client) records(addr string, req *remoting.Command) (found []message.Ext, err error) {
	req.Ext.Set(ownfield.Direct, "true")
	resp, err := c.invokeWithin(requestTimeout, addr, req)
	if err != nil || resp.Code == remoting.CodeQueryNotFound {
		return nil, err
	}
	if err := resp.Err(); err != nil {
		return nil, err
	}
	records, err := gantry.SplitRecords(resp.Body)
	for _, record := range records {
		m, err := message.Decode(record)
		if err != nil {
			return nil, err
		}
		c.group.checkContent(m, true)
		found = append(found, m)
	}
	return found, err
}

// queryByKey asks for all times, or for a few seconds around the message.
func (c *client) queryByKey(addr string, want message.Ext, key string, isUnique bool) error {
	h := remoting.QueryMessageRequest{Topic: want.Topic, Key: key, MaxNum: 1024, EndTimestamp: math.MaxInt64, UniqueKeyQuery: isUnique}
	if rand.IntN(2) == 0 && c.group.ledger.ClockError() == 0 {
		h.BeginTimestamp, h.EndTimestamp = want.StoreTimestamp-1000, want.StoreTimestamp+1000
	}
	found, err := c.records(addr, remoting.NewRequest(remoting.ReqQueryMessage, &h))
	if err != nil {
		return err
	}
	for _, m := range found {
		if idOf(m) != key && !slices.Contains(keysOf(idOf(m)), key) {
			return fmt.Errorf("%w: the key %s gives %s", errMissed, key, idOf(m))
		}
	}
	if !slices.ContainsFunc(found, func(m message.Ext) bool { return idOf(m) == idOf(want) }) {
		return fmt.Errorf("%w: the key %s gives %d others", errMissed, key, len(found))
	}
	return nil
}

func (c *client) viewByPosition(addr string, want message.Ext) error {
	found, err := c.records(addr, remoting.NewRequest(remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Topic: want.Topic, Offset: int64(want.PhysicalOffset)}))
	if err == nil && (len(found) != 1 || idOf(found[0]) != idOf(want)) {
		return fmt.Errorf("%w: its position gives %v", errMissed, foundOf(found))
	}
	return err
}

// seekByTime checks that a consumer which begins at the store time of a message gets it, and that
// one which begins a millisecond later does not.
func (c *client) seekByTime(addr string, want message.Ext) error {
	var from [2]remoting.OffsetResponse
	for i := range from {
		h := remoting.SearchOffsetRequest{Topic: want.Topic, QueueID: want.QueueID, Timestamp: want.StoreTimestamp + int64(i)}
		if err := c.askDirectly(addr, remoting.ReqSearchOffsetByTimestamp, &h, &from[i]); err != nil {
			return err
		}
	}
	if offset := int64(want.QueueOffset); from[0].Offset > offset || from[1].Offset <= offset {
		return fmt.Errorf("%w: its time gives the offset %d, and the next millisecond %d", errMissed, from[0].Offset, from[1].Offset)
	}
	return nil
}
