// Package seeking sets the offsets of a consumer group: it plans the move in each queue, weighs what the
// group would skip, and carries the moves out.
package seeking

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/harms"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/remark"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A Reset moves a group to another place in a topic.
type Reset struct {
	Group, Topic string
	// To is the store time from which the group reads on; zero means the end.
	To time.Time
	// BackOnly leaves a queue alone if the reset would skip messages in it.
	BackOnly bool
	// Cluster restricts the reset to the brokers of a cluster, unless it is "".
	Cluster string

	// previewed, unless it is nil, has the moves that a user saw at previewedAt. The group must not move beyond their targets.
	previewed   map[remoting.MessageQueue]Move
	previewedAt time.Time
}

// A Move is what a reset does in one queue.
type Move struct {
	admin.QueueRef
	// From is the first message that the group has not acknowledged.
	From int64 `json:"previousOffset"`
	To   int64 `json:"offset"`
	// A group that pops acknowledges in any order. These count the messages after From that it has
	// acknowledged, before To and from To on.
	ackedBefore, ackedAfter int64
	// IsRetries says that the queue is one of a retry topic, whose retries the seek ends; see retries.go.
	IsRetries bool `json:"retries,omitempty"`
	// ended counts the retries that end wherever they are, also in their delay. No offset moves for them.
	ended int64
	// goesBack says that To is before the group's offset.
	goesBack bool
	// isLimited says that To is from Reset.previewed, so a broker would find another offset by the time.
	isLimited bool
}

// Skipped returns how many messages the group loses without having acknowledged them.
func (m Move) Skipped() int64 { return max(m.To-m.From, 0) - m.ackedBefore + m.ended }

// Again returns how many acknowledged messages the group gets again.
func (m Move) Again() int64 { return max(m.From-m.To, 0) + m.ackedAfter }

// A position is where a group stands in a queue. The offset of a group that pops is after the messages that are
// in flight, wait for their retry or wait for their key. A reset drops those that are before its target.
type position struct {
	offset  int64
	first   int64 // the first unacknowledged message, or offset
	unacked int64 // how many there are from first to offset
}

// moveTo returns the move from p. A broker does not tell where the unacknowledged messages are,
// so as many as possible count as being before the target.
func (p position) moveTo(q admin.QueueRef, to int64, backOnly bool) Move {
	if backOnly && to >= p.first {
		return Move{QueueRef: q, From: p.first, To: p.first} // the queue is left alone
	}
	passed := max(min(to, p.offset)-p.first, 0)
	ackedBefore := max(passed-p.unacked, 0)
	return Move{QueueRef: q, From: p.first, To: to, ackedBefore: ackedBefore, ackedAfter: p.offset - p.first - p.unacked - ackedBefore, goesBack: to < p.offset}
}

// PreviewReset returns what ResetOffsets would do now, and changes nothing.
func PreviewReset(ctx context.Context, a *admin.Admin, r Reset) ([]Move, error) {
	moves, err := planMoves(ctx, a, r)
	if err != nil {
		return moves, err
	}
	retries, err := endRetries(ctx, a, r, moves, true)
	return append(moves, retries...), err
}

// planMoves returns the moves in the topic itself.
func planMoves(ctx context.Context, a *admin.Admin, r Reset) ([]Move, error) {
	parent, _, isLite := message.ParseLiteQueue(r.Topic)
	if !isLite {
		parent = r.Topic
	}
	route, err := a.Route(ctx, parent)
	if err != nil {
		return nil, err
	}
	brokers := slices.DeleteFunc(admin.Leaders(admin.BrokersOfSets(route.BrokerDatas)), func(b admin.Broker) bool { return r.Cluster != "" && b.Cluster != r.Cluster })
	if len(brokers) == 0 {
		return nil, admin.NotFoundf("cluster %q does not have topic %q", r.Cluster, r.Topic)
	}
	queues := func(b admin.Broker) int32 { return admin.ReadQueueNums(route, b) }
	if isLite {
		if brokers, err = holdersOf(ctx, a, brokers, r.Topic); err != nil {
			return nil, err
		}
		queues = func(admin.Broker) int32 { return 1 }
	}
	moves, err := admin.FromBrokers(brokers, func(b admin.Broker) ([]Move, error) { return planReset(ctx, a, b, queues(b), r) })
	if err == nil && len(moves) == 0 {
		err = admin.NotFoundf("group %q does not exist on the brokers of topic %q", r.Group, r.Topic)
	}
	return moves, err
}

