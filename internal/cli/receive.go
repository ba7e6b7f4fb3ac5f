package cli

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/base/memlimit"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/human"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// positionTimeout bounds the time in which a new group is given its beginning.
const positionTimeout = 5 * time.Second

func (a *app) receive() *cobra.Command {
	var cf clientFlags
	cmd := &cobra.Command{
		Use:     "receive TOPIC",
		Aliases: []string{"consume"},
		Short:   "Consume messages of a topic and print them",
		Long: `Joins a consumer group, prints the messages of the topic as they come, and
consumes them: the group continues after them the next time. A new group that
--group names starts where an application's would: at the oldest message, unless
messages have expired and another group reads the topic. The default group starts
with the messages stored from now on. The messages of a queue come in order, and to
one member of the group at a time. Each shows its own properties; -v adds those
that clients and brokers have set. A group that the command creates for a FIFO
topic is ordered by queue, as after an application's first receive.

A group that an application uses is only inspected, as with --peek: the command prints what
the group has yet to consume, and takes nothing from it. That is a group with another kind of
member, with subscription.conflict=wait, or which an application has read last.
--join consumes in such a group all the same.

With --pop any number of members share all queues, in no order (RocketMQ 5). A message
is acknowledged when it is printed; otherwise it is delivered again after --invisible.

Ends with Ctrl-C, after -n messages, or when --idle passes without one; exits with
1 when there was none. A pull that a broker rejects is reported and repeated; if it
still fails when --idle has passed, the exit code is 3.`,
		Example: "  gantry receive Orders --oneline\n  gantry receive Orders --group audit --tag 'new || paid'\n  gantry receive Orders --from-earliest --idle 3s --body-only | jq .",
	}
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	f := cmd.Flags()
	f.SortFlags = false
	group := f.StringP("group", "g", metadata.ReceiveGroup, "consumer group `NAME`; the default one is left out of lag, alerts and traces")
	fromEarliest := f.Bool("from-earliest", false, "a new group begins with the messages that are there")
	n := f.IntP("number", "n", 0, "stop after `N` messages; 0 means never")
	idle := verbs.Durations{}.Flag(f, "idle", 0, "stop when no message came for this long (5s, 1m); 0 means never")
	form := verbs.StreamFormFlags(cmd)
	tag := f.String("tag", "", "only messages with one of these tags, `\"a || b\"`")
	sql := f.String("sql", "", "only messages whose properties meet this SQL92 `condition`")
	peek := f.Bool("peek", false, "print what the group has yet to consume, and take nothing from it")
	join := f.Bool("join", false, "join the group even if an application uses it; its other members then miss these messages")
	byPop := f.Bool("pop", false, "take single messages from all queues, and acknowledge each")
	invisible := verbs.Durations{}.Flag(f, "invisible", time.Minute, "with --pop: hide a message from other members for this long")
	cf.add(cmd)
	return runs(cmd, func(ctx context.Context, args []string) error {
		switch {
		case *n < 0:
			return usagef("-n %d is negative", *n)
		case *tag != "" && *sql != "":
			return usagef("--tag and --sql exclude each other")
		case *peek && *join:
			return usagef("--peek and --join exclude each other")
		case *group == "":
			return usagef("--group is empty")
		case cmd.Flags().Changed("invisible") && !*byPop:
			return usagef("--invisible needs --pop")
		case *invisible < time.Second || *invisible > popwire.MaxInvisible:
			return usagef("--invisible %s is not between 1s and 72h", human.Duration(*invisible))
		}
		defer memlimit.Find(0).RaiseHeapFloor()() // little is kept, so the collector would run after every few thousand messages
		began := a.now()
		expr := client.Expression{Text: *tag}
		if *sql != "" {
			expr = client.SQL(*sql)
		}
		cf.idSuffix = receiveSuffix(args[0], expr, *byPop)
		c, err := a.connect(&cf)
		if err != nil {
			return err
		}
		defer c.Close()
		// A consumer waits for a topic that does not exist yet; a person
		// wants to know that they mistyped it.
		_, err = c.Route(ctx, args[0])
		if err == nil || admin.HasCode(err, remoting.CodeTopicNotExist) {
			if missing := admin.New(c).CheckVanished(ctx, admin.Reach{Topic: args[0]}); missing != nil {
				a.note("messages may be missing: %v", missing)
			}
		}
		if err != nil {
			return unanswered(withTopicHint(ctx, c, args[0], err))
		}
		probe, sign := groupProbe{c, *group, args[0], cf.idSuffix}, ""
		start := probe.start(ctx)
		if start.begun == 0 && start.fresh > 0 {
			err = a.checkNewGroup(ctx, probe, *peek && !*fromEarliest)
			if err == nil && !*peek {
				probe.createAsClient(ctx)
			}
		}
		if err == nil && !*peek { // its pull creates the group
			err = checkMayReceive(ctx, c, *group, args[0])
		}
		if admin.HasCode(err, remoting.CodeNoPermission) && !f.Changed("group") {
			err = fmt.Errorf("%w\nreceive needs sub on the topic and on a group, which --group names; \"gantry tail\" needs no group", err)
		}
		if err != nil {
			return unanswered(err)
		}
		a.noteWaits(ctx, c, args[0])
		if *fromEarliest && start.begun > 0 && start.fresh == 0 {
			a.noteBegun(*group, args[0])
		}
		r := &receiver{a: a, form: *form, max: *n, more: make(chan struct{}, 1), done: make(chan struct{}), interrupted: func() bool { return ctx.Err() != nil }}
		opts := client.ConsumerOptions{
			Group: *group, Subscriptions: map[string]client.Expression{args[0]: expr}, RunHandler: r.handle,
			From: remoting.FromLastOffset, FromTime: began,
			// In order, as then messages beyond the last one wanted can stay
			// where they are.
			Orderly: true, CloseGrace: time.Millisecond, PullRefused: r.pullRefused,
		}
		switch {
		case *fromEarliest:
			opts.From, opts.FromTime, opts.FromStrict = remoting.FromFirstOffset, time.Time{}, true
		case *group == metadata.ReceiveGroup && start.begun == 0:
			// By time and not the end: a queue may be found, and even made,
			// only after the first messages for it were sent.
			opts.From, opts.FromStrict = remoting.FromTimestamp, true
		case *group == metadata.ReceiveGroup:
			opts.From = remoting.FromTimestamp
		}
		begin := func() {
			position(ctx, c, opts, args[0])
			if a.terminal && caughtUp(ctx, c, *group, args[0]) && !r.printed() {
				a.note("group %s has consumed everything in %s, or began at its end; waiting for new messages (Ctrl-C stops).\n"+
					"To read the topic from its beginning, take a new group: --group NAME --from-earliest", *group, args[0])
			}
		}
		consume := func(alone context.Context) {
			if *byPop {
				p := popper{receiver: r, c: c, req: remoting.PopMessageRequest{
					ConsumerGroup: *group, Topic: args[0], QueueID: -1, InvisibleTime: invisible.Milliseconds(), Exp: expr.Text, ExpType: cmp.Or(expr.Type, remoting.ExpressionTag),
				}}
				p.announce(ctx)
				begin()
				p.run(alone, *idle)
				p.checkTopic(ctx)
				return
			}
			cons, err := client.NewConsumer(ctx, c, opts)
			if err != nil {
				r.fail(err)
				return
			}
			begin()
			r.wait(alone, *idle)
			if err := cons.Close(); err != nil && r.printed() {
				a.note("messages that were printed may be delivered again: %v", err)
			}
			if r.err == nil && (*n == 0 || r.count < *n) {
				r.err = r.stillRefused(ctx, c, client.PullRequest{Group: *group, Expression: expr, Max: 1})
			}
		}
		switch {
		case *join:
			consume(ctx)
		case !*peek:
			if sign = probe.sign(ctx); sign == "" {
				sign = probe.whileAlone(ctx, consume)
			}
		}
		if (*peek || sign != "") && !r.hasEnded() {
			if sign != "" {
				a.note("group %s %s, so this only looks at what it has yet to consume; --join consumes as a member", *group, sign)
			}
			a.noteFreshQueues(*group, start, opts)
			r.peek(ctx, admin.New(c), args[0], *group, reading.Filter{From: opts.FromTime, AsNewConsumer: !opts.FromStrict, Expression: expr}, *idle)
		}
		return r.outcome()
	})
}

