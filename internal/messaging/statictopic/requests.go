package statictopic

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

// fieldLogical is "false" in a request that names a physical queue.
const fieldLogical = "lo"

// FieldForget is "true" in a commit that removes the group's offset in a physical queue. Its
// offset is -1, which has that effect at a Java broker.
const FieldForget = "forget"

// IsLogical reports whether a request names a logical queue if its topic is static.
func IsLogical(cmd *remoting.Command) bool {
	return !strings.EqualFold(cmd.Ext.Value(fieldLogical), "false")
}

// MarkPhysical makes a pull, or a request about offsets, refer to a physical
// queue. It leaves other requests as they are.
func MarkPhysical(cmd *remoting.Command) *remoting.Command {
	if cmd.Code != remoting.ReqPullMessage && (asker{}).handler(cmd.Code) == nil {
		return cmd
	}
	marked := *cmd
	marked.Ext = slices.Clone(cmd.Ext)
	marked.Ext.Set(fieldLogical, "false")
	return &marked
}

// Ask sends a request to the broker with a name, which may be the asking one.
type Ask func(ctx context.Context, broker string, req *remoting.Command) (*remoting.Command, error)

// asker answers for a logical queue by asking about its readable segments.
type asker struct {
	ask   Ask
	topic string
	queue Queue
}

// handler returns the handler of a request about offsets, or nil for another code.
func (a asker) handler(code int32) remoting.Handler {
	switch code {
	case remoting.ReqGetMinOffset:
		return handler.WithHeader(a.minOffset)
	case remoting.ReqGetMaxOffset:
		return handler.WithHeader(a.maxOffset)
	case remoting.ReqSearchOffsetByTimestamp:
		return handler.WithHeader(a.search)
	case remoting.ReqGetEarliestMsgStoreTime:
		return handler.WithHeader(a.earliest)
	case remoting.ReqQueryConsumerOffset:
		return handler.WithHeader(a.committed)
	case remoting.ReqUpdateConsumerOffset:
		return handler.WithHeader(a.commit)
	}
	return nil
}

// Answer answers a request about the offsets of a logical queue.
func (m *Mapping) Answer(ctx context.Context, ask Ask, cmd *remoting.Command) (*remoting.Command, error) {
	var h remoting.QueueRequest
	if err := remoting.DecodeHeader(cmd.Ext, &h); err != nil {
		return nil, err
	}
	q, err := m.Led(h.QueueID)
	if err != nil {
		return nil, err
	}
	return asker{ask, m.Topic, q.readable()}.handler(cmd.Code)(ctx, nil, cmd)
}

// Begin commits the offset of a pull for its group, unless that has an offset in the logical queue.
// Only a look at all segments tells: an offset in a later one would hide that in an earlier one, whose
// messages the consumer may have pulled and not processed yet.
//
// An offset counts only when it is durable. One that an earlier pull has left pending may be in another
// segment than the one which this pull reads, and that segment's broker would not wait for it.
func (m *Mapping) Begin(ctx context.Context, ask Ask, group string, queueID int32, offset int64) error {
	q, err := m.Led(queueID)
	if err != nil {
		return err
	}
	a := asker{ask, m.Topic, q.readable()}
	waiting := a
	waiting.ask = func(ctx context.Context, broker string, req *remoting.Command) (*remoting.Command, error) {
		req.Ext.Set(ownfield.AwaitBegun, "true")
		return ask(ctx, broker, req)
	}
	if _, err := waiting.committed(ctx, &remoting.QueryOffsetRequest{ConsumerGroup: group}); call.Code(err) != remoting.CodeQueryNotFound {
		return err
	}
	end, err := a.end(ctx, a.queue.Leader())
	if err != nil {
		return err
	}
	resp, err := a.commit(ctx, &remoting.UpdateOffsetRequest{ConsumerGroup: group, CommitOffset: max(min(offset, end), 0)})
	if err != nil {
		return err
	}
	return resp.Err()
}

// call sends a request for the physical queue of s, whatever queue h names.
func (a asker) call(ctx context.Context, s Segment, code int32, h remoting.Header) (*remoting.Command, error) {
	return a.ask(ctx, s.Broker, a.request(s, code, h))
}

func (a asker) request(s Segment, code int32, h remoting.Header) *remoting.Command {
	req := MarkPhysical(remoting.NewRequest(code, h))
	req.Ext.Set("topic", a.topic)
	req.Ext.Set("queueId", strconv.Itoa(int(s.QueueID)))
	return req
}

// offset is call for a request whose answer is an offset. It returns the logical one.
func (a asker) offset(ctx context.Context, s Segment, code int32, h remoting.Header) (int64, error) {
	resp, err := a.call(ctx, s, code, h)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return 0, err
	}
	var answer remoting.OffsetResponse
	err = remoting.DecodeHeader(resp.Ext, &answer)
	return s.Logical(answer.Offset), err
}

func respond(offset int64, err error) (*remoting.Command, error) {
	return handler.HeaderResponse(&remoting.OffsetResponse{Offset: offset}), err
}

func (a asker) end(ctx context.Context, s Segment) (int64, error) {
	return a.offset(ctx, s, remoting.ReqGetMaxOffset, &remoting.MaxOffsetRequest{Committed: true})
}

