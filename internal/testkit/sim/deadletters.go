package sim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin/doctor"
	"github.com/gantrymq/gantry/internal/base"
	gantry "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/sim/model"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// poison begins the id of a message that every listener rejects. It counts as received when its
// dead letter is read.
const poison = "poison:"

// propRetryTopic has the first topic of a retry or a dead letter.
const propRetryTopic = "RETRY_TOPIC"

var (
	rejected = reader{Topic: "Rejected", Group: "rejecting"}
	// poisoned are the readers that make dead letters.
	poisoned = []reader{pushed, pushedInOrder, rejected, retried}
)

// deadLetters returns the reader of the dead letters of another.
func deadLetters(r reader) reader {
	return reader{Topic: message.DLQPrefix + r.Group, Group: "burying"}
}

// sourceOfDeadLetters is the inverse of deadLetters. It returns any other reader as it is.
func sourceOfDeadLetters(r reader) reader {
	for _, source := range poisoned {
		if r == deadLetters(source) {
			return source
		}
	}
	return r
}

// deadLetterQueueOf returns the topic in which a message is to end, or "".
func deadLetterQueueOf(m *model.Message) string {
	if !strings.HasPrefix(m.ID, poison) || len(m.Readers) == 0 {
		return ""
	}
	return deadLetters(m.Readers[0]).Topic
}

// isOfPoison reports whether a finding tells the truth about a group that makes dead letters on purpose.
func isOfPoison(f doctor.Finding) bool {
	return f.Cause == doctor.DeadLettersGrow && slices.ContainsFunc(poisoned, func(r reader) bool { return r.Group == f.Group })
}

// prepareDeadLetters creates the dead-letter queue of a reader, and the group that reads that.
func (g *group) prepareDeadLetters(addr string, source reader) error {
	r := deadLetters(source)
	attributes := ""
	if g.archivesForEver() { // the log expires also under readers that an archive serves
		attributes = forEver
	}
	return errors.Join(g.operator.updateTopic(addr, r.Topic, 1, attributes),
		g.operator.updateGroup(addr, remoting.NewGroupConfig(r.Group)), g.operator.resetOffset(addr, r, 0))
}

// sendWithPoison returns a producer of plain messages, of which one in so many is poison.
func (g *group) sendWithPoison(r reader, oneIn int) work {
	return g.sendEvery(4, func() (*model.Message, string) {
		m := g.newMessage(r)
		if rand.IntN(oneIn) == 0 {
			m.ID = poison + m.ID
		}
		return m, ""
	})
}

// bury returns the consumer of the dead letters of a reader that gives up nothing but poison. checkAttempts may be nil.
func (g *group) bury(source reader, checkAttempts func(message.Ext) error) work {
	return g.consume(deadLetters(source), func(_ *client, _ string, _ reader, m message.Ext) {
		origin, _ := m.Properties.Get(propRetryTopic)
		switch id := idOf(m); {
		case !strings.HasPrefix(id, poison):
			g.fail(model.Ending, fmt.Errorf("%s is a dead letter, although %s has not given it up", id, source.Group))
		case origin != source.Topic:
			g.fail(contents, fmt.Errorf("the dead letter %s names the topic %q", id, origin))
		default:
			if checkAttempts != nil {
				g.fail(model.Ending, checkAttempts(m))
			}
			base.Reached("dead-letter-is-read")
			g.receive(source, id)
		}
	})
}

func prepareRejecting(g *group, addr string) error {
	return g.prepareDeadLetters(addr, rejected)
}

// startRejecting pops, and moves poison to the dead letters as a gRPC server does: from its own
// queue, or from the retry topic. If that fails, the message comes again.
func startRejecting(g *group, c *crews) {
	c.producers.start(worker, g.sendWithPoison(rejected, 2))
	c.consumers.start(worker, g.bury(rejected, nil), func(ctx context.Context, c *client) {
		for g.rest(ctx, 4) {
			addr := c.master()
			for _, f := range g.popOnce(c, addr, rejected, 2*time.Second) {
				var err error
				switch {
				case !strings.HasPrefix(idOf(f.decoded), poison):
					err = g.acknowledge(c, addr, rejected, f)
				case f.decoded.ReconsumeTimes > 0 || rand.IntN(2) == 0:
					err = c.exchange(addr, gantry.DeadLetterRequest(rejected.Group, rejected.Topic, f.Handle), nil)
				}
				if g.mustWork("settling a popped message", err); err != nil {
					break
				}
			}
		}
	})
}
