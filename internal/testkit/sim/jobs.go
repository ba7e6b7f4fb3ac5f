package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/deadletters"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/testkit/jobledger"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// jobQueue is the promises of package jobledger, and that no consumer holds more than its group's prefetch.
const jobQueue model.Promise = "jobs"

const (
	jobTrials = "jobs-outlast-restart jobs-outlast-crash jobs-outlast-worker"
	prefetch  = 4
)

// drawJobs gives one plan in ten a trial with slow jobs.
func (p *Plan) drawJobs(r *rand.Rand) {
	if f := faultNamed(pick(r, strings.Fields(jobTrials)...)); r.IntN(10) == 0 && p.allows(f) && !p.hasSites() {
		p.Steps = slices.Insert(p.Steps, r.IntN(len(p.Steps)), Step{Fault: f.name, Seed: r.Uint32N(1 << 16)})
	}
}

// A jobTrial has a consumer group for each jobOrder. No group has retries, so an
// attempt that is counted wrongly makes a dead letter.
type jobTrial struct {
	*trial
	groups   []*jobGroup
	released chan struct{} // closed when the held jobs may end
	kills    []func()      // of the workers that are running
	repeats  []*remoting.SendMessageRequest
}

// A jobOrder is the order in which a group gets its jobs.
type jobOrder string

const (
	withoutOrder jobOrder = "a group without order"
	inKeyOrder   jobOrder = "a group that is ordered by key"
	inQueueOrder jobOrder = "a group that is ordered by queue"
)

type jobGroup struct {
	*watcher
	order  jobOrder
	ledger *jobledger.Ledger
	resent map[string]bool // the offset ids of the dead letters that were resent
}

func queueOfKey(key string) int32 { return int32(key[len(key)-1]) % queues }

// inLedger returns the name of a job in the group's ledger. Under order by queue, the key of a job is its queue.
func (g *jobGroup) inLedger(name string) string {
	if g.order != inQueueOrder {
		return name
	}
	return fmt.Sprint("queue", queueOfKey(jobledger.Job{Name: name}.Key()), "/", name)
}

// hold makes the next job of a key last until the release.
func (g *jobGroup) hold(key string) { g.ledger.Hold(jobledger.Job{Name: g.inLedger(key)}.Key()) }

// interruptJobs returns a trial in which something happens while workers hold the jobs of the keys a and b. The dead
// letters of a have been resent, and wait behind its job. The jobs then continue for longer than a pop hides them.
// The dead letters of the key c lie between those of a, and are resent only at the end.
func interruptJobs(interrupt func(*jobTrial)) func(*nemesis, *host) {
	return func(n *nemesis, _ *host) {
		n.awaitCalm()
		t := &jobTrial{trial: n.beginTrial(n.group), released: make(chan struct{})}
		for _, order := range []jobOrder{inKeyOrder, withoutOrder, inQueueOrder} {
			t.addGroup(order)
		}
		t.startWorkers("old")
		for _, key := range shuffled([]string{"a", "a", "a", "c", "c"}) {
			t.sendJobs(key, 1, jobledger.Job{Takes: time.Second, Fails: 1})
		}
		t.awaitQuiet()

		for _, g := range t.groups {
			g.hold("a")
			g.hold("b")
		}
		t.sendJobs("a", 2, jobledger.Job{Takes: time.Second})
		t.sendJobs("b", 2, jobledger.Job{Takes: time.Second})
		t.awaitQuiet()
		t.resend("a")
		n.pause(pick(n.random, time.Second, 50*time.Second)) // sometimes the leases have been renewed
		t.awaitQuiet()

		interrupt(t)
		t.repeatSends()
		t.startWorkers("new")
		t.sendTraffic("later")
		time.Sleep(pick(n.random, 70*time.Second, 70*time.Second, 200*time.Second))
		t.eachLedger((*jobledger.Ledger).Release)
		close(t.released)
		t.awaitQuiet()

		t.resendRest("c")
		t.awaitQuiet()
		t.end()
		for _, g := range t.groups { // the dead letters of a deleted group would keep the log while the disk has room
			n.deleteEverywhere(reader{Topic: metadata.DLQTopic(g.Group), Group: g.Group})
		}
	}
}

// holdsJobs reports whether a worker of each group is at work on a job, and dead letters have been resent.
func (t *jobTrial) holdsJobs() bool {
	isIdle := func(g *jobGroup) bool {
		return !slices.Contains(slices.Collect(maps.Values(g.ledger.States())), jobledger.InFlight)
	}
	return !slices.ContainsFunc(t.groups, isIdle) && slices.ContainsFunc(t.groups, func(g *jobGroup) bool { return len(g.resent) > 0 })
}

