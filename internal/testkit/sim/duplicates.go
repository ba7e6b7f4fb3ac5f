package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// This file has producers that repeat their sends to a topic with a window for duplicates.

const (
	repeatedSends = "duplicates"
	dedupWindow   = 40 * time.Second
	// retryTime is how long a producer repeats a send. That outlasts an election, and ends within the window.
	retryTime = 25 * time.Second
	// storedUnchecked is what a broker logs for each message that it stores although it may be a duplicate; see model.Ledger.StoredUnchecked.
	storedUnchecked = "a message is stored without a check for duplicates"
	// sharedID begins the ids of repeatByID.
	sharedID = "shared"
)

var (
	deduplicated = reader{Topic: "Deduplicated", Group: steady}
	// It is not archived, because a first copy that has left the log drops nothing.
	dedupTopic = topic{name: deduplicated.Topic, attributes: fmt.Sprint("+dedup.seconds=", dedupWindow.Seconds())}
	// This topic has no attribute, so only keys have a window in it.
	keyedByDefault = reader{Topic: "KeyedByDefault", Group: steady}

	aKeyIndex = need{"no messageIndexEnable=false", func(p *Plan) bool { return !slices.Contains(p.Settings, "messageIndexEnable=false") }}
)

func startRepeatedSends(g *group, c *crews) {
	c.producers.start(worker, g.repeatByID, g.repeatByKey, g.repeatByGRPC, g.repeatWithHeader)
	c.consumers.start(worker, g.consumeAll(deduplicated, g.acceptOnce), g.consumeAll(keyedByDefault, g.acceptOnce))
}

// sendRepeatedly repeats a send until it is acknowledged, and then sometimes again, as a client does whose
// response was lost. attempt returns how to tell the ledger of its success. The result says that no attempt
// has failed, so that none can still be on its way.
func (g *group) sendRepeatedly(ctx context.Context, m *model.Message, attempt func() (acknowledge func(), err error)) (isSettled bool) {
	g.ledger.Sending(m)
	isSettled, isAcknowledged := true, false
	for began := time.Now(); ; {
		g.delivering.RLock()
		acknowledge, err := attempt()
		if err == nil && !isAcknowledged {
			acknowledge()
			isAcknowledged = true
		}
		g.delivering.RUnlock()
		isSettled = isSettled && err == nil
		isDone := err == nil && rand.IntN(2) == 0
		if isDone || time.Since(began) > retryTime || !g.rest(ctx, anyOf(0, 2, 20)+1) {
			break
		}
	}
	if !isAcknowledged {
		g.ledger.Failed(m)
	}
	return isSettled
}

// sendRepeatedlyByRemoting sends a new message with some properties.
func (g *group) sendRepeatedlyByRemoting(ctx context.Context, c *client, to reader, properties string) (isSettled bool) {
	m := g.newMessage(to)
	m.Producer = m.ID // a duplicate has the offset of its first copy, which later messages may have passed
	first := g.newSend(m, properties, rand.IntN(200))
	return g.sendRepeatedly(ctx, m, func() (func(), error) {
		req := remoting.NewRequest(first.Code, nil)
		req.Ext, req.Body = slices.Clone(first.Ext), first.Body
		var resp remoting.SendMessageResponse
		addr := c.master()
		err := c.exchange(addr, req, &resp)
		g.mustWork("a repeated send", err)
		base.ReachedIf(err == nil && g.isOfFormerMaster(addr, resp.MsgID), "successor-drops-a-repeat")
		return func() {
			_, at, err := message.ParseOffsetID(resp.MsgID)
			g.fail(model.Offsets, err)
			g.fail("", g.ledger.Acknowledged(m, model.Place{Offset: resp.QueueOffset, At: int64(at)}))
			g.checkDurableAt(confirmationOf(m), int64(at))
		}, err
	})
}

// isOfFormerMaster reports whether addr is the master that was elected last, and another broker has stored the record that it has confirmed.
func (g *group) isOfFormerMaster(addr, offsetID string) bool {
	master := g.lastElected.Load()
	_, at, err := message.ParseOffsetID(offsetID)
	if err != nil || master == nil || master.Addr != addr {
		return false
	}
	m, err := message.Decode(master.recordAt(int64(at)))
	return err == nil && m.StoreHost.String() != addr
}

