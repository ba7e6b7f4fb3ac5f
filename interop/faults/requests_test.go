//go:build interop && linux

package faults

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// requestTimeout is that of Java's client.
const requestTimeout = 3 * time.Second

// newClient returns a client that signs as a user if the cluster has access control. mux may be nil.
func (c *cluster) newClient(user access.Credentials, mux *remoting.Mux) *remoting.Client {
	opts := remoting.Options{Mux: mux}
	if c.mode.guarded {
		opts.Sign = user.Sign
	}
	rpc := remoting.NewClient(remoting.ClientOptions{Options: opts})
	c.t.Cleanup(func() { rpc.Close() })
	return rpc
}

// invoke returns the response to a request, whatever its code is.
func invoke(rpc *remoting.Client, addr string, req *remoting.Command) (*remoting.Command, error) {
	if addr == "" {
		return nil, errors.New("the route has no master")
	}
	return call.Via(rpc).Within(requestTimeout)(context.Background(), addr, req)
}

// ask sends a request and decodes the response into result: a header, a body, a value for
// package json, or nil.
func ask(rpc *remoting.Client, addr string, code int32, h remoting.Header, body string, result any) error {
	req := remoting.NewRequest(code, h)
	req.Body = []byte(body)
	return exchange(rpc, addr, req, result)
}

func exchange(rpc *remoting.Client, addr string, req *remoting.Command, result any) error {
	resp, err := invoke(rpc, addr, req)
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

// route asks a name server for the master. It returns "" if it gets none. Like a client, it keeps
// to one name server until that fails, or for about a hundred requests.
func (c *cluster) route(rpc *remoting.Client, orSlave bool) string {
	var route remoting.TopicRouteData
	turn := c.nameServerTurn.Load()
	err := ask(rpc, c.names[int(turn)%len(c.names)].addr, remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: topic}, "", &route)
	var addrs map[int64]string
	if err == nil && len(route.BrokerDatas) > 0 {
		addrs = route.BrokerDatas[0].BrokerAddrs
	}
	if addrs[0] == "" || rand.IntN(100) == 0 {
		c.nameServerTurn.CompareAndSwap(turn, turn+1)
	}
	if addrs[0] == "" && orSlave {
		for _, addr := range addrs {
			return addr
		}
	}
	return addrs[0]
}

func topicRequest(name string, queues int32, attributes string) *remoting.CreateTopicRequest {
	return &remoting.CreateTopicRequest{
		Topic: name, DefaultTopic: "TBW102", ReadQueueNums: queues, WriteQueueNums: queues, Perm: 6, TopicFilterType: "SINGLE_TAG", Attributes: attributes,
	}
}

func updateTopic(rpc *remoting.Client, addr, name string, queues int32, attributes string) error {
	return ask(rpc, addr, remoting.ReqUpdateAndCreateTopic, topicRequest(name, queues, attributes), "", nil)
}

func deleteTopic(rpc *remoting.Client, addr, name string) error {
	return ask(rpc, addr, remoting.ReqDeleteTopicInBroker, &remoting.DeleteTopicRequest{Topic: name}, "", nil)
}

func updateGroup(rpc *remoting.Client, addr, name string, retries int32, ordered bool) error {
	g := remoting.GroupConfig{GroupName: name, ConsumeEnable: true, RetryQueueNums: 1, RetryMaxTimes: retries, ConsumeMessageOrderly: ordered}
	return ask(rpc, addr, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, encode(&g), nil)
}

func resetOffset(rpc *remoting.Client, addr string, r reader, offset int) error {
	h := remoting.ResetOffsetRequest{Topic: r.topic, Group: r.group, QueueID: int32(r.queue), Offset: int64(offset), IsForce: true}
	return ask(rpc, addr, remoting.ReqInvokeBrokerToResetOffset, &h, "", nil)
}

func property(name string, value any) string { return fmt.Sprintf("%s\x01%v\x02", name, value) }

