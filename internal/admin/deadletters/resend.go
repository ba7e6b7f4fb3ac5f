package deadletters

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/admin/redelivery"
	"github.com/gantrymq/gantry/internal/admin/sending"
	"github.com/gantrymq/gantry/internal/messaging/retries"
	"github.com/gantrymq/gantry/internal/rpc/letterwire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/message"
)

// A Resend is the plan to send dead letters of one group again. The dead letters stay where they are.
type Resend struct {
	Outcome
	// Letters are those to send, in that order.
	Letters []Planned
	// Caveats are doubts about whether the group gets them.
	Caveats []phrase.Phrase

	group          string
	toTopic, again bool
}

// A Planned is a dead letter of a Resend. It has no body, so that a plan for many takes little memory.
type Planned struct {
	OffsetID, MessageID string
	WasResent           bool

	route  *route
	offset message.QueueOffset
	at     message.PhysicalOffset
	sentAt message.PhysicalOffset // of the message that its producer has sent; 0 without a message group
	size   int
	job    jobID // only if the choice is WithResent
}

// A jobID is the same for all dead letters of one message, which has one for each time that it has died.
type jobID [sha256.Size]byte

// jobOf includes the body, because a producer may give the ids of one message to another.
func jobOf(letter *message.Ext) jobID {
	first, _ := letter.Properties.Get(retries.PropOriginID)
	return sha256.Sum256(fmt.Appendf(nil, "%q %q %q %x", admin.OriginTopic(letter), admin.MessageID(letter), first, sha256.Sum256(letter.Body)))
}

// Topic returns the topic that the copy goes to.
func (p Planned) Topic() string { return cmp.Or(p.route.RetryTopic, p.route.origin) }

// A route is the way of the dead letters that are in one queue and have come from one topic.
type route struct {
	queue                admin.QueueRef
	origin               string
	redelivery.RetryPath // zero if they go to their topic
}

// PlanResend returns the plan to give the chosen dead letters to their group alone, through its retry topic.
// With toTopic they go to their topic instead, where every group gets them. It changes nothing, and fails if
// one of them cannot be delivered.
func PlanResend(ctx context.Context, a *admin.Admin, c DeadLetterChoice, toTopic bool) (*Resend, error) {
	r := &Resend{group: c.Group, toTopic: toTopic, again: c.WithResent || len(c.IDs) > 0}
	type source struct {
		queue  admin.QueueRef
		origin string
	}
	routes := make(map[source]*route)
	var err error
	r.Outcome, err = Each(ctx, a, c, func(d DeadLetter) (err error) {
		key := source{d.Queue, admin.OriginTopic(&d.Ext)}
		if routes[key] == nil {
			key.origin = strings.Clone(key.origin)
			if routes[key], err = r.findRoute(ctx, a, route{queue: key.queue, origin: key.origin}, d); err != nil {
				return err
			}
		}
		p := Planned{
			OffsetID: d.MsgID(), MessageID: strings.Clone(admin.MessageID(&d.Ext)), WasResent: d.Resent > 0,
			route: routes[key], offset: d.QueueOffset, at: d.PhysicalOffset, sentAt: sentAt(&d.Ext), size: len(d.Body),
		}
		if c.WithResent {
			p.job = jobOf(&d.Ext)
		}
		r.Letters = append(r.Letters, p)
		return nil
	})
	if r.Withheld > 0 {
		r.Caveats = append(r.Caveats, r.WithheldNote())
	}
	if c.WithResent {
		r.dropRepeatedJobs()
	}
	// A message that was resent and has failed again has died after the later ones of its message group.
	slices.SortStableFunc(r.Letters, func(x, y Planned) int {
		return cmp.Or(cmp.Compare(x.route.queue.BrokerName, y.route.queue.BrokerName), cmp.Compare(x.sentAt, y.sentAt))
	})
	return r, err
}