// HoldersOf returns those of the brokers that have an LMQ. A broker takes any such name for an
// empty queue, so a reset of a misspelt one would succeed.
func holdersOf(ctx context.Context, a *admin.Admin, brokers []admin.Broker, lmq string) (holders []admin.Broker, err error) {
	for _, b := range brokers {
		end, err := a.MaxOffset(ctx, admin.QueueRef{Topic: lmq, BrokerName: b.Name, QueueID: 0, Addr: b.Addr})
		if err != nil {
			return nil, err
		}
		if end > 0 {
			holders = append(holders, b)
		}
	}
	if len(holders) == 0 {
		return nil, admin.NotFoundf("%s has no messages", lmq)
	}
	return holders, nil
}

// checkResettable reports whether the broker at addr has the group, and rejects a reset that
// could not move it.
func checkResettable(ctx context.Context, a *admin.Admin, addr string, r Reset) (known bool, err error) {
	g, known, err := a.GroupConfigAt(ctx, addr, r.Group)
	return known, cmp.Or(err, metadata.CheckResettable(&g, r.Topic))
}

// planReset returns the moves on one broker; there are none if it lacks the group.
func planReset(ctx context.Context, a *admin.Admin, b admin.Broker, queues int32, r Reset) ([]Move, error) {
	if b.ID != 0 {
		return nil, fmt.Errorf("there is no master, only the slave %s", b.Addr)
	}
	known, err := checkResettable(ctx, a, b.Addr, r)
	if err != nil || !known || queues == 0 {
		return nil, err
	}
	var refs []admin.QueueRef
	for id := range queues {
		refs = append(refs, admin.QueueRef{Topic: r.Topic, BrokerName: b.Name, QueueID: id, Addr: b.Addr})
	}
	positions, err := positionsIn(ctx, a, r.Group, refs)
	if err != nil {
		return nil, err
	}
	var moves []Move
	for _, q := range refs {
		to, err := targetOf(ctx, a, q, r)
		if err != nil {
			return nil, err
		}
		shown, isListed := r.previewed[q.MessageQueue()]
		isLimited := isListed && shown.To < to
		if isLimited {
			to = shown.To
		}
		m := positions[q.QueueID].moveTo(q, to, r.BackOnly)
		m.isLimited = isLimited
		moves = append(moves, m)
	}
	return moves, nil
}

// positionsIn returns by queue id where a group stands in some queues of one topic at one broker.
func positionsIn(ctx context.Context, a *admin.Admin, group string, queues []admin.QueueRef) (map[int32]position, error) {
	positions := make(map[int32]position)
	// The offsets are read first, so that what a running group commits meanwhile does not look unacknowledged.
	for _, q := range queues {
		at, err := a.CommittedOffset(ctx, group, q)
		if err != nil {
			return nil, err
		}
		positions[q.QueueID] = position{offset: at, first: at}
	}
	p, _, err := lags.NamedProgressAt(ctx, a, queues[0].Addr, group, queues[0].Topic)
	open := slices.DeleteFunc(p.Queues, func(q lags.QueueProgress) bool {
		return q.ConsumerOffset >= min(q.PullOffset, positions[q.QueueID].offset)
	})
	if err != nil || len(open) == 0 {
		return positions, admin.IgnoreNotFound(err)
	}
	if err := lags.MeasureTopic(ctx, a, group, open); err != nil {
		return nil, err
	}
	for _, q := range open {
		at := positions[q.QueueID].offset
		// Held lacks what is ready before the offset, and Lag lacks what the filter rejects after it.
		unacked := max(q.Held.Total(), q.Lag-max(q.BrokerOffset-at, 0), 1)
		positions[q.QueueID] = position{at, q.ConsumerOffset, min(unacked, at-q.ConsumerOffset)}
	}
	return positions, nil
}

func targetOf(ctx context.Context, a *admin.Admin, q admin.QueueRef, r Reset) (int64, error) {
	if r.To.IsZero() {
		return a.MaxOffset(ctx, q)
	}
	return a.SearchOffset(ctx, q, r.To)
}

// ResetOffsets moves a group, online or not, and returns the moves that were made.
// It changes nothing unless all brokers of the topic answer the preview.
func ResetOffsets(ctx context.Context, a *admin.Admin, r Reset) ([]Move, error) {
	moves, err := planMoves(ctx, a, r)
	if admin.Partial(err) {
		return nil, fmt.Errorf("no offset was moved: %v", err) // not wrapped: there is no partial result
	}
	if err != nil {
		return nil, err
	}
	return seek(ctx, a, r, moves)
}

func seek(ctx context.Context, a *admin.Admin, r Reset, planned []Move) ([]Move, error) {
	if r.To.IsZero() {
		return seekToEnd(ctx, a, r, planned)
	}
	return seekToTime(ctx, a, r, planned)
}

