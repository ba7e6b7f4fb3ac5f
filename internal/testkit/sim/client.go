package sim

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// requestTimeout is that of Java's client.
const requestTimeout = 3 * time.Second

// A client has connections of its own. It repeats no request, so that the checks know each attempt.
type client struct {
	name   string // in a story
	rpc    *remoting.Client
	group  *group
	routed atomic.Pointer[routing] // nil after a request has failed
	// nameServer, unless "", is asked for routes in place of the cluster's.
	nameServer string
}

// A routing is the master's address at some time.
type routing struct {
	addr string
	at   time.Time
}

// routeInterval is shorter than that of Java's client, so that clients follow a failover within a run.
const routeInterval = 4 * time.Second

// newClient returns a client that signs as a user if the cluster has access control. mux may be nil.
func (g *group) newClient(user access.Credentials, mux *remoting.Mux) *client {
	return g.newClientAt(g.world.Network(), user, mux)
}

func (g *group) newClientAt(network vnet.Network, user access.Credentials, mux *remoting.Mux) *client {
	opts := remoting.Options{Mux: mux, Network: network}
	if g.plan.has(Users) {
		opts.Sign = user.Sign
	}
	return &client{name: g.newClientName(), rpc: remoting.NewClient(remoting.ClientOptions{Options: opts}), group: g}
}

func (c *cluster) newClientName() string { return fmt.Sprint("client ", c.lastClient.Add(1)) }

func (c *client) close() { c.rpc.Close() }

// invokeWithin returns the response to a request, whatever its code is.
func (c *client) invokeWithin(timeout time.Duration, addr string, req *remoting.Command) (*remoting.Command, error) {
	if addr == "" {
		return nil, errors.New("the route has no master")
	}
	resp, err := call.Via(c.rpc).Within(timeout)(context.Background(), addr, req)
	if err != nil || !isNormal(resp.Code) {
		c.routed.Store(nil)
	}
	return resp, err
}

// isNormal reports whether a response is a success, or that of a pull or pop without messages.
func isNormal(code int32) bool {
	return code == remoting.CodeSuccess || code >= remoting.CodePullNotFound && code <= remoting.CodePullOffsetMoved || code == remoting.CodePollingTimeout
}

// ask sends a request and decodes the response into result: a header, a body, a value for
// package json, or nil.
func (c *client) ask(addr string, code int32, h remoting.Header, body string, result any) error {
	req := remoting.NewRequest(code, h)
	req.Body = []byte(body)
	return c.exchange(addr, req, result)
}

// askDirectly is ask of a broker that must not forward the request.
func (c *client) askDirectly(addr string, code int32, h remoting.Header, result any) error {
	req := remoting.NewRequest(code, h)
	req.Ext.Set(ownfield.Direct, "true")
	return c.exchange(addr, req, result)
}

func (c *client) exchange(addr string, req *remoting.Command, result any) error {
	return c.exchangeWithin(requestTimeout, addr, req, result)
}

func (c *client) exchangeWithin(timeout time.Duration, addr string, req *remoting.Command, result any) error {
	resp, err := c.invokeWithin(timeout, addr, req)
	if err == nil {
		err = call.Check(addr, req, resp, nil)
	}
	if err != nil || result == nil {
		return err
	}
	switch result := result.(type) {
	case remoting.Header:
		return remoting.DecodeHeader(resp.Ext, result)
	case remoting.Body:
		return remoting.DecodeBody(resp.Body, result)
	}
	if len(resp.Body) == 0 { // an empty list
		return nil
	}
	return json.Unmarshal(resp.Body, result)
}

func encode(b remoting.Body) string { return string(remoting.EncodeBody(b)) }

// master returns the address that a name server has for the master, or "". The client keeps it
// until a request fails, or for routeInterval.
func (c *client) master() string {
	if r := c.routed.Load(); r != nil && time.Since(r.at) < routeInterval {
		return r.addr
	}
	addr := c.route()[0]
	if addr != "" {
		c.routed.Store(&routing{addr, time.Now()})
	}
	return addr
}

// anyMember returns the master, or a slave while there is none.
func (c *client) anyMember() string {
	addrs := c.route()
	if addrs[0] == "" {
		for _, addr := range addrs {
			return addr
		}
	}
	return addrs[0]
}

// route asks a name server for the members. Clients keep to one name server until that fails, or
// for about twenty requests.
func (c *client) route() (addrs map[int64]string) {
	g := c.group
	var route remoting.TopicRouteData
	turn := g.nameServerTurn.Load()
	_ = c.ask(cmp.Or(c.nameServer, g.names[int(turn)%len(g.names)].nameServerAddr()), remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: faultsTopic}, "", &route) // it then has no broker
	for _, b := range route.BrokerDatas {
		if b.BrokerName == g.name {
			addrs = b.BrokerAddrs
		}
	}
	if addrs[0] == "" || rand.IntN(20) == 0 {
		g.nameServerTurn.CompareAndSwap(turn, turn+1)
	}
	return addrs
}

func topicRequest(name string, queues int32, attributes string) *remoting.CreateTopicRequest {
	return &remoting.CreateTopicRequest{
		Topic: name, DefaultTopic: "TBW102", ReadQueueNums: queues, WriteQueueNums: queues, Perm: 6, TopicFilterType: "SINGLE_TAG", Attributes: attributes,
	}
}

