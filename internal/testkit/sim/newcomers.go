package sim

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// beginning promises that a group keeps the offset of its first pull or commit in a queue.
const beginning model.Promise = "beginning"

// newcomersTopic has one message, in queue 0, and gets no more. So its groups never lag.
const newcomersTopic = "Newcomers"

// A newcomer is a group that has begun at the end of newcomersTopic, and has not come back.
type newcomer struct {
	group    string
	offset   int64
	answered time.Time
	logEnd   int64 // of the master, just after that response
	// mayBeUncopied says that a failover has come before a replica was known to have the offset.
	mayBeUncopied bool
}

func prepareNewcomers(g *group, master string) error {
	return g.send(g.operator, master, &model.Message{ID: g.newID(newcomersTopic), Topic: newcomersTopic}, "", 0)
}

// startNewcomers starts one new group after the other, each of which pulls once. Without a master it asks a slave.
func startNewcomers(g *group, c *crews) {
	c.producers.start(worker, func(ctx context.Context, c *client) {
		for g.rest(ctx, 60) {
			name := fmt.Sprint("Newcomer-", g.name, "-", g.lastID.Add(1))
			addr := c.anyMember()
			if end, err := c.pullAtEnd(addr, reader{Topic: newcomersTopic, Group: name}); err == nil {
				n := newcomer{group: name, offset: end, answered: time.Now(), logEnd: c.logEndAt(addr)}
				g.mu.Lock()
				g.newcomers = append(g.newcomers, n)
				g.mu.Unlock()
			}
		}
	})
}

// hasFreshNewcomer reports whether a group has begun so recently that no periodic save or copy need have its offset.
func (g *group) hasFreshNewcomer() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.newcomers) > 0 && time.Since(g.newcomers[len(g.newcomers)-1].answered) < time.Second
}

// pullAtEnd makes the first pull of a consumer that chooses the end, and returns that offset. The
// pull creates the group, and commits nothing.
func (c *client) pullAtEnd(addr string, r reader) (int64, error) {
	var end remoting.OffsetResponse
	if err := c.ask(addr, remoting.ReqGetMaxOffset, &remoting.QueueRequest{Topic: r.Topic}, "", &end); err != nil {
		return 0, err
	}
	pull := pullRequest(r, end.Offset, true)
	pull.Ext.Set("sysFlag", strconv.Itoa(int(remoting.PullSubscription)))
	if err := c.exchange(addr, pull, nil); call.Code(err) != remoting.CodePullNotFound {
		return 0, fmt.Errorf("%s pulls at the end: %w", r.Group, err)
	}
	return end.Offset, nil
}

// checkNewcomers returns an error if a newcomer would skip a message. The master must have it with its offset, or
// a lower one, which only repeats messages. If a failover may have lost it, new groups must start no later than it did.
func (g *group) checkNewcomers() error {
	g.mu.Lock()
	newcomers := slices.Clone(g.newcomers)
	g.mu.Unlock()
	if len(newcomers) == 0 {
		return nil
	}
	var groups remoting.GroupConfigTable
	if err := g.operator.ask(g.operator.master(), remoting.ReqGetAllSubscriptionGroupConfig, nil, "", &groups); err != nil {
		return err
	}
	offsets, err := g.offsetsAtMaster()
	if err != nil {
		return err
	}
	earlyStart, isEarly, err := g.earlyStart()
	if err != nil {
		return err
	}
	for _, n := range newcomers {
		key := newcomersTopic + "@" + n.group
		_, exists := groups.Groups[n.group]
		offset, hasOffset := offsets[key][0]
		switch {
		case exists && hasOffset && offset <= n.offset:
		case n.mayBeUncopied && hasOffset && offset <= n.offset:
		case n.mayBeUncopied && isEarly && earlyStart <= n.logEnd:
			base.Reached("lost-group-would-begin-early")
		case n.mayBeUncopied && g.olderDiskAt.After(n.answered): // the excuse of that disk covers it
		default:
			return fmt.Errorf("the first pull of %s at offset %d was answered at %s, but %s has the group: %t, and its offset: %t (%d)",
				n.group, n.offset, n.answered.Format(model.Clock), g.name, exists, hasOffset, offset)
		}
	}
	return nil
}

// logEndAt returns the end of a broker's log, or math.MaxInt64 if the broker does not tell.
func (c *client) logEndAt(addr string) int64 {
	var info remoting.KVTable
	if c.ask(addr, remoting.ReqGetBrokerRuntimeInfo, nil, "", &info) != nil {
		return math.MaxInt64
	}
	end, err := strconv.ParseInt(info.Table["commitLogMaxOffset"], 10, 64)
	if err != nil {
		return math.MaxInt64
	}
	return end
}

// earlyStart returns the position at which the master starts new groups, if that is not the end of its log.
func (g *group) earlyStart() (at int64, isEarly bool, err error) {
	var version replica.VersionResponse
	if err := g.operator.ask(g.operator.master(), remoting.ReqGetTablesVersion, nil, `{}`, &version); err != nil {
		return 0, false, err
	}
	at = math.MaxInt64
	for _, f := range version.Forks {
		if f.EarlyHours > 0 {
			at, isEarly = min(at, int64(f.OffsetsTo)), true
		}
	}
	return at, isEarly, nil
}

func (g *group) offsetsAtMaster() (map[string]map[int32]int64, error) {
	var all remoting.ConsumerOffsets
	err := g.operator.ask(g.operator.master(), remoting.ReqGetAllConsumerOffset, nil, "", &all)
	return all.OffsetTable, err
}

// awaitFirstReads gives the readers time for their first pull or pop. Before that, no broker can know of
// them. It is for an episode that will stop them, and may be the first step of its run.
func (g *group) awaitFirstReads() {
	time.Sleep(time.Second)                   // the ledger knows a reader from its first message on
	_ = g.poll(10*time.Second, func() error { // a reader of dead letters has no topic before the first one
		offsets, err := g.offsetsAtMaster()
		readers := slices.Collect(maps.Keys(g.ledger.Unread()))
		if g.works("lite-topics") { // it may lack nothing now, and still have a lite topic to come
			readers = append(readers, lite)
		}
		for _, r := range readers {
			if slices.ContainsFunc(topicsWithOffsets(r), func(topic string) bool { return offsets[topic+"@"+r.Group] == nil }) {
				return fmt.Errorf("%s has not read %s", r.Group, r.Topic)
			}
		}
		return err
	})
}

// topicsWithOffsets returns the names under which a broker keeps the offsets of a reader.
func topicsWithOffsets(r reader) (topics []string) {
	if r.Topic != lite.Topic {
		return []string{r.Topic}
	}
	for i := range streams {
		topics = append(topics, message.LightPrefix+"$"+r.Topic+"$"+streamName(i))
	}
	return topics
}