// send sends a message. The ack says where it was stored.
func send(rpc *remoting.Client, addr, topic string, queue int, properties, body string) (a ack, err error) {
	var resp remoting.SendMessageResponse
	err = ask(rpc, addr, remoting.ReqSendMessage, &remoting.SendMessageRequest{
		ProducerGroup: producerGroup, Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: queues, QueueID: int32(queue),
		BornTimestamp: time.Now().UnixMilli(), Properties: properties,
	}, body, &resp)
	if err != nil {
		return a, err
	}
	a.queue, a.offset = queue, int(resp.QueueOffset)
	_, a.at, err = message.ParseOffsetID(resp.MsgID)
	return a, err
}

// idOf returns the id that a message has as its body.
func idOf(m message.Ext) string { return strings.TrimSpace(string(m.Body)) }

// pull reads from an offset. Like a client, the caller goes on where the broker says.
func pull(rpc *remoting.Client, addr string, r reader, offset int64) (found []message.Ext, next int64, err error) {
	resp, err := invoke(rpc, addr, pullRequest(r, offset))
	if err != nil {
		return nil, 0, err
	}
	if resp.Code != 0 && (resp.Code < remoting.CodePullNotFound || resp.Code > remoting.CodePullOffsetMoved) {
		return nil, 0, resp.Err()
	}
	for rest := resp.Body; len(rest) > 0; {
		size := binary.BigEndian.Uint32(rest)
		m, err := message.Decode(rest[:size])
		if err != nil {
			return nil, 0, err
		}
		found, rest = append(found, m), rest[size:]
	}
	var result remoting.PullMessageResponse
	err = remoting.DecodeHeader(resp.Ext, &result)
	return found, result.NextBeginOffset, err
}

// pullRequest returns a pull that commits its offset. A slave forwards such a pull, so the
// steady readers leave the commit out half of the time. The inspector must see the broker that
// it asks, and forbids forwarding.
func pullRequest(r reader, offset int64) *remoting.Command {
	h := remoting.PullMessageRequest{
		ConsumerGroup: r.group, Topic: r.topic, QueueID: int32(r.queue), QueueOffset: offset, CommitOffset: offset, MaxMsgNums: 256,
		SysFlag: remoting.PullSubscription | remoting.PullCommitOffset, Subscription: "*",
	}
	inspects := r == inspector(r.queue) || r == keyed
	switch {
	case r == filtered: // the broker has the filter from the heartbeats
		h.SysFlag, h.Subscription, h.ExpressionType = remoting.PullCommitOffset, "", remoting.ExpressionSQL92
	case inspects, r.group == steady && rand.IntN(2) == 0:
		h.SysFlag = remoting.PullSubscription
	}
	req := remoting.NewRequest(remoting.ReqPullMessage, &h)
	if inspects {
		req.Ext.Set(handler.FieldDirect, "true")
	}
	return req
}

func committedOffset(rpc *remoting.Client, addr string, r reader) (int64, error) {
	var committed remoting.OffsetResponse
	err := ask(rpc, addr, remoting.ReqQueryConsumerOffset, &remoting.QueryOffsetRequest{ConsumerGroup: r.group, Topic: r.topic, QueueID: int32(r.queue)}, "", &committed)
	return committed.Offset, err
}

// inspector reads a queue of Faults for the checks.
func inspector(queue int) reader { return reader{topic, "TOOLS_CONSUMER", queue} }

// readQueue returns the ids of a queue's messages by offset, and "" for those that have expired.
func readQueue(rpc *remoting.Client, addr string, r reader) (ids []string, err error) {
	grow := func(end int64) { ids = append(ids, make([]string, max(0, int(end)-len(ids)))...) }
	for {
		from := len(ids)
		found, _, err := pull(rpc, addr, r, int64(from))
		for _, m := range found {
			grow(int64(m.QueueOffset) + 1)
			ids[m.QueueOffset] = idOf(m)
		}
		if err == nil && len(found) == 0 { // a slave does not send a consumer on to the first message
			var first remoting.OffsetResponse
			err = ask(rpc, addr, remoting.ReqGetMinOffset, &remoting.QueueRequest{Topic: r.topic, QueueID: int32(r.queue)}, "", &first)
			grow(first.Offset)
		}
		if err != nil || len(ids) == from {
			return ids, err
		}
	}
}