// seekToEnd ends the retries last, because the messages in flight become retries until the group has moved.
func seekToEnd(ctx context.Context, a *admin.Admin, r Reset, planned []Move) ([]Move, error) {
	moves, err := applyMoves(ctx, a, r, planned)
	if err != nil {
		return moves, err
	}
	retries, err := endRetries(ctx, a, r, moves, false)
	if err != nil {
		err = admin.AsPartial(fmt.Errorf("the group has moved, but its retries may still come; repeat the seek: %w", err))
	}
	return append(moves, retries...), err
}

// seekToTime ends the retries first. Once the group has moved it gets the messages after the time, whose retries must stay.
func seekToTime(ctx context.Context, a *admin.Admin, r Reset, planned []Move) ([]Move, error) {
	retries, err := endRetries(ctx, a, r, planned, false)
	if err != nil {
		return retries, fmt.Errorf("the group has not moved, because not all of its retries could be ended; repeat the seek: %w", err)
	}
	moves, err := applyMoves(ctx, a, r, planned)
	if admin.Failed(err) && len(retries) > 0 {
		err = admin.AsPartial(fmt.Errorf("the group's retries have ended, but it has not moved; repeat the seek: %w", err))
	}
	return append(moves, retries...), err
}

func applyMoves(ctx context.Context, a *admin.Admin, r Reset, moves []Move) ([]Move, error) {
	if anyLimited(moves) {
		return admin.Gather(moves, func(m Move) ([]Move, error) { return applyByOffset(ctx, a, r, m) })
	}
	// Brokers of 5.x ignore isForce, so BackOnly takes one request for each queue.
	requests := admin.RunsOf(moves, func(a, b Move) int {
		if !r.BackOnly {
			a.QueueID = b.QueueID
		}
		return a.Compare(b.QueueRef)
	})
	return admin.Gather(requests, func(moves []Move) ([]Move, error) { return applyReset(ctx, a, r, moves) })
}

func applyReset(ctx context.Context, a *admin.Admin, r Reset, moves []Move) ([]Move, error) {
	h := &remoting.ResetOffsetRequest{Topic: moves[0].Topic, Group: r.Group, Timestamp: -1, IsForce: !r.BackOnly, QueueID: -1, Offset: -1}
	if !r.To.IsZero() {
		h.Timestamp = max(r.To.UnixMilli(), 0) // a negative time would mean the end
	}
	if r.BackOnly {
		if moves[0].To == moves[0].From {
			return moves, nil
		}
		h.QueueID = moves[0].QueueID
	}
	done, err := admin.Ask[remoting.ResetOffset](ctx, a, moves[0].Addr, remoting.ReqInvokeBrokerToResetOffset, h)
	if remark.IsSystemError(err, remark.NoGroupOffset(r.Group)) {
		// Brokers of 4.x say this while the group lacks an offset in some queue.
		if made, err := commitMoves(ctx, a, r.Group, moves); err != nil {
			return made, err
		}
		done, err = admin.Ask[remoting.ResetOffset](ctx, a, moves[0].Addr, remoting.ReqInvokeBrokerToResetOffset, h)
	}
	if admin.HasCode(err, remoting.CodeConsumerNotOnline) { // the broker leaves resets to the clients, and there are none
		return commitMoves(ctx, a, r.Group, moves)
	}
	if err != nil {
		return nil, err
	}
	for i, m := range moves {
		if to, ok := done.OffsetTable[m.MessageQueue()]; ok {
			moves[i].To = to
		}
	}
	return moves, nil
}

func commitMoves(ctx context.Context, a *admin.Admin, group string, moves []Move) ([]Move, error) {
	for i, m := range moves {
		if err := a.Commit(ctx, group, m.QueueRef, m.To); err != nil {
			return moves[:i], err
		}
	}
	return moves, nil
}

