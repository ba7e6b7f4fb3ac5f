package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// keptLettersWorkload is the name of the workload whose dead letters nobody resends or consumes.
const keptLettersWorkload = "kept-dead-letters"

// hoarding says that every member serves each dead letter of a group in use as it was when it died, and without a fault only once.
const hoarding model.Promise = "dead-letters"

var (
	hoarder      = reader{Topic: "Hoarded", Group: "hoarding"}
	hoardedTopic = message.DLQPrefix + hoarder.Group
)

const hoardedLetters = 4

// prepareHoard makes the dead letters before the first fault. So no setting that loses the last writes excuses their loss.
func prepareHoard(g *group, addr string) error {
	if err := g.operator.createGroup(addr, hoarder, remoting.NewGroupConfig(hoarder.Group)); err != nil {
		return err
	}
	if err := g.operator.updateTopic(addr, hoardedTopic, 1, ""); err != nil {
		return err
	}
	for range hoardedLetters {
		m := g.newMessage(hoarder)
		if err := g.send(g.operator, addr, m, "", 0); err != nil {
			return err
		}
		back := &remoting.SendBackRequest{Group: hoarder.Group, Offset: m.At, DelayLevel: -1}
		if err := g.operator.ask(addr, remoting.ReqConsumerSendMsgBack, back, "", nil); err != nil {
			return err
		}
	}
	time.Sleep(2 * time.Second) // for an asynchronous flush, and for slaves that no send waits for
	var err error
	if g.hoard, err = g.readHoard(addr); err == nil && len(g.hoard) < hoardedLetters {
		err = fmt.Errorf("%s has only %q", hoardedTopic, g.hoard)
	}
	return err
}

// startHoarding keeps the group in use, and lets the log grow so that the dead letters become due again and again.
func startHoarding(g *group, c *crews) {
	c.producers.start(worker, g.sendTo(hoarder), g.growLog)
	c.consumers.start(worker, g.consumeAll(hoarder, g.accept))
}

// readHoard describes the dead letters that a member serves.
func (g *group) readHoard(addr string) (letters []string, err error) {
	stored, err := g.operator.readMessages(addr, hoardedTopic, 0)
	for _, m := range stored {
		d := letterwire.Original(m)
		letters = append(letters, fmt.Sprintf("%s (%s, died at %d after %d tries)", idOf(d), d.MsgID(), d.StoreTimestamp, d.ReconsumeTimes))
	}
	return letters, err
}

// checkHoard compares the dead letters of every member with those that the run began with.
func (g *group) checkHoard() error {
	if !g.works(keptLettersWorkload) || g.mayHaveLostHoard() {
		return nil
	}
	for _, b := range g.brokers {
		letters, err := g.readHoard(b.Addr)
		if err != nil {
			return fmt.Errorf("%s: %w", b.name, err)
		}
		if g.ledger.MayRepeat() {
			letters = withoutRepeats(letters)
		}
		if !slices.Equal(letters, g.hoard) {
			return fmt.Errorf("%s has the dead letters %q, and not %q", b.name, letters, g.hoard)
		}
	}
	return nil
}

// withoutRepeats returns the first of each group of equal strings, in their order.
func withoutRepeats(all []string) (firsts []string) {
	for _, s := range all {
		if !slices.Contains(firsts, s) {
			firsts = append(firsts, s)
		}
	}
	return firsts
}

// mayHaveLostHoard reports whether the operator has chosen a setting that gives up the old log (line 3 of the fault model).
func (g *group) mayHaveLostHoard() bool {
	return g.hasCleanedByForce() || slices.ContainsFunc(g.plan.Steps, func(s Step) bool { return s.Fault == "joined-from-last-file" })
}
