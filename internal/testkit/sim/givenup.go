package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// givenUpTopic is where a broker moves the half messages that it has stopped asking about.
const givenUpTopic = "TRANS_CHECK_MAX_TIME_TOPIC"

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

// giveUpTransactions leaves transactions unanswered until the broker has given them up, perhaps across
// a crash. Each must then be in givenUpTopic and nowhere else. The operator resumes the checks of
// most, and the producer commits one late. Those that are committed must come, in their queues.
func (n *nemesis) giveUpTransactions(master *host) {
	const mostChecks = 3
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
	givenUp := n.awaitGivenUp(halves)
	n.must(asking, p.beginAnswering(mostChecks))
	n.eventually(model.Ending, func() error { return n.checkCommitted(r.Topic, nil) })

	n.limitChecks(endlessRetries)
	late := halves[0]
	for _, m := range halves[1:] {
		h := remoting.ResumeCheckRequest{Topic: r.Topic, MsgID: givenUp[m.ID].MsgID()}
		n.eventually(tools, func() error {
			return n.operator.ask(n.operator.master(), remoting.ReqResumeCheckHalfMessage, &h, "", nil)
		})
	}
	n.eventually(tools, func() error {
		return n.operator.ask(n.operator.master(), remoting.ReqEndTransaction, outcome(late.ID, late.At, late.Offset, false), "", nil)
	})
	wanted := slices.DeleteFunc(halves, func(m *model.Message) bool { return strings.HasPrefix(m.ID, model.Unwanted) })
	n.eventually(model.Delivery, func() error { return n.checkCommitted(r.Topic, wanted) })
	time.Sleep(2 * time.Second) // for the last rollback
	n.eventually(model.Ending, func() error { return n.checkCommitted(r.Topic, wanted) })
	n.deleteEverywhere(reader{Topic: r.Topic, Group: r.Topic})
}

func (n *nemesis) limitChecks(most int) {
	setting := fmt.Sprint("transactionCheckMax=", most)
	for _, b := range n.brokers {
		b.set(setting)
		n.setAtRunTime(b, setting)
	}
	n.hasGivenUpTransactions = true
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

// beginAnswering returns an error if the broker has asked more often than its limit, or never. The
// count of a check is stored before the producer is asked, and a fail-over may lose the last one.
func (p *silentProducer) beginAnswering(limit int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.answers = true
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
