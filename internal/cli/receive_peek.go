package cli

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// memberInterval is the interval at which receive looks for other members of its group.
	memberInterval = time.Second
	// maxQueuesAsked bounds the queues of which receive asks who has read them last.
	maxQueuesAsked = 16
)

// receiveSuffix ends the client id of a receive. It is equal for those that can share a group.
func receiveSuffix(topic string, expr client.Expression, pops bool) string {
	return fmt.Sprintf("%s%08x", waitwire.CommandMark, crc32.ChecksumIEEE(fmt.Appendln(nil, topic, expr.Type, expr.Text, pops)))
}

// A groupProbe finds out whether a group is somebody else's.
//
// A member takes queues and messages from the others. Its subscription stops their queues, with
// subscription.conflict=wait long after it has left, or makes the brokers skip what the others want. So
// receive joins only a group in which it finds no sign of another consumer. A broker that does not
// respond or rejects a question gives no sign.
type groupProbe struct {
	c            *client.Client
	group, topic string
	suffix       string // see receiveSuffix
}

// sign returns the first sign of another consumer as a clause, or "".
func (p groupProbe) sign(ctx context.Context) string {
	if sign := p.otherMember(ctx); sign != "" || p.group == metadata.ReceiveGroup {
		return sign
	}
	for _, addr := range p.masters(ctx) {
		if p.waitsAt(ctx, addr) {
			return "has subscription.conflict=wait"
		}
	}
	return p.lastReader(ctx)
}

func (p groupProbe) masters(ctx context.Context) (addrs []string) {
	route, err := p.c.Route(ctx, p.topic)
	if err != nil {
		return nil
	}
	for _, broker := range route.Brokers() {
		if addr, err := route.Master(broker); err == nil {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

func (p groupProbe) otherMember(ctx context.Context) string {
	for _, addr := range p.masters(ctx) {
		list, _ := admin.Ask[remoting.ConsumerList](ctx, admin.New(p.c), addr, remoting.ReqGetConsumerListByGroup, &remoting.ConsumerGroupRequest{ConsumerGroup: p.group})
		for _, id := range list.ConsumerIDs {
			if !strings.HasSuffix(id, p.suffix) {
				return fmt.Sprintf("has the member %q", id)
			}
		}
	}
	return ""
}

func (p groupProbe) waitsAt(ctx context.Context, addr string) bool {
	a := admin.New(p.c)
	list, err := ownreq.ListSubscriptions.Call(ctx, a.Invoke, addr, remoting.GroupRequest{Group: p.group})
	if ownreq.MayBeUnknown(err) {
		g, _, _ := a.GroupConfigAt(ctx, addr, p.group)
		return metadata.ConflictPolicyOf(&g).IsStrict
	}
	return list.WaitMs > 0 && !list.IsDefault
}

// lastReader finds an application that is stopped. A broker knows the client id only until it restarts.
func (p groupProbe) lastReader(ctx context.Context) string {
	route, err := p.c.Route(ctx, p.topic)
	if err != nil {
		return ""
	}
	queues := route.ReadQueues()
	for _, q := range queues[:min(len(queues), maxQueuesAsked)] {
		next, _, _ := p.c.CommittedOffset(ctx, p.group, q)
		addr, err := route.Master(q.BrokerName)
		if next == 0 || err != nil {
			continue
		}
		reads, err := ownreq.GetReads.Call(ctx, admin.New(p.c).Invoke, addr, remoting.UpdateOffsetRequest{ConsumerGroup: p.group, Topic: p.topic, QueueID: q.QueueID, CommitOffset: next - 1})
		if err != nil {
			return ""
		}
		var last waitwire.Read
		if len(reads.Events) > 0 {
			last = reads.Events[0]
		}
		switch isApplication, _ := last.Reader(); {
		case isApplication && last.ClientID != "":
			return fmt.Sprintf("was last read by %q", last.ClientID)
		case isApplication || reads.ByApplication:
			return "was last read by an application"
		}
	}
	return ""
}

// whileAlone calls consume with a context that ends when another consumer joins, and returns the sign of that.
func (p groupProbe) whileAlone(ctx context.Context, consume func(context.Context)) (sign string) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		defer cancel()
		for sign == "" && base.Sleep(ctx, memberInterval) {
			sign = p.otherMember(ctx)
		}
	})
	consume(ctx)
	cancel()
	watching.Wait()
	return sign
}

// peek prints what a group has yet to consume, until the receiver has enough. It commits nothing.
func (r *receiver) peek(ctx context.Context, a *admin.Admin, topic, group string, f reading.Filter, idle time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	var reading sync.WaitGroup
	reading.Go(func() {
		err := r.printPeeked(ctx, a, topic, group, f)
		// A Java broker rejects the tools' group to an application's user. A pull in the group's own name moves
		// no offset either, but counts against its rate.
		if f.Group = group; admin.HasCode(err, remoting.CodeNoPermission) && !r.printed() {
			err = r.printPeeked(ctx, a, topic, group, f)
		}
		if err != nil {
			r.fail(err)
		}
	})
	r.wait(ctx, idle)
	cancel()
	reading.Wait()
}

func (r *receiver) printPeeked(ctx context.Context, a *admin.Admin, topic, group string, f reading.Filter) error {
	var noted time.Time
	for m, err := range reading.Peek(ctx, a, topic, group, f) {
		switch {
		case err == nil:
			r.handle([]message.Ext{m})
		case errors.Is(err, context.Canceled):
		case admin.Failed(err), admin.HasCode(err, remoting.CodeNoPermission):
			return err
		case time.Since(noted) >= time.Minute:
			noted = time.Now()
			r.mu.Lock()
			r.a.note("%v; trying again", err)
			r.mu.Unlock()
		}
	}
	return nil
}