func (c *client) updateTopic(addr, name string, queues int32, attributes string) error {
	return c.ask(addr, remoting.ReqUpdateAndCreateTopic, topicRequest(name, queues, attributes), "", nil)
}

func (c *client) deleteTopic(addr, name string) error {
	confirmed := c.group.ledger.Deleting(name)
	err := c.ask(addr, remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: name}, "", nil)
	if err == nil {
		confirmed()
	}
	return err
}

func (c *client) purgeTopic(addr, name string, before int64) error {
	confirmed := c.group.ledger.Purging(name, before)
	err := c.ask(addr, remoting.ReqPurgeTopic, &remoting.PurgeTopicRequest{Topic: name, Before: before}, "", nil)
	if err == nil {
		confirmed()
	}
	return err
}

func (c *client) updateGroup(addr string, g remoting.GroupConfig) error {
	g.ConsumeEnable, g.RetryQueueNums = true, 1
	req := remoting.NewRequest(remoting.ReqUpdateAndCreateSubscriptionGroup, nil)
	req.Ext.Set(ownfield.Deliberate, "true")
	req.Body = []byte(encode(&g))
	return c.exchange(addr, req, nil)
}

func (c *client) resetOffset(addr string, r reader, offset int64) error {
	h := remoting.ResetOffsetRequest{Topic: r.Topic, Group: r.Group, QueueID: int32(r.Queue), Offset: offset, IsForce: true}
	return c.ask(addr, remoting.ReqInvokeBrokerToResetOffset, &h, "", nil)
}

// committedOffset returns 0 for a group that has none.
func (c *client) committedOffset(addr string, r reader) (int64, error) {
	var committed remoting.OffsetResponse
	err := c.ask(addr, remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: r.Group, Topic: r.Topic, QueueID: int32(r.Queue)}, "", &committed)
	if call.Code(err) == remoting.CodeQueryNotFound {
		return 0, nil
	}
	return committed.Offset, err
}

func property(name string, value any) string { return fmt.Sprintf("%s\x01%v\x02", name, value) }

// idOf returns the id that a message has as its body.
func idOf(m message.Ext) string { return strings.TrimSpace(string(plainBody(m))) }

// pull reads from an offset. Like a client, the caller continues where the broker says.
func (c *client) pull(addr string, r reader, offset int64) (found []message.Ext, next int64, err error) {
	return c.pullBy(addr, c.newPull(addr, r, offset))
}

func (c *client) newPull(addr string, r reader, offset int64) *remoting.Command {
	// A slave forwards a pull that commits. Like Java's client, the steady readers commit only at the master.
	routed := c.routed.Load()
	return pullRequest(r, offset, routed != nil && routed.addr == addr)
}

func (c *client) pullBy(addr string, req *remoting.Command) (found []message.Ext, next int64, err error) {
	resp, err := c.invokeWithin(requestTimeout, addr, req)
	if err != nil {
		return nil, 0, err
	}
	if !isNormal(resp.Code) {
		return nil, 0, resp.Err()
	}
	offset, _ := strconv.ParseInt(req.Ext.Value("queueOffset"), 10, 64) // pullRequest has written it
	if found, next, err = c.decodePull(resp, offset); err == nil {
		c.group.fail(limits, checkPullLimits(req, resp.Body))
	}
	return found, next, err
}

// decodePull compares the messages in a normal response with what was sent.
func (c *client) decodePull(resp *remoting.Command, offset int64) (found []message.Ext, next int64, err error) {
	for rest := resp.Body; len(rest) > 0; {
		size := binary.BigEndian.Uint32(rest)
		record, err := message.Decode(rest[:size])
		if err != nil {
			return nil, 0, err
		}
		messages, err := unpack(record, offset)
		if err != nil {
			return nil, 0, err
		}
		found, rest = append(found, messages...), rest[size:]
	}
	for _, m := range found {
		c.group.checkContent(m, true)
	}
	var result remoting.PullMessageResponse
	err = remoting.DecodeHeader(resp.Ext, &result)
	return found, result.NextBeginOffset, err
}

// pullRequest returns a pull that commits its offset, and that may be held. The inspector must see
// the broker that it asks, and forbids forwarding.
func pullRequest(r reader, offset int64, atMaster bool) *remoting.Command {
	h := remoting.PullMessageRequest{
		ConsumerGroup: r.Group, Topic: r.Topic, QueueID: int32(r.Queue), QueueOffset: offset, CommitOffset: offset,
		SysFlag: remoting.PullSubscription | remoting.PullCommitOffset | remoting.PullSuspend, Subscription: "*", SuspendTimeoutMillis: 1000,
	}
	h.MaxMsgNums, h.MaxMsgBytes = drawPullLimits()
	switch {
	case r.Group == filtered.Group: // the broker has the filter from the heartbeats
		h.SysFlag, h.Subscription, h.ExpressionType = remoting.PullCommitOffset, "", remoting.ExpressionSQL92
	case r.Group == filteredByTag.Group:
		h.Subscription, h.ExpressionType = wantedTags, remoting.ExpressionTag
	case r.Group == deployedPulls.Group:
		h.SysFlag, h.Subscription, h.SubVersion = remoting.PullCommitOffset, "", 1
	case r.Group == inspector, r.Group == committing.Group, r.Group == steady && !atMaster:
		h.SysFlag = remoting.PullSubscription
	}
	req := remoting.NewRequest(remoting.ReqPullMessage, &h)
	if r.Group == inspector {
		req.Ext.Set(ownfield.Direct, "true")
	}
	return req
}