// oldest returns the index of the first segment with a message, or else of the last,
// and its first offset.
func (a asker) oldest(ctx context.Context) (int, int64, error) {
	for i := 0; ; i++ {
		first, err := a.offset(ctx, a.queue[i], remoting.ReqGetMinOffset, &remoting.QueueRequest{})
		if err != nil || i == len(a.queue)-1 {
			return i, first, err
		}
		if end, err := a.end(ctx, a.queue[i]); err != nil || first < end {
			return i, first, err
		}
	}
}

func (a asker) minOffset(ctx context.Context, _ *remoting.QueueRequest) (*remoting.Command, error) {
	_, first, err := a.oldest(ctx)
	return respond(first, err)
}

func (a asker) maxOffset(ctx context.Context, _ *remoting.MaxOffsetRequest) (*remoting.Command, error) {
	return respond(a.end(ctx, a.queue.Leader()))
}

func (a asker) earliest(ctx context.Context, h *remoting.QueueRequest) (*remoting.Command, error) {
	i, _, err := a.oldest(ctx)
	if err != nil {
		return nil, err
	}
	return a.call(ctx, a.queue[i], remoting.ReqGetEarliestMsgStoreTime, h)
}

// search asks the last segment that begins before the time, or else the first. The
// result may be the end of a segment, from where a pull moves on.
func (a asker) search(ctx context.Context, h *remoting.SearchOffsetRequest) (*remoting.Command, error) {
	i := len(a.queue) - 1
	for ; i > 0; i-- {
		var begins remoting.TimestampResponse
		resp, err := a.call(ctx, a.queue[i], remoting.ReqGetEarliestMsgStoreTime, &remoting.QueueRequest{})
		if err == nil {
			err = cmp.Or(resp.Err(), remoting.DecodeHeader(resp.Ext, &begins))
		}
		if err != nil {
			return nil, err
		}
		if t := begins.Timestamp; t > 0 && (t < h.Timestamp || t == h.Timestamp && strings.EqualFold(h.BoundaryType, "upper")) {
			break
		}
	}
	return respond(a.offset(ctx, a.queue[i], remoting.ReqSearchOffsetByTimestamp, h))
}

// committed returns the offset in the newest segment that has one for the group.
func (a asker) committed(ctx context.Context, h *remoting.QueryOffsetRequest) (*remoting.Command, error) {
	for i, zeroIfNew := len(a.queue)-1, h.SetZeroIfNotFound; ; i-- {
		h.SetZeroIfNotFound = zeroIfNew && i == 0
		offset, err := a.offset(ctx, a.queue[i], remoting.ReqQueryConsumerOffset, h)
		if call.Code(err) != remoting.CodeQueryNotFound || i == 0 {
			return respond(offset, err)
		}
	}
}

// commit stores the offset in its segment. An offset in a later segment would continue counting, so
// those are removed. The newest is removed last: a failure then leaves the former offset in effect.
func (a asker) commit(ctx context.Context, h *remoting.UpdateOffsetRequest) (*remoting.Command, error) {
	if h.CommitOffset < 0 {
		return handler.Success(), nil
	}
	i := a.queue.find(h.CommitOffset)
	h.CommitOffset = a.queue[i].physical(h.CommitOffset)
	resp, err := a.call(ctx, a.queue[i], remoting.ReqUpdateConsumerOffset, h)
	if err != nil || resp.Err() != nil {
		return resp, err
	}
	for _, later := range a.queue[i+1:] {
		if err := a.forget(ctx, later, h.ConsumerGroup); err != nil {
			return nil, err
		}
	}
	a.finishEarlier(ctx, i, h.ConsumerGroup)
	return resp, nil
}

// finishTimeout bounds finishEarlier, so that a broker that hangs fails no commit.
const finishTimeout = 500 * time.Millisecond

// finishEarlier moves a group to the end of the segments before the i-th. Their brokers would otherwise keep
// messages for it that it has passed. After a failure, the next commit tries again.
func (a asker) finishEarlier(ctx context.Context, i int, group string) {
	ctx, cancel := context.WithTimeout(ctx, finishTimeout)
	defer cancel()
	for j, s := range a.queue[:i] {
		_, _ = a.call(ctx, s, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: group, CommitOffset: s.physical(a.queue[j+1].Base)})
	}
}

// forget removes the offset of a group in a segment.
func (a asker) forget(ctx context.Context, s Segment, group string) error {
	req := a.request(s, remoting.ReqUpdateConsumerOffset, &remoting.UpdateOffsetRequest{ConsumerGroup: group, CommitOffset: -1})
	req.Ext.Set(FieldForget, "true")
	resp, err := a.ask(ctx, s.Broker, req)
	if err != nil || resp.Code == remoting.CodeSubscriptionGroupNotExist {
		return err
	}
	return resp.Err()
}

// DropExpired removes the sealed segments without messages from the front of the
// queues that the broker leads. Their brokers are not needed for them any longer.
func (t *Table) DropExpired(ctx context.Context, ask Ask) (err error) {
	for topic, m := range t.All() {
		next := &Mapping{m.Info, maps.Clone(m.Queues)}
		for id := range m.Leads {
			i, _, failed := asker{ask, topic, m.Queues[id].readable()}.oldest(ctx)
			next.Queues[id], err = m.Queues[id][i:], cmp.Or(err, failed)
		}
		err = cmp.Or(err, t.Change(func(all Mappings) error {
			if all[topic] == m { // otherwise an administrator has changed it meanwhile
				all[topic] = next
			}
			return nil
		}))
	}
	return err
}