// checkMayReceive returns an error if the topic has no route, or if a broker rejects the
// user, or all reject the group: a consumer would try again for ever.
func checkMayReceive(ctx context.Context, c *client.Client, group, topic string) error {
	route, err := c.Route(ctx, topic)
	if err != nil || len(route.ReadQueues()) == 0 {
		return err
	}
	q := route.ReadQueues()[0]
	_, committed, err := c.CommittedOffset(ctx, group, q)
	if err == nil && !committed {
		_, err = c.MinOffset(ctx, q)
	}
	if admin.HasCode(err, remoting.CodeNoPermission) {
		return err
	}
	for _, broker := range route.Brokers() {
		_, err = c.Pull(ctx, client.PullRequest{Group: group, Queue: remoting.MessageQueue{Topic: topic, BrokerName: broker, QueueID: ops.ProbeQueue}})
		if !admin.HasCode(err, remoting.CodeNoPermission) && !admin.HasCode(err, remoting.CodeSubscriptionGroupNotExist) {
			return nil
		}
	}
	return err
}

// noteWaits says what receive has to wait for: the permission to read the topic, and
// masters, which alone lock queues or answer pops.
func (a *app) noteWaits(ctx context.Context, c *client.Client, topic string) {
	route, err := c.Route(ctx, topic)
	if err != nil {
		return
	}
	if len(route.ReadQueues()) == 0 {
		a.note("topic %q has no queue that may be read, so nothing comes; \"gantry topic describe\" shows its permissions", topic)
	}
	for _, broker := range route.Brokers() {
		if _, err := route.Master(broker); err != nil {
			a.note("%q has no master, so its queues wait; \"gantry tail\" reads at a slave", broker)
		}
	}
}