// repeatByID gives two different messages each id, as Go's remoting client can. Both must be stored.
func (g *group) repeatByID(ctx context.Context, c *client) {
	for g.rest(ctx, 3) {
		id := property(message.PropUniqKey, g.newID(sharedID))
		g.sendRepeatedlyByRemoting(ctx, c, deduplicated, id)
		g.sendRepeatedlyByRemoting(ctx, c, deduplicated, id)
	}
}

// repeatByKey sends pairs of keys that have one hash, and uses a key again when its window is over.
func (g *group) repeatByKey(ctx context.Context, c *client) {
	type usedKey struct {
		key string
		by  time.Time
	}
	var used []usedKey
	for g.rest(ctx, 3) {
		stem := "dedup:" + g.newID("key")
		keys := []string{stem + "Aa", stem + "BB"}
		if len(used) > 0 && time.Since(used[0].by) > dedupWindow+time.Second+g.ledger.ClockError() {
			keys[0], used = used[0].key, used[1:]
		}
		for _, key := range keys {
			if g.sendRepeatedlyByRemoting(ctx, c, deduplicated, property(message.PropKeys, key)) {
				used = append(used, usedKey{key, time.Now()})
			}
		}
		g.sendRepeatedlyByRemoting(ctx, c, keyedByDefault, property(message.PropKeys, stem))
	}
}

func (g *group) repeatByGRPC(ctx context.Context, _ *client) {
	c := g.newGRPCClient("repeating")
	defer c.close()
	for g.rest(ctx, 6) {
		m := g.newUnordered(deduplicated)
		req := &pb.SendMessageRequest{Messages: []*pb.Message{g.toGRPC(m, &pb.SystemProperties{MessageType: pb.MessageType_NORMAL})}}
		g.sendRepeatedly(ctx, m, func() (func(), error) {
			var resp *pb.SendMessageResponse
			err := c.call(func(ctx context.Context, server pb.MessagingServiceClient) (_ *pb.Status, err error) {
				resp, err = server.SendMessage(ctx, req)
				return resp.GetStatus(), err
			})
			return func() { g.acknowledgedByGRPC(m, resp.Entries[0].Offset) }, err
		})
	}
}

func (g *group) repeatWithHeader(ctx context.Context, c *client) {
	g.repeatByHTTP(func(c *httpClient) {
		m := g.newUnordered(keyedByDefault)
		g.contents.Store(m.ID, content{topic: m.Topic, byGRPC: true, size: len(m.ID), properties: tagged(deliveryMark)})
		c.topic, c.idempotencyKey = m.Topic, m.ID
		g.sendRepeatedly(ctx, m, func() (func(), error) {
			got, err := c.post("/messages?tag="+deliveryMark, []byte(m.ID))
			return func() { g.acknowledgedAs(m, got.Messages[0].ID, got.Messages[0].Offset) }, err
		})
	})(ctx, c)
}

// acceptOnce looks for an earlier copy of each message. One that the member no longer serves has expired, or was lost
// within the fault model, and then the later one had to be stored. So had one that may have expired at another member.
func (g *group) acceptOnce(c *client, addr string, r reader, m message.Ext) {
	id := idOf(m)
	g.receive(r, id)
	copyOf := func(m message.Ext) model.Copy {
		return model.Copy{Queue: int(m.QueueID), Place: model.Place{Offset: int64(m.QueueOffset), At: int64(m.PhysicalOffset)}, Stored: m.StoreTimestamp, From: m.BornHost}
	}
	this := copyOf(m)
	seen, wasSeen := g.lastCopies.Swap(id, this)
	if !wasSeen || seen == this || g.hasSkippedIndex {
		return
	}
	// A broker stores a retry by id if it cannot tell the connection from another producer's. Only a virtual one reports each such copy.
	if _, isVirtual := g.world.(VirtualWorld); !isVirtual && strings.HasPrefix(m.UniqKey(), sharedID) && seen.(model.Copy).From != this.From {
		return
	}
	isServed := func(at model.Copy) bool {
		stored, ok := c.readOne(addr, &model.Message{ID: id, Topic: m.Topic, Queue: at.Queue, Place: at.Place})
		return ok && copyOf(stored) == at
	}
	if other := seen.(model.Copy); g.ledger.MustKeep(id) && isServed(other) && isServed(this) {
		window := dedupWindow
		if r == keyedByDefault {
			window = metadata.DefaultDedupWindow
		}
		g.fail("", g.ledger.CheckCopies(id, other, this, window))
	}
}