// dropRepeatedJobs leaves out a resent dead letter if the plan has another of its message, which the group
// would otherwise get twice. One that was not resent always stays.
func (r *Resend) dropRepeatedJobs() {
	kept := make(map[jobID]Planned)
	for _, p := range r.Letters {
		if earlier, ok := kept[p.job]; !ok || earlier.WasResent {
			kept[p.job] = p
		}
	}
	r.Letters = slices.DeleteFunc(r.Letters, func(p Planned) bool { return p.WasResent && kept[p.job].OffsetID != p.OffsetID })
}

// SkipResent leaves out the dead letters that were resent before, also if their ids were given.
func (r *Resend) SkipResent() {
	planned := len(r.Letters)
	r.Letters, r.again = slices.DeleteFunc(r.Letters, func(p Planned) bool { return p.WasResent }), false
	r.LeftOut += int64(planned - len(r.Letters))
}

func sentAt(letter *message.Ext) message.PhysicalOffset {
	if MessageGroup(letter) == "" {
		return 0
	}
	id, _ := letter.Properties.Get(retries.PropOriginID)
	if _, at, err := message.ParseOffsetID(id); err == nil {
		return at
	}
	return letter.PhysicalOffset
}

func (r *Resend) findRoute(ctx context.Context, a *admin.Admin, way route, d DeadLetter) (*route, error) {
	if way.origin == "" {
		return nil, phrase.Errorf("dead letter %s does not name its topic: it has no property %s", d.MsgID(), admin.PropRetryTopic)
	}
	if !r.toTopic {
		config, err := redelivery.ExistingGroup(ctx, a, way.queue, r.group)
		if err != nil {
			return nil, err
		}
		if way.RetryPath, err = redelivery.FindRetryPath(ctx, a, way.queue, &config, way.origin, &d.Ext); err != nil {
			return nil, err
		}
	}
	isNoted := func(p phrase.Phrase) bool { return p.String() == way.Caveat.String() }
	if !way.Caveat.IsZero() && !slices.ContainsFunc(r.Caveats, isNoted) {
		r.Caveats = append(r.Caveats, way.Caveat)
	}
	return &way, redelivery.CheckOrigin(ctx, a, way.queue, way.origin, way.RetryPath)
}

// resendBytes bounds the bodies of one request, so that the broker responds in time.
const resendBytes = 4 << 20

// Run carries out a plan up to the first error, and tells sent of each dead letter that it has sent. One that
// somebody else has resent meanwhile is skipped, and counts as LeftOut.
func (r *Resend) Run(ctx context.Context, a *admin.Admin, sent func(Planned) error) error {
	run := resendRun{Resend: r, a: a, sent: sent, sender: sending.NewSender(a, nil), resends: NewResends(a, r.group)}
	for left := r.Letters; len(left) > 0; {
		n, size := 1, left[0].size
		for n < min(len(left), letterwire.MaxResend) && size < resendBytes && left[n].route.queue.Addr == left[0].route.queue.Addr {
			n, size = n+1, size+left[n].size
		}
		if err := run.sendBatch(ctx, left[:n]); err != nil {
			return err
		}
		left = left[n:]
	}
	return nil
}

type resendRun struct {
	*Resend
	a       *admin.Admin
	sent    func(Planned) error
	sender  *sending.Sender
	resends *Resends
}

// sendBatch resends dead letters of one broker.
func (r *resendRun) sendBatch(ctx context.Context, batch []Planned) error {
	if r.toTopic {
		n, err := r.sendCopies(ctx, batch)
		if n == 0 {
			return err
		}
		// After an interrupt too, or the next call would repeat what was sent.
		if _, markErr := r.ask(context.WithoutCancel(ctx), batch[:n]); !ownreq.MayBeUnknown(markErr) {
			err = errors.Join(err, markErr)
		}
		return err
	}
	done, err := r.ask(ctx, batch)
	if ownreq.IsUnknown(err) {
		_, err = r.sendCopies(ctx, batch)
		return err
	}
	if err != nil {
		return err
	}
	for _, p := range batch {
		if slices.Contains(done.Skipped, p.at) {
			r.LeftOut++
		} else if err := r.sent(p); err != nil {
			return err
		}
	}
	return nil
}

