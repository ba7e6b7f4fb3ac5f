package ops

import (
	"bytes"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/messaging/statictopic"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// wantBeginnings runs a test, and compares what is logged of the groups that begin a queue after its start.
func wantBeginnings(t *testing.T, want []string, test func(*rig), change ...func(*options)) {
	t.Helper()
	var log bytes.Buffer
	withClock(t, func(r *rig, _ func(time.Duration)) { test(r) },
		append(change, func(o *options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) })...)
	var got []string
	for _, m := range regexp.MustCompile(`begins a queue.* group=(\S+) topic=(\S+) queueID=(\d+) offset=(\d+)`).FindAllStringSubmatch(log.String(), -1) {
		got = append(got, fmt.Sprintf("%s %s/%s %s", m[1], m[2], m[3], m[4]))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestEveryGroupThatSkipsMessagesIsLoggedOnce(t *testing.T) {
	var want []string
	for i := range 200 {
		want = append(want, fmt.Sprint("G", i, " T/0 3"))
	}
	wantBeginnings(t, want, func(r *rig) {
		r.fillFiles(3)
		for i := range 400 {
			group := fmt.Sprint("G", i%200)
			r.env.Groups.Find(group, true)
			r.commit(group, "T", 0, 3)
		}
	})
}

func TestLogSaysWhereAGroupHasBegun(t *testing.T) {
	wantBeginnings(t, []string{"Late T/0 1", "Pops T/0 2"}, func(r *rig) {
		r.fillFiles(3)
		pull := func(group string, from message.QueueOffset) {
			for req := pullAt("T", 0, from); ; req.Commit = true {
				req.Group, req.CommitOffset = group, int64(req.Offset)
				if req.Offset = r.pull(req).Next; req.CommitOffset == 3 {
					return
				}
			}
		}
		pull("Early", 0)
		pull("Late", 1)
		r.want(errOf(r.ConsumerOffset("OfTool", "T", 0, false)), ErrNoOffset)
		pop := popOf("PopsAll", "T")
		pop.FromEnd = true
		must(r.Pop(r.t.Context(), pop))

		r.memory = 100
		r.set("accessMessageInMemoryMaxRatio", "30")
		pop.Group = "Pops"
		must(r.Pop(r.t.Context(), pop))
		must(r.Pop(r.t.Context(), pop))
	})
}

func TestPullsOfAMemberThatHasDiedDoNotHideASkip(t *testing.T) {
	wantBeginnings(t, []string{"G T/0 1"}, func(r *rig) {
		r.fillFiles(1)
		next := r.pull(pullAt("T", 0, 0)).Next
		r.want(errOf(r.ConsumerOffset("G", "T", 0, false)), ErrNoOffset)
		r.commit("G", "T", 0, int64(next))
	})
}

func TestAnLMQIsLoggedOnlyIfItsFirstMessagesWereNotPulled(t *testing.T) {
	const lmq = "%LMQ%a"
	wantBeginnings(t, []string{"Late " + lmq + "/0 1"}, func(r *rig) {
		r.createTopic("T", 1)
		r.sendTo("T", 0, "m", "INNER_MULTI_DISPATCH", lmq)
		req := pullAt(lmq, 0, 0)
		req.Group = "Early"
		r.commit("Early", lmq, 0, int64(r.pull(req).Next))
		r.env.Groups.Find("Late", true)
		r.commit("Late", lmq, 0, 1)
	}, withLMQs)
}

func TestAGroupThatBeginsInALaterSegmentIsLogged(t *testing.T) {
	wantBeginnings(t, []string{"G S/2 70"}, func(r *rig) {
		name := settings.BrokerName.Of(r.env.Settings())
		m := must(statictopic.ParseMapping(fmt.Appendf(nil, `{"topic":"S","bname":%q,"totalQueues":3,"epoch":1,"hostedQueues":{
			"1":[{"bname":%[1]q,"queueId":1}],
			"2":[{"bname":"other","queueId":1}, {"bname":%[1]q,"gen":1,"logicOffset":70}]}}`, name)))
		r.want(r.UpdateStaticTopic(r.t.Context(), remoting.TopicConfig{TopicName: "S", ReadQueueNums: 2, WriteQueueNums: 2, Perm: 6, TopicFilterType: "SINGLE_TAG"}, m, false), nil)
		r.env.Groups.Find("G", true)
		r.commit("G", "S", 0, 0)
		r.commit("G", "S", 1, 0)
	})
}

// The master that has the offset may be back before the consumer commits.
func TestASlaveLogsThatItKnowsNoOffset(t *testing.T) {
	role := new(changingRole)
	wantBeginnings(t, []string{"AtSlave T/0 3"}, func(r *rig) {
		r.fillFiles(3)
		r.want(errOf(r.ConsumerOffset("AtMaster", "T", 0, false)), ErrNoOffset)
		role.isSlave.Store(true)
		r.want(errOf(r.ConsumerOffset("AtSlave", "T", 0, false)), ErrNoOffset)
		r.want(errOf(r.ConsumerOffset("OfEmptyQueue", "T", 1, false)), ErrNoOffset)
	}, func(o *options) { o.replicas = role })
}

// A changingRole is that of a master without slaves, until it is set to that of a slave.
type changingRole struct {
	fixedRole
	isSlave atomic.Bool
}

func (*changingRole) Admit() (*replica.Quorum, error) { return nil, nil }

func (c *changingRole) Role() replica.Role {
	isSlave := c.isSlave.Load()
	return replica.Role{Master: !isSlave, Slave: isSlave}
}
