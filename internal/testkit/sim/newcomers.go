package sim

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// newcomersTopic has one message, in queue 0, and gets no more. So its groups never lag.
	newcomersTopic = "Newcomers"
	beganLate      = "a group begins a queue after its start, and may skip earlier messages; a seek brings back those that have not expired"
)

func prepareNewcomers(g *group, master string) error {
	return g.send(g.operator, master, &model.Message{ID: g.newID(newcomersTopic), Topic: newcomersTopic}, "", 0)
}

// startNewcomers starts one new group after the other. For some seconds, each begins at the end
// whenever it finds no offset.
func startNewcomers(g *group, c *crews) {
	const rounds = 4
	c.producers.start(worker, func(ctx context.Context, c *client) {
		for ctx.Err() == nil {
			name := fmt.Sprint("Newcomer-", g.name, "-", g.lastID.Add(1))
			var err error
			for round := 0; round < rounds && err == nil && g.rest(ctx, 30); round++ { // a failed commit may still arrive
				// In a later round a fault has lost the offset. A slave may give that back at any moment.
				err = g.beginAtEnd(c, reader{Topic: newcomersTopic, Group: name}, round == 0 || g.plan.isLone())
			}
		}
	})
}

// beginAtEnd is a consumer that chooses the end if its group has no offset. With mustBeLogged, a
// broker must have logged that when it confirms the commit.
func (g *group) beginAtEnd(c *client, r reader, mustBeLogged bool) error {
	addr, queue := c.master(), int32(r.Queue)
	query := &remoting.QueryOffsetRequest{ConsumerGroup: r.Group, Topic: r.Topic, QueueID: queue, SetZeroIfNotFound: false}
	if err := c.ask(addr, remoting.ReqQueryConsumerOffset, query, "", nil); call.Code(err) != remoting.CodeQueryNotFound {
		return err
	}
	var end remoting.OffsetResponse
	if err := c.ask(addr, remoting.ReqGetMaxOffset, &remoting.QueueRequest{Topic: r.Topic, QueueID: queue}, "", &end); err != nil {
		return err
	}
	if end.Offset == 0 {
		return fmt.Errorf("%s has no message that %s could skip", r.Topic, r.Group)
	}
	before := g.beginningsOf(r)
	pull := pullRequest(r, end.Offset, true) // it creates the group, and commits
	pull.Ext.Set("suspendTimeoutMillis", "0")
	if err := c.exchange(addr, pull, nil); call.Code(err) != remoting.CodePullNotFound {
		return fmt.Errorf("%s pulls at the end: %w", r.Group, err)
	}
	err := c.ask(addr, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: r.Group, Topic: r.Topic, QueueID: queue, CommitOffset: end.Offset}, "", nil)
	if err == nil && mustBeLogged && g.beginningsOf(r) == before {
		g.fail(model.Reports, fmt.Errorf("%s has begun %s/%d at offset %d, and no broker has logged that", r.Group, r.Topic, r.Queue, end.Offset))
	}
	return err
}

func (g *group) beginningsOf(r reader) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.reports.beginnings[r]
}