func (r *resendRun) ask(ctx context.Context, batch []Planned) (letterwire.Resent, error) {
	moves := admin.Map(batch, func(p Planned) letterwire.LetterMove { return letterwire.LetterMove{At: p.at, To: p.route.RetryTopic} })
	return ownreq.ResendDeadLetters.Call(ctx, r.a.Invoke, batch[0].route.queue.Addr, letterwire.Resend{Group: r.group, Letters: moves, Again: r.again})
}

// sendCopies reads the dead letters and sends their copies. It returns with how many it is done.
func (r *resendRun) sendCopies(ctx context.Context, batch []Planned) (done int, err error) {
	letters, readErr := r.reread(ctx, batch)
	var wanted []int // indexes of letters
	for i, d := range letters {
		if !r.again && r.Doubt == nil {
			if last, _ := r.resends.Last(ctx, d); last != 0 { // a duplicate loses nothing
				continue
			}
		}
		wanted = append(wanted, i)
	}
	n, err := r.sendWanted(ctx, batch, letters, wanted)
	done = len(letters)
	if n < len(wanted) {
		done = wanted[n]
	}
	r.LeftOut += int64(done - n)
	for _, i := range wanted[:n] {
		if sentErr := r.sent(batch[i]); sentErr != nil {
			return done, errors.Join(err, sentErr)
		}
	}
	return done, cmp.Or(err, readErr)
}

// sendWanted returns how many of the wanted dead letters it has sent before an error.
func (r *resendRun) sendWanted(ctx context.Context, batch []Planned, letters []DeadLetter, wanted []int) (int, error) {
	if r.toTopic {
		return r.sender.SendAll(ctx, admin.Map(wanted, func(i int) sending.Outgoing {
			c := admin.FreshCopy(&letters[i].Ext, batch[i].route.origin)
			c.Properties = c.Properties.Set(letterwire.PropResentFrom, letters[i].MsgID())
			return sending.Outgoing{Message: *c}
		}))
	}
	for n, i := range wanted {
		d, way := letters[i], batch[i].route
		if err := redelivery.SendCopy(ctx, r.a, redelivery.Redelivery{Message: d.Ext, Queue: d.Queue, Group: r.group, Topic: way.origin, RetryPath: way.RetryPath}); err != nil {
			return n, err
		}
	}
	return len(wanted), nil
}

// reread returns the dead letters of a batch, up to an error. It reads the neighbours in a queue together.
func (r *resendRun) reread(ctx context.Context, batch []Planned) (letters []DeadLetter, _ error) {
	for len(letters) < len(batch) {
		left, n := batch[len(letters):], 1
		first := left[0]
		for n < len(left) && left[n].route.queue == first.route.queue && left[n].offset == first.offset+message.QueueOffset(n) {
			n++
		}
		q := admin.Queue{QueueRef: first.route.queue, MinOffset: int64(first.offset), MaxOffset: int64(first.offset) + int64(n)}
		found := make(map[string]message.Ext)
		for m, err := range reading.Read(ctx, r.a, q, reading.Filter{}) {
			if err != nil {
				return letters, err
			}
			found[m.MsgID()] = m
		}
		for _, p := range left[:n] {
			m, isThere := found[p.OffsetID]
			d := DeadLetter{Ext: m, Queue: q.QueueRef}
			if !isThere { // the broker has moved it
				var err error
				if d, err = ByID(ctx, r.a, r.group, p.OffsetID); err != nil {
					return letters, err
				}
			}
			letters = append(letters, d)
		}
	}
	return letters, nil
}
