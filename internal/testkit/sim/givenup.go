package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// givenUpTopic is where a broker moves the half messages that it has stopped asking about.
const givenUpTopic = "TRANS_CHECK_MAX_TIME_TOPIC"

// fewChecks is a limit that a user sets. Without one, a broker slows down after quickChecks.
const fewChecks, quickChecks = 3, 15

// The limit of checks holds for all transactions of a broker.
var forGivingUp = need{"no async, and no workload with transactions", func(p *Plan) bool {
	return !p.has(Async) && !p.works("transactions") && !p.works("grpc-transactions") && !p.works("relayed")
}}

// A silentProducer counts the checks of its transactions, and answers none until it is told to.
type silentProducer struct {
	mu      sync.Mutex
	checks  map[string]int // by message id
	answers bool
}

// giveUpTransactions leaves transactions unanswered, perhaps across a crash, under the default or under a
// limit of checks. Those that are committed in the end must come, in their queues, and no others.
func (n *nemesis) giveUpTransactions(master *host) {
	mostChecks, end := fewChecks, n.resumeGivenUp
	if n.chance(2) {
		mostChecks, end = settings.NoCheckLimit, n.endByHand
	}
	n.count(master)
	_, release := n.holdRetention()
	defer release()
	n.limitChecks(mostChecks)
	r := reader{Topic: fmt.Sprint("GivenUp-", n.name, "-", n.lastID.Add(1)), Group: inspector}
	n.eventually(tools, func() error { return n.operator.updateTopic(n.operator.master(), r.Topic, queues, "") })
	p, crew := &silentProducer{checks: map[string]int{}}, n.newCrew()
	defer stopCrews(crew)
	crew.start(worker, n.asProducer(p.mux()))
	halves := n.sendHalves(r.Topic)
	if n.chance(2) {
		time.Sleep(time.Second)
		n.crashAndHeal(Write{LogWrite, 1 + n.random.IntN(20)})
	}
	end(p, halves)
	wanted := slices.DeleteFunc(halves, func(m *model.Message) bool { return strings.HasPrefix(m.ID, model.Unwanted) })
	n.eventually(model.Delivery, func() error { return n.checkCommitted(r.Topic, wanted) })
	time.Sleep(2 * time.Second) // for the last rollback
	n.eventually(model.Ending, func() error { return n.checkCommitted(r.Topic, wanted) })
	n.deleteEverywhere(reader{Topic: r.Topic, Group: r.Topic})
}

// resumeGivenUp waits until the broker has given the transactions up. Each must then be in givenUpTopic and
// nowhere else. The operator resumes the checks of most, and the producer commits one late.
func (n *nemesis) resumeGivenUp(p *silentProducer, halves []*model.Message) {
	n.hasGivenUpTransactions = true
	givenUp := n.awaitGivenUp(halves)
	n.must(asking, p.checkAsked(fewChecks))
	base.Reached("transactions-given-up")
	p.answer()
	n.eventually(model.Ending, func() error { return n.checkCommitted(halves[0].Topic, nil) })

	n.limitChecks(endlessRetries)
	late := halves[0]
	for _, m := range halves[1:] {
		h := remoting.ResumeCheckRequest{Topic: m.Topic, MsgID: givenUp[m.ID].MsgID()}
		n.eventually(tools, func() error {
			return n.operator.ask(n.operator.master(), remoting.ReqResumeCheckHalfMessage, &h, "", nil)
		})
	}
	n.eventually(tools, func() error {
		return n.operator.ask(n.operator.master(), remoting.ReqEndTransaction, outcome(late.ID, late.At, late.Offset, false), "", nil)
	})
}