// position commits where a new group begins, for all queues of the topic. The
// consumer may be at its end before it has come to all of them, and the next one
// must not take what is there then for the beginning; so it continues after Ctrl-C.
// What fails here is left to the consumer, which asks for the same.
func position(ctx context.Context, c *client.Client, opts client.ConsumerOptions, topic string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), positionTimeout)
	defer cancel()
	route, err := c.Route(ctx, topic)
	if err != nil {
		return
	}
	_ = admin.AtOnce(route.ReadQueues(), func(q remoting.MessageQueue) error { // first offsets that come together share a save
		if _, ok, err := c.CommittedOffset(ctx, opts.Group, q); ok || err != nil {
			return err
		}
		offset, err := firstOffset(ctx, c, opts, q)
		if err != nil {
			return err
		}
		return c.CommitOffset(ctx, opts.Group, q, offset)
	})
	// A broker that crashes before it has saved the offsets would take the group for a new one again.
	asked := make(map[string]bool)
	for _, q := range route.ReadQueues() {
		if !asked[q.BrokerName] {
			asked[q.BrokerName] = true
			_ = c.SaveOffsets(ctx, opts.Group, q) // the broker also saves them every few seconds
		}
	}
}

// firstOffset returns where a group without an offset begins a queue.
func firstOffset(ctx context.Context, c *client.Client, opts client.ConsumerOptions, q remoting.MessageQueue) (int64, error) {
	if opts.From == remoting.FromFirstOffset {
		return c.MinOffset(ctx, q)
	}
	if !opts.FromStrict {
		if offset, ok, err := c.ConsumerOffset(ctx, opts.Group, q); ok || err != nil {
			return offset, err
		}
	}
	return c.SearchOffset(ctx, q, opts.FromTime)
}

// caughtUp reports whether a group is known to stand at the end of all queues of a topic.
func caughtUp(ctx context.Context, c *client.Client, group, topic string) bool {
	route, err := c.Route(ctx, topic)
	if err != nil {
		return false
	}
	for _, q := range route.ReadQueues() {
		next, _, err := c.CommittedOffset(ctx, group, q)
		if err != nil {
			return false
		}
		if end, err := c.MaxOffset(ctx, q); err != nil || next < end {
			return false
		}
	}
	return true
}

