package pop

import (
	"math"
	"strconv"
	"strings"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// A push consumer fetches many messages and begins only some. When it vanishes, nobody knows which it had
// begun, or whether one of those has ended its process. So the delivery counts as an attempt only if the
// consumer held nothing else. Otherwise it is a *loss*. One loss is what any killed consumer leaves. A
// message with more is a *suspect*, and its consumer may hold fewer and fewer others beside it. So the good
// messages get through, and one that crashes its consumers ends up alone, where it uses up its attempts.
const (
	suspectAfter, suspectCompany = 2, 8
	aloneAfter                   = 3
)

// company returns how many messages a consumer may hold while one of them has a number of losses.
func company(losses int32) int {
	switch {
	case losses >= aloneAfter:
		return 1
	case losses >= suspectAfter:
		return suspectCompany
	}
	return math.MaxInt
}

// Times in ms.
const (
	// returnTime is how long the messages of a push consumer are kept while it is no member of its group.
	// After a restart it needs that time to connect again, and to send a heartbeat.
	returnTime = 60_000
	// keepRecheck is the interval at which the broker decides whether it continues keeping them.
	keepRecheck = 2000
	// suspectPatience is how long a suspect of an unordered group waits in place while the group makes no
	// request. It then goes to the retry topic, where it can expire, and where pull consumers get it too.
	// The time is longer than the pause that a supervisor makes between two starts of a process that crashes.
	suspectPatience = 10 * 60_000
)

// A claim is what the log says about the consumer of a delivery.
type claim struct {
	Consumer string `json:"holder,omitempty"` // its client id, if that is known
	Push     bool   `json:"push,omitempty"`   // it is a push consumer, and has not given the messages back
	// Keep is for how many ms the broker keeps the messages for their consumer if no server renews them; see keeps and Goodbye.
	Keep   int64 `json:"keep,omitempty"`
	Losses int32 `json:"losses,omitempty"` // of the messages before this delivery, aloneAfter at most
	// Leftover says that the group was moved by a seek while the consumer held the messages; see seek.go.
	Leftover bool `json:"leftover,omitempty"`
}

// A custody is what a checkpoint or an ordered pop knows about its consumer.
type custody struct {
	claim
	account   *account // counts the messages; nil if the consumer has none, or does not hold them any more
	keptUntil int64    // 0 unless the broker has kept the messages beyond their invisible time
	// isLost says that the push consumer has vanished, and isUntried that this counts as no attempt.
	isLost, isUntried bool
	// earlier says how the delivery before this one has ended, if both were in place; see failureOf.
	earlier string
}

// nextLosses returns the losses of the messages at their next delivery.
func (c *custody) nextLosses() int32 {
	if c.isLost {
		return min(c.Losses+1, aloneAfter)
	}
	return c.Losses
}

// restoreCustody returns the custody for a claim in the log. The log does not tell what else the consumer held.
func (g *groupTopic) restoreCustody(c claim, isGivenBack bool) custody {
	c.Losses = min(max(c.Losses, 0), aloneAfter)
	if c.Consumer == "" || isGivenBack {
		return custody{claim: c}
	}
	now := g.tracker.env.Now()
	a := g.tracker.accounts.open(g.group, c.Consumer, now)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.isCrowded, a.absentSince, a.progressAt = true, now, now
	return custody{claim: c, account: a}
}

// renewCustody returns the custody after a renewal, which may come after the invisible time has ended.
func (g *groupTopic) renewCustody(c custody, keep int64) custody {
	if c.isLost {
		c = g.restoreCustody(c.claim, false)
	}
	c.Keep, c.keptUntil = keep, 0
	return c
}

// afterChange returns the custody of a message whose consumer has changed its invisible time. A consumer
// that reports a failure has survived the message, which therefore is no suspect any more.
func (c custody) afterChange(why purpose) custody {
	next := custody{claim: claim{Consumer: c.Consumer, Leftover: c.Leftover}, earlier: c.earlier}
	if why.suspends {
		next.Losses = c.nextLosses()
	}
	if !why.givesBack {
		next.account = c.account
	}
	return next
}

// hiddenUntil returns when the messages of k are redelivered, unless the broker keeps them for longer by then.
func (k *checkPoint) hiddenUntil() int64 { return max(k.visibleAt(), k.keptUntil) }

// heldUntil is k.hiddenUntil for a request, which may come before the alarm has kept the messages for longer.
func (g *groupTopic) heldUntil(k *checkPoint, now int64) int64 {
	if until := k.hiddenUntil(); now < until || !g.keeps(&k.custody, k.visibleAt(), now) {
		return until
	}
	return now + keepRecheck
}

// keeps reports whether messages stay with their consumer, although their invisible time has ended at visibleAt.
//
// The server that has renewed them was restarted or has died, and the consumer may be at any server by now.
// It holds them as long as it is a member. But it cannot be asked, and an ack may have been lost with that
// server. So the messages are kept for claim.Keep only, which begins again whenever it finishes a kept one.
func (g *groupTopic) keeps(c *custody, visibleAt, now int64) bool {
	a := c.account
	if a == nil || c.Keep <= 0 {
		return false
	}
	isMember := g.isMember(c.Consumer)
	a.mu.Lock()
	defer a.mu.Unlock()
	if isMember {
		a.absentSince = 0
	} else if a.absentSince == 0 || a.absentSince > now {
		a.absentSince = now
	}
	a.progressAt = min(a.progressAt, now) // the clock may have been set back
	return (isMember || now-a.absentSince < returnTime) && now-max(visibleAt, a.progressAt) < c.Keep
}

func (g *groupTopic) isMember(consumer string) bool {
	isMember := g.tracker.env.IsMember
	return isMember != nil && isMember(g.group, consumer)
}

// ended returns c as it is when its invisible time has ended. The caller releases its messages from c.account.
func (c custody) ended() custody {
	if a := c.account; a != nil && c.Push {
		a.mu.Lock()
		defer a.mu.Unlock()
		// A job may end its process in an orderly way, so a goodbye does not excuse a message that had to be alone.
		hasCrashedAlone := !a.isCrowded && c.Keep != Goodbye.Milliseconds()
		isAttempt := a.held == 1 && (hasCrashedAlone || c.Losses >= aloneAfter)
		c.isLost, c.isUntried = true, !isAttempt
	}
	c.account = nil
	return c
}

// expire takes the messages of a checkpoint that is due from their consumer. It reports false if they are kept.
func (g *groupTopic) expire(k *checkPoint, now int64) bool {
	if g.keeps(&k.custody, k.visibleAt(), now) {
		k.keptUntil = now + keepRecheck
		return false
	}
	a := k.account
	k.custody = k.ended()
	a.release(k.numUnacked, k.Losses)
	return true
}

// expireOrdered does what expire does for the ordered pop of a queue, if that is due.
func (g *groupTopic) expireOrdered(q *queue) {
	if q.order == nil || q.order.account == nil {
		return
	}
	now := g.tracker.env.Now()
	if now < q.order.freeAt() {
		return
	}
	p := *q.order
	if p.numHeld() > 0 && g.keeps(&p.custody, p.Time+p.Invisible, now) {
		p.keptUntil = now + keepRecheck
		g.setAlarm(p.keptUntil)
	} else {
		p.custody = p.ended()
	}
	g.setOrder(q, &p)
}

// numHeld returns how many messages of p are in the hands of its consumer.
func (p *orderedPop) numHeld() (n int) {
	for i := range p.unacked() {
		if !p.isGivenBack(i) {
			n++
		}
	}
	return n
}

func (p *orderedPop) isGivenBack(i int) bool { return p.BackBits>>i&1 != 0 }

// lossesOf returns the losses of the first message of the pop after p. p may be nil.
func (p *orderedPop) lossesOf(off message.QueueOffset) int32 {
	switch i := p.indexOf(off); {
	case i < 0:
		return 0
	case !p.isGivenBack(i):
		return p.nextLosses()
	case p.SuspendedBits>>i&1 != 0:
		return p.Losses
	}
	return 0
}

// waitsInPlace reports whether the messages of k are suspects that are not copied to the retry topic. A pop
// must know their losses before it takes them, and must be able to pass them by.
func (g *groupTopic) waitsInPlace(k *checkPoint) bool {
	return k.nextLosses() >= suspectAfter && !g.isDeserted()
}

func (g *groupTopic) isDeserted() bool { return g.tracker.env.Now()-g.lastRequest >= suspectPatience }

// failureOf says for a dead letter how a delivery has ended. It is "" if the consumer is not known.
func (g *groupTopic) failureOf(c *custody, isGivenBack bool) string {
	switch {
	case c.Consumer == "":
		return ""
	case isGivenBack:
		return popwire.ConsumerFailed(c.Consumer)
	case c.Push || !g.isMember(c.Consumer):
		return popwire.ConsumerVanished(c.Consumer)
	}
	return popwire.ConsumerTimedOut(c.Consumer)
}

// markOfCopy returns popwire.PropCopyOf for the copy of a message of k: its handle, and then its
// losses and its failure if the consumer is known.
func (g *groupTopic) markOfCopy(k *checkPoint, off message.QueueOffset) string {
	mark := k.handle(off).String()
	if k.Consumer == "" {
		return mark
	}
	return mark + " " + strconv.Itoa(int(k.nextLosses())) + " " + g.failureOf(&k.custody, k.givenBack)
}

// readMark returns what markOfCopy has put after the handle in a record of a retry topic.
func readMark(record []byte) (losses int32, failure string) {
	const wordsOfHandle = 8
	header, err := message.ParseHeader(record)
	if err != nil {
		return 0, ""
	}
	view, err := message.Check(record, header.PhysicalOffset, message.CheckOptions{})
	if err != nil {
		return 0, ""
	}
	mark, _ := view.GetProp(popwire.PropCopyOf)
	words := strings.SplitN(string(mark), " ", wordsOfHandle+2)
	if len(words) < wordsOfHandle+2 {
		return 0, ""
	}
	n, _ := strconv.ParseUint(words[wordsOfHandle], 10, 8) // what cannot be read is no loss
	return int32(n), words[wordsOfHandle+1]
}

// lossesOfCopies returns the losses for the checkpoint of records that a push consumer pops from a queue.
// They were not chosen to fit into its hands, so they never count as delivered alone.
func (r *popCall) lossesOfCopies(q *queue, records []store.Record) (most int32) {
	if q.retry == popwire.NotRetried || !r.req.Holder.Push {
		return 0
	}
	for _, rec := range records {
		losses, _ := readMark(rec.Bytes)
		most = max(most, losses)
	}
	return min(most, aloneAfter-1)
}

// LastFailure says how attempt number tries of a message has ended, if that was before the delivery of h.
// That is so when a pop has found that the message has used up its attempts. The result is "" if it is not known.
func (t *Tracker) LastFailure(group, topic string, h popwire.Handle, tries int32) string {
	t.lockedReads.Add(1)
	defer t.lockedReads.Add(-1)
	g, err := t.lock(group, topic)
	if err != nil {
		return ""
	}
	defer g.Unlock()
	if tries <= 0 || !g.isInFlight(h) {
		return ""
	}
	q := g.queue(sourceOf(h))
	var failure string
	var before int64
	if h.Ordered() {
		failure, before = q.order.earlier, int64(q.order.Repeats[h.Offset])
	} else {
		k := g.checkPointOf(h)
		failure, before = k.earlier, int64(k.repeats)
		record, _ := g.readRecord(q, h.Offset, nil) // the caller meets an error again when it copies the message
		if header, err := message.ParseHeader(record); err == nil {
			before += int64(header.ReconsumeTimes)
		}
		if failure == "" && q.retry != popwire.NotRetried {
			_, failure = readMark(record)
		}
	}
	if int64(tries) > before {
		return ""
	}
	return failure
}