// ResetQueue moves a group in one queue: to offset or, if that is negative, as r says.
// With preview it only returns the move.
func ResetQueue(ctx context.Context, a *admin.Admin, r Reset, q admin.Queue, offset int64, preview bool) (Move, error) {
	if message.IsLight(q.Topic) && q.MaxOffset == 0 {
		return Move{}, admin.NotFoundf("%s has no messages", q.Topic)
	}
	if _, err := checkResettable(ctx, a, q.Addr, r); err != nil {
		return Move{}, err
	}
	positions, err := positionsIn(ctx, a, r.Group, []admin.QueueRef{q.QueueRef})
	to := offset
	if err == nil && offset < 0 {
		to, err = targetOf(ctx, a, q.QueueRef, r)
	}
	m := positions[q.QueueID].moveTo(q.QueueRef, to, r.BackOnly)
	switch {
	case err != nil:
		return m, err
	case offset >= 0 && (offset < q.MinOffset || offset > q.MaxOffset):
		return m, fmt.Errorf("offset %d is outside of queue %d, which has %d to %d", offset, q.QueueID, q.MinOffset, q.MaxOffset)
	case preview, r.BackOnly && m.To == m.From:
		return m, nil
	}
	onServer, err := resetsOnServer(ctx, a, q.Addr)
	if err != nil {
		return m, err
	}
	if onServer {
		return m, a.Do(ctx, q.Addr, remoting.ReqInvokeBrokerToResetOffset,
			&remoting.ResetOffsetRequest{Topic: q.Topic, Group: r.Group, IsForce: true, QueueID: q.QueueID, Offset: m.To}, nil)
	}
	if online, err := a.ConsumersAt(ctx, q.Addr, r.Group); err != nil || len(online) > 0 {
		return m, cmp.Or(err, fmt.Errorf("%s cannot seek in a single queue of a group that is online; stop group %q first", q.Addr, r.Group))
	}
	return m, a.Commit(ctx, r.Group, q.QueueRef, m.To)
}

// resetsOnServer reports whether a broker moves a group itself. Otherwise Java's brokers ignore the queue id and reset all queues.
func resetsOnServer(ctx context.Context, a *admin.Admin, addr string) (bool, error) {
	config, err := a.Config(ctx, addr, remoting.ReqGetBrokerConfig)
	return config["useServerSideResetOffset"] == "true", err
}

// CloneOffsets copies the offsets of a group in a topic to another group. It changes
// nothing unless all brokers of the topic answer a first question.
func CloneOffsets(ctx context.Context, a *admin.Admin, from, to, topic string) error {
	if strings.HasPrefix(topic, message.RetryPrefix) {
		return fmt.Errorf("%s holds the retries of one group; another group cannot take its offsets", topic)
	}
	if from == to {
		return fmt.Errorf("group %q is both the source and the destination", from)
	}
	// A user may be allowed to copy offsets without the right to list members.
	if online, _ := a.Consumers(ctx, to); len(online.Connections) > 0 {
		return fmt.Errorf("group %q is online and would overwrite the copied offsets; stop it first", to)
	}
	if online, _ := a.Consumers(ctx, from); len(online.Connections) > 0 && online.Model == remoting.Broadcasting {
		return fmt.Errorf("the consumers of group %q broadcast and keep their own offsets, so the brokers have none to copy", from)
	}
	groups, err := a.TopicGroups(ctx, topic)
	if err != nil || !slices.Contains(groups, from) && !readsLiteTopics(ctx, a, from, topic) {
		return cmp.Or(err, admin.NotFoundf("group %q has no offsets in topic %q", from, topic))
	}
	_, err = admin.FromTopicBrokers(ctx, a, topic, func(b admin.Broker) ([]struct{}, error) {
		return nil, a.Do(ctx, b.Addr, remoting.ReqCloneGroupOffset, &remoting.CloneOffsetRequest{SrcGroup: from, DestGroup: to, Topic: topic, Offline: true}, nil)
	})
	return err
}

// readsLiteTopics reports whether a broker says that a group is bound to a parent topic.
func readsLiteTopics(ctx context.Context, a *admin.Admin, group, parent string) bool {
	brokers, _ := a.TopicBrokers(ctx, parent) // without them nobody says so
	return slices.ContainsFunc(brokers, func(b admin.Broker) bool {
		g, _, _ := a.GroupConfigAt(ctx, b.Addr, group)
		l, _ := metadata.LiteGroupOf(&g)
		return l.Parent == parent
	})
}

// WeighMoves adds the stakes of the moves that PreviewReset has returned. It raises From to the
// first message of a queue, since a move does not skip what has ended already.
func WeighMoves(ctx context.Context, a *admin.Admin, stakes *harms.Stakes, moves []Move) {
	for i := range moves {
		m := &moves[i]
		if m.To <= m.From && m.ended == 0 {
			continue
		}
		q, err := a.QueueAt(ctx, m.QueueRef)
		ended := min(max(m.From, q.MinOffset), m.To) - m.From
		m.From, m.ackedBefore = m.From+ended, max(m.ackedBefore-ended, 0)
		harm := phrase.Of("the seek would skip %s that the group has not consumed")
		if m.IsRetries {
			harm = phrase.Of("the seek would end the retries of %s")
		}
		stakes.Add(admin.Broker{Name: m.BrokerName}, harm, harms.Tally{Messages: m.Skipped(), Unread: m.Skipped(), Err: err})
	}
}