// endByHand waits until the checks have slowed down. Each transaction must still be open then, and the
// operator ends it. No such outcome may be lost in a crash afterwards.
func (n *nemesis) endByHand(p *silentProducer, halves []*model.Message) {
	invoke := call.Via(n.operator.rpc).Within(requestTimeout)
	listOpen := func() (waitwire.Transactions, error) {
		return ownreq.ListTransactions.Call(context.Background(), invoke, n.operator.master(), waitwire.Query{Topic: halves[0].Topic})
	}
	n.eventually(asking, func() error {
		open, err := listOpen()
		if err == nil && slices.ContainsFunc(open.Messages, func(x waitwire.Transaction) bool { return x.Checks < quickChecks }) {
			err = fmt.Errorf("the checks do not reach %d: %s", quickChecks, describeTransactions(open.Messages))
		}
		return err
	})
	time.Sleep(3 * time.Second)
	n.must(asking, p.checkAsked(quickChecks))
	base.Reached("transactions-stay-open")
	for _, m := range halves {
		o, isFirstTry := waitwire.Outcome{ID: m.ID, Commit: !strings.HasPrefix(m.ID, model.Unwanted)}, true
		n.eventually(tools, func() error {
			named, err := ownreq.EndTransaction.Call(context.Background(), invoke, n.operator.master(), o)
			if err == nil && isFirstTry && len(named) != 1 {
				n.must(model.Keeping, fmt.Errorf("nobody has answered for %v, and the open transactions with its id are %s", m, describeTransactions(named)))
			}
			isFirstTry = false
			return err
		})
	}
	if n.chance(2) {
		n.crashAndHeal(Write{LogWrite, 1 + n.random.IntN(20)})
	}
	n.eventually(model.Ending, func() error {
		open, err := listOpen()
		if i := slices.IndexFunc(open.Messages, func(x waitwire.Transaction) bool {
			return slices.ContainsFunc(halves, func(m *model.Message) bool { return m.ID == x.MsgID })
		}); i >= 0 {
			return fmt.Errorf("%s was ended by hand, and is open", open.Messages[i].MsgID)
		}
		return err
	})
	n.limitChecks(endlessRetries)
	p.answer()
}

func (n *nemesis) limitChecks(most int) {
	setting := fmt.Sprint("transactionCheckMax=", most)
	for _, b := range n.brokers {
		b.set(setting)
		n.setAtRunTime(b, setting)
	}
}

// sendHalves returns half messages of which the last is to be rolled back.
func (n *nemesis) sendHalves(topic string) (halves []*model.Message) {
	for i := range queues + 2 {
		n.eventually(healing, func() error {
			m := &model.Message{ID: n.newID(topic), Topic: topic, Queue: i % queues, Indirect: true}
			if i > queues {
				m.ID = model.Unwanted + m.ID
			}
			err := n.send(n.operator, n.operator.master(), m, halfMessage+property(message.PropUniqKey, m.ID), 0)
			if err == nil {
				halves = append(halves, m)
			}
			return err
		})
	}
	return halves
}

// awaitGivenUp returns the messages of givenUpTopic by id, once they include the half messages.
func (n *nemesis) awaitGivenUp(halves []*model.Message) map[string]*message.Ext {
	byID := map[string]*message.Ext{}
	n.eventually(model.Keeping, func() error {
		found, err := n.operator.readMessages(n.operator.master(), givenUpTopic, 0)
		for _, m := range found {
			byID[idOf(m)] = &m
		}
		for _, m := range halves {
			if _, ok := byID[m.ID]; !ok {
				return fmt.Errorf("nobody has answered for %v, and %s lacks it; error of the read: %v", m, givenUpTopic, err)
			}
		}
		return nil
	})
	return byID
}

// checkCommitted returns nil if the master serves the wanted messages of a topic, and no others.
func (n *nemesis) checkCommitted(topic string, wanted []*model.Message) error {
	got := map[string]bool{}
	for q := range queues {
		found, err := n.operator.readQueue(n.operator.master(), topic, q)
		if err != nil {
			return err
		}
		for _, f := range found {
			if got[f.ID] = true; !slices.ContainsFunc(wanted, func(m *model.Message) bool { return m.ID == f.ID }) {
				n.must(model.Ending, fmt.Errorf("%s is delivered, although nobody has committed it", f.ID))
			}
		}
	}
	for _, m := range wanted {
		if !got[m.ID] {
			return fmt.Errorf("%v was given up and then committed, and is not delivered", m)
		}
	}
	return nil
}

func (p *silentProducer) mux() *remoting.Mux {
	return answerIf(func(id string) bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.checks[id]++
		return p.answers
	})
}

func (p *silentProducer) answer() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answers = true
}

// checkAsked returns an error if the broker has asked more often than its limit, or never. The
// count of a check is stored before the producer is asked, and a failover may lose the last one.
func (p *silentProducer) checkAsked(limit int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	for id, checks := range p.checks {
		if checks > limit+1 {
			return fmt.Errorf("the producer of %s was asked %d times, with a limit of %d", id, checks, limit)
		}
	}
	if len(p.checks) == 0 {
		return errors.New("transactions are given up, and their producer was never asked")
	}
	return nil
}