// restartServers is a rolling restart of the master and the proxy, while jobs begin and end.
func (t *jobTrial) restartServers() {
	t.sendTraffic("during")
	for _, h := range append([]*host{t.n.master}, t.n.proxies...) {
		t.n.pause(4 * time.Second)
		t.n.note(h.name, "is restarted")
		base.ReachedIf(h.Kind != Proxy && t.holdsJobs(), "master-restarts-under-jobs")
		base.ReachedIf(h.Kind == Proxy && t.holdsJobs(), "proxy-restarts-under-jobs")
		h.stop()
		t.n.pause(time.Second)
		h.start()
		t.n.awaitHealth()
	}
}

// crashMaster happens at a quiet moment, so that no ack is lost, and no job uses an attempt.
func (t *jobTrial) crashMaster() {
	holdsJobs := t.holdsJobs()
	hasCrashed := t.crash(t.n.master)
	base.ReachedIf(holdsJobs && hasCrashed, "master-dies-under-jobs")
}

func (t *jobTrial) killWorkers() {
	t.sendTraffic("during")
	t.n.pause(4 * time.Second)
	t.n.note("the workers are killed")
	base.ReachedIf(t.holdsJobs(), "workers-die-with-jobs")
	t.eachLedger(func(l *jobledger.Ledger) { l.Lose("old") })
	for _, kill := range t.kills {
		kill()
	}
}

func (t *jobTrial) addGroup(order jobOrder) {
	config := remoting.GroupConfig{Attributes: map[string]string{"+consume.prefetch": fmt.Sprint(prefetch)}}
	rules := jobledger.Rules{IsOrdered: order != withoutOrder}
	switch order {
	case inKeyOrder:
		config.Attributes["+consume.order"] = "key"
	case inQueueOrder:
		config.ConsumeMessageOrderly = true
		// Its workers repeat a job themselves, so it gets no dead letters. It could not read resent ones.
		rules.Retries = orderedAttempts - 1
	}
	t.groups = append(t.groups, &jobGroup{t.newWatcherOf(string(order), config), order, jobledger.New(rules), make(map[string]bool)})
}

func (t *jobTrial) eachLedger(f func(*jobledger.Ledger)) {
	for _, g := range t.groups {
		f(g.ledger)
	}
}

// startWorkers starts a push consumer in each group.
func (t *jobTrial) startWorkers(name string) {
	for _, g := range t.groups {
		ctx, cancel := context.WithCancel(t.crew.ctx)
		c := t.n.newPushConsumer(ctx, t.servers, g.reader)
		var held atomic.Int32
		c.onArrival = func(*pb.Message) {
			if n := held.Add(1); n > prefetch {
				t.fail(jobQueue, fmt.Errorf("in %s, a consumer holds %d messages, and the prefetch is %d", g.what, n, prefetch))
			}
		}
		c.listener = func(m *pb.Message) bool {
			if t.n.ledger.MayRepeat() {
				g.ledger.AllowRepeats()
			}
			isDone := ctx.Err() == nil && g.ledger.Work(ctx, g.inLedger(string(m.Body)), name, t.released)
			if isDone || g.order != inQueueOrder { // under order by queue, a worker keeps a job that has failed
				held.Add(-1)
			}
			return isDone
		}
		t.kills = append(t.kills, func() {
			c.channel.Close() // first, so that it says no goodbye
			cancel()
		})
		t.crew.start(worker, func(context.Context, *client) { c.run(c.followAssignments) })
	}
	time.Sleep(startTime)
}

// sendTraffic sends jobs of more keys than the workers may hold.
func (t *jobTrial) sendTraffic(prefix string) {
	for key := range 2 * prefetch {
		t.sendJobs(fmt.Sprint(prefix, key), 2, jobledger.Job{Takes: time.Second + time.Duration(t.n.random.Int64N(int64(3*time.Second)))})
	}
}

// sendJobs sends some jobs of a key. Their dedup keys differ only after a space.
func (t *jobTrial) sendJobs(key string, count int, j jobledger.Job) {
	for range count {
		name := fmt.Sprint(key, "/", t.n.lastID.Add(1))
		for _, g := range t.groups {
			j.Name = g.inLedger(name)
			g.ledger.Add(j)
		}
		h := &remoting.SendMessageRequest{
			ProducerGroup: producerGroup, Topic: t.topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: queues, QueueID: queueOfKey(key),
			Properties: property(message.PropShardingKey, key) + property(message.PropKeys, "dedup:job "+name),
		}
		t.store(h, name)
		if key == "b" { // its first copy stays in the log, because a worker holds it or an earlier one
			t.repeats = append(t.repeats, h)
		}
	}
}