// receiver prints messages until it has enough.
type receiver struct {
	a    *app
	max  int
	form verbs.Form
	more chan struct{} // something was printed
	done chan struct{} // closed when it is enough
	// interrupted says that the user has had enough: nothing more is printed.
	interrupted func() bool

	mu    base.Mutex // is held while a message is printed, and across the pulls of stillRefused
	count int
	text  []byte // memory for a write
	ended bool
	err   error // why a message could not be read or printed
	// refused has the offset of the last pull of each queue that a broker has rejected.
	refused map[remoting.MessageQueue]int64
	notedAt time.Time // of the last note about one
}

func (r *receiver) pullRefused(q remoting.MessageQueue, offset int64, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended || strings.HasPrefix(q.Topic, message.RetryPrefix) && admin.HasCode(err, remoting.CodeTopicNotExist) {
		return
	}
	if r.refused == nil {
		r.refused = make(map[remoting.MessageQueue]int64)
	}
	r.refused[q] = offset
	if time.Since(r.notedAt) >= time.Minute {
		r.notedAt = time.Now()
		r.a.note("%v; trying again", err)
	}
}

// stillRefused repeats the rejected pulls. The consumer cannot tell whether they have recovered,
// because a broker holds a pull that finds nothing.
func (r *receiver) stillRefused(ctx context.Context, c *client.Client, req client.PullRequest) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for req.Queue, req.Offset = range r.refused {
		if _, err := c.Pull(ctx, req); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// handle prints messages, and returns how many. Those beyond the last one wanted stay in their queue.
func (r *receiver) handle(run []message.Ext) (printed int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended || r.interrupted() {
		return 0
	}
	if r.max > 0 {
		run = run[:min(len(run), r.max-r.count)]
	}
	return r.printLocked(run...)
}

// writeSize ends a write of messages. A larger one would keep a slow reader's Ctrl-C waiting.
const writeSize = 16 << 10

// printLocked prints the first of some messages in one write, and returns their number. It ends after the last one wanted, or a failure.
func (r *receiver) printLocked(run ...message.Ext) (n int) {
	r.text = r.text[:0]
	for ; n < len(run) && len(r.text) < writeSize; n++ {
		r.text = r.a.appendInForm(r.text, run[n], r.form)
	}
	if _, err := r.a.Write(r.text); err != nil {
		r.err = err
		r.endLocked()
		return 0
	}
	if r.count += n; r.max > 0 && r.count >= r.max {
		r.endLocked()
	}
	base.Signal(r.more)
	return n
}

// appendInForm appends a message as JSON, or else in a form.
func (a *app) appendInForm(dst []byte, m message.Ext, form verbs.Form) []byte {
	if a.json {
		return a.appendMessage(dst, m, false, a.now().Location())
	}
	return form.Append(dst, &m, a.now().Location(), a.screen)
}

// outcome returns the error that the command ends with.
func (r *receiver) outcome() error { return conclude(unanswered(r.err), r.count == 0) }

func (r *receiver) printed() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.count > 0
}

func (r *receiver) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.endLocked()
	r.err = cmp.Or(r.err, err)
}

func (r *receiver) hasEnded() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.ended || r.interrupted()
}

func (r *receiver) endLocked() {
	if !r.ended {
		r.ended = true
		close(r.done)
	}
}

// wait returns when it is enough.
func (r *receiver) wait(ctx context.Context, idle time.Duration) {
	var timeout <-chan time.Time
	for {
		if idle > 0 {
			timeout = time.After(idle)
		}
		select {
		case <-r.more:
		case <-r.done:
			return
		case <-ctx.Done():
			return
		case <-timeout:
			if r.endIfIdle() {
				return
			}
		}
	}
}

// endIfIdle ends the receiver unless a message was printed meanwhile. A slow reader of the
// output can hold up one message for longer than the idle time.
func (r *receiver) endIfIdle() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.more) == 0 {
		r.endLocked()
	}
	return r.ended
}