func (t *jobTrial) store(h *remoting.SendMessageRequest, body string) {
	t.n.eventually(healing, func() error { return t.n.operator.ask(t.n.operator.master(), remoting.ReqSendMessage, h, body, nil) })
}

// repeatSends sends duplicates. If one is stored, the workers get a job that the ledgers do not know.
func (t *jobTrial) repeatSends() {
	if t.n.hasSkippedIndex {
		return
	}
	for _, h := range t.repeats {
		t.store(h, "duplicate/0")
	}
}

// resend resends the dead letters of one key.
func (t *jobTrial) resend(key string) {
	t.resendChosen(key, deadletters.DeadLetterChoice{MessageGroup: key})
}

// resendRest resends all dead letters, of which only those of one key have not been resent before.
func (t *jobTrial) resendRest(key string) {
	if t.n.hasSkippedIndex { // the broker may have forgotten the earlier resend
		t.resend(key)
		return
	}
	t.resendChosen(key, deadletters.DeadLetterChoice{})
}

// resendChosen resends a choice in each group that has dead letters. Exactly those of the key must then come again.
func (t *jobTrial) resendChosen(key string, choice deadletters.DeadLetterChoice) {
	a, closeAdmin := t.n.admin()
	defer closeAdmin()
	for _, g := range t.groups {
		if g.order == inQueueOrder {
			continue
		}
		g.ledger.ResendKey(key)
		choice.Group = g.Group
		plan, err := deadletters.PlanResend(t.crew.ctx, a, choice, false)
		if err == nil {
			err = plan.Run(t.crew.ctx, a, func(p deadletters.Planned) error {
				g.resent[p.OffsetID] = true
				return nil
			})
		}
		if err != nil {
			t.fail(tools, err)
		}
	}
}

// awaitQuiet waits until no job is ready or running, apart from the held ones, and until the last acks
// have arrived. It then ends the run if a promise is broken.
func (t *jobTrial) awaitQuiet() {
	for _, g := range t.groups {
		for began := time.Now(); len(g.ledger.Pending()) > 0 && time.Since(began) < patience; {
			time.Sleep(time.Second)
		}
	}
	time.Sleep(startTime)
	for _, g := range t.groups {
		t.checkDeadLetters(g)
		if pending := g.ledger.Pending(); len(pending) > 0 {
			g.ledger.Breach(jobledger.NothingDropped, "%v do not come", pending)
		}
		if broken := g.ledger.Breaches(); len(broken) > 0 {
			t.fail(jobQueue, fmt.Errorf("in %s, at %s", g.what, broken[slices.Min(slices.Collect(maps.Keys(broken)))]))
		}
		g.ledger.Settle()
	}
	t.judge()
}

// checkDeadLetters checks that the list of a group's dead letters has the jobs that are dead, and no others.
func (t *jobTrial) checkDeadLetters(g *jobGroup) {
	// A job that has failed becomes a dead letter only when a pop meets it again.
	err := t.n.poll(patience, func() error {
		listed, states := t.deadLettersOf(g), g.ledger.States()
		if !g.ledger.CheckDeadLetters(listed) {
			return nil // the ledger has the breach
		}
		for _, name := range slices.Sorted(maps.Keys(states)) {
			if states[name] == jobledger.Dead && !slices.Contains(listed, name) {
				return fmt.Errorf("%s is dead and was not resent, but the dead letters are %v", name, listed)
			}
		}
		return nil
	})
	if err != nil {
		g.ledger.Breach(jobledger.ScreensAgree, "%v", err)
	}
}

// deadLettersOf returns the jobs that are dead letters, and have not been resent.
func (t *jobTrial) deadLettersOf(g *jobGroup) (names []string) {
	a, closeAdmin := t.n.admin()
	defer closeAdmin()
	_, err := deadletters.Each(t.crew.ctx, a, deadletters.DeadLetterChoice{Group: g.Group}, func(d deadletters.DeadLetter) error {
		// A broker that has started since finds the marks of a resend only by its key index.
		if !t.n.hasSkippedIndex || !g.resent[d.MsgID()] {
			names = append(names, g.inLedger(idOf(d.Ext)))
		}
		return nil
	})
	if err != nil && !errors.Is(err, admin.ErrNotFound) {
		t.fail(tools, err)
	}
	return names
}
