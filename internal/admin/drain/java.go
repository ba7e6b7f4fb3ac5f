package drain

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/admin/spread"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// This file drains a Java broker, which knows nothing of a drain. The command does all of it:
//
//  1. It withdraws the broker from the producers' routes, again and again. The broker still stores
//     what they send, so no send fails.
//  2. It counts from outside until the broker has been calm for drainwire.Grace: nothing waits, the
//     commit log does not grow, and no producer can have got a route to it.
//  3. It closes the broker, which saves that, and counts once more.
//
// A closed broker rejects a consumer's send-back. rocketmq-client-go up to 2.1.2 takes that for a
// success, and the retry is lost. So the broker is never left closed while a message waits there.

const (
	javaInterval = 5 * time.Second
	// timersStandstill is for how long no timer must have fired before the rest count as far. Java does not tell their times.
	timersStandstill = 5 * time.Minute
)

// JavaLapses says what becomes of the drain of a Java broker that is not finished.
const JavaLapses = "Producers may return to a Java broker while no command waits; repeat it with a longer --wait"

// A javaDrain is what one command knows of the Java broker that it drains or looks at.
type javaDrain struct {
	env  Env
	name string

	began     time.Time            // zero: the command only looks
	calmSince time.Time            // zero: the last count was not calm
	routedAt  time.Time            // when a producer last could get a route to the broker
	grewAt    time.Time            // when its commit log last grew
	readAt    map[string]time.Time // by group, when its offsets last moved
	sentAt    map[string]time.Time // by topic, when a producer last ignored its route

	last        *count
	disturbed   bool  // something has happened since the count before the last
	routesErr   error // of the last look at the name servers
	members     javaMembers
	mustReopen  bool
	beganAsLast bool // no other broker took sends when the drain began, which takes force
	isNeeded    bool // since then, the last other broker has stopped taking them
}

// javaDrainOf returns nil for a master that is Gantry.
func javaDrainOf(ctx context.Context, env Env, master admin.Broker) (*javaDrain, error) {
	config, err := env.Config(ctx, master.Addr)
	if err != nil || admin.IsGantry(config) {
		return nil, err
	}
	return &javaDrain{env: env, name: master.Name, readAt: make(map[string]time.Time), sentAt: make(map[string]time.Time)}, nil
}

// isWithdrawnJava reports whether a broker is Java's and in no producer's route. One that does not tell is taken not to be.
func isWithdrawnJava(ctx context.Context, env Env, b admin.Broker) bool {
	if j, _ := javaDrainOf(ctx, env, b); j == nil {
		return false
	}
	routed, err := isRouted(ctx, env, b.Name)
	return !routed && err == nil
}

// begin continues from the first look. It changes nothing unless the command can also finish the drain.
func (j *javaDrain) begin(ctx context.Context, d Status, force bool) (Status, error) {
	err := errors.Join(j.routesErr, j.checkNameServers(j.last.Config), checkMayConfigure(ctx, j.env, j.members.running))
	if err == nil && !force && !d.Draining && len(d.Unknown) > 0 {
		err = errors.New("see what is unknown above")
	}
	if err != nil {
		return d, fmt.Errorf("%w, and nothing was changed: %v", admin.ErrRefused, err)
	}
	now := time.Now()
	j.began, j.routedAt, j.grewAt = now, now, now
	j.beganAsLast = d.has(drainwire.LastBroker)
	return j.advance(ctx, force), nil
}

// advance takes the drain one step further. It is Done only if all members are closed.
func (j *javaDrain) advance(ctx context.Context, force bool) Status {
	// When the other brokers have failed, an operator gives this one back. Withdrawing it again would fail all sends.
	if !j.isNeeded {
		j.withdraw(ctx)
	} else if routed, _ := isRouted(ctx, j.env, j.name); routed {
		return Status{Broker: j.name, Java: true, Items: []Item{}, java: j}
	}
	d := j.look(ctx, force)
	j.isNeeded = d.has(drainwire.LastBroker) && !j.beganAsLast
	if d.Done && j.members.anyOpen && j.wasRoutedDuringCount(ctx) {
		j.disturbed = true
		d = j.look(ctx, force)
	}
	if d.Done && j.members.anyOpen {
		err := setWritable(ctx, j.env, j.members.running, false)
		if d = j.look(ctx, force); err != nil || j.members.anyOpen {
			d.addUnknown(errors.Join(fmt.Errorf("not every replica of %s has taken %s", j.name, admin.SettingPermission), err))
		}
		j.mustReopen = !d.Done
	}
	hasMessages := slices.ContainsFunc(d.Items, func(i Item) bool { return i.Waits && i.Count > 0 })
	if !d.Done && (j.mustReopen || hasMessages && j.members.anyClosed) {
		d.addUnknown(j.reopen(context.WithoutCancel(ctx))) // also if the command is interrupted
	}
	return d
}

func (d Status) has(kind drainwire.Kind) bool {
	return slices.ContainsFunc(d.Items, func(i Item) bool { return i.Kind == kind })
}

// wasRoutedDuringCount reports whether a producer may have got a route to the broker since the last count
// began. Closing the broker would hide that, and Java stores most sends even then.
func (j *javaDrain) wasRoutedDuringCount(ctx context.Context) bool {
	table, err := j.env.TopicConfigs(ctx, j.last.Addr)
	routed, routesErr := isRouted(ctx, j.env, j.name)
	return err != nil || routesErr != nil || routed || table.DataVersion != j.last.Version
}

// look is Look for a drain that has begun. A failure, as in a failover, is an unknown.
func (j *javaDrain) look(ctx context.Context, force bool) Status {
	d, err := look(ctx, j.env, j.name, force, j)
	if err != nil {
		j.calmSince = time.Time{}
		d = Status{Broker: j.name, Draining: true, Java: true, Items: []Item{}, java: j}
		d.addUnknown(err)
	}
	return d
}

// addUnknown does nothing if err is nil.
func (d *Status) addUnknown(err error) {
	if err != nil {
		d.Done, d.Unknown = false, append(d.Unknown, strings.Split(err.Error(), "\n")...)
	}
}

// withdraw is repeated, because a name server forgets it when it restarts, or when the broker's topics or master change.
func (j *javaDrain) withdraw(ctx context.Context) {
	routed, err := isRouted(ctx, j.env, j.name)
	j.routesErr = admin.JoinDistinct(err, setRouted(ctx, j.env, j.name, false))
	if routed || j.routesErr != nil {
		j.disturbed, j.routedAt = true, time.Now()
	}
}

// reopen makes the master register as writable, so the broker is withdrawn again at once.
func (j *javaDrain) reopen(ctx context.Context) error {
	err := setWritable(ctx, j.env, j.members.running, true)
	j.withdraw(ctx)
	j.mustReopen = err != nil || j.members.err != nil // a replica that is away may return closed
	if err != nil {
		return fmt.Errorf(`%s may be read-only and reject retries; if this stays, run "gantry cluster undrain %s": %w`, j.name, admin.ShellWord(j.name), err)
	}
	return nil
}

// inventory stands in for that of a Gantry broker.
func (j *javaDrain) inventory(ctx context.Context, master admin.Broker, l admin.Listing, elsewhere drainwire.Readers) (drainwire.Inventory, error) {
	c, err := countAt(ctx, j.env, master, elsewhere)
	if err != nil {
		return drainwire.Inventory{}, fmt.Errorf("broker %s: %w", j.name, err)
	}
	j.members.look(ctx, j.env, master, c.Config, l)
	all := drainwire.Inventory{Mode: drainwire.On, Items: slices.Clone(c.items)}
	if !j.began.IsZero() {
		j.compare(j.last, c)
		j.last, all.Since = c, j.began.UnixMilli()
		for i, item := range all.Items {
			all.Items[i].Abandoned = item.Abandoned && !j.mayBeRead(item)
		}
		return all, nil
	}
	routed, err := isRouted(ctx, j.env, j.name)
	if !routed && err == nil && admin.IsWritable(c.Config) {
		// A topic that has changed since an interrupted drain is writable again, so its producers have returned.
		routed, err = isAnyRouted(ctx, j.env, j.name, c.ApplicationsTopics())
	}
	j.last, j.routesErr = c, err
	if routed || err != nil {
		all.Mode = drainwire.Off
	}
	return all, nil
}

// compare notes what has happened between two counts.
func (j *javaDrain) compare(was, is *count) {
	const entryStart = "bootTimestamp"
	now := time.Now()
	// A master registers a topic that has changed as writable, unless it is closed. A look at the
	// name servers would miss that, because the other topics stay withdrawn.
	if is.Addr != was.Addr || is.Runtime[entryStart] != was.Runtime[entryStart] || is.Version != was.Version && admin.IsWritable(is.Config) {
		j.disturbed, j.routedAt = true, now
	}
	if is.Runtime[entryLogEnd] != was.Runtime[entryLogEnd] {
		j.disturbed, j.grewAt = true, now
	}
	for topic, groups := range is.Offsets {
		for group, offsets := range groups {
			if !maps.Equal(offsets, was.Offsets[topic][group]) {
				j.readAt[group] = now
			}
		}
	}
	for topic, n := range is.stored {
		if n > was.stored[topic] && now.Sub(j.routedAt) > drainwire.MaxGrace && is.IsUsers(topic) && !was.mayDeliverTo(topic) {
			j.sentAt[topic] = now
		}
	}
}

// mayDeliverTo reports whether the broker itself may add a message to a topic.
func (c *count) mayDeliverTo(topic string) bool {
	return slices.ContainsFunc(c.items, func(i drainwire.Item) bool {
		return (i.Kind == drainwire.Timers || i.Kind == drainwire.Transactions) && (i.Topic == "" || i.Topic == topic)
	})
}

// mayBeRead reports whether a group without members may have consumers all the same. Those behind
// Apache's separate proxy are no members at the broker, and only their offsets show them.
func (j *javaDrain) mayBeRead(i drainwire.Item) bool {
	return (i.Kind == drainwire.Lag || i.Kind == drainwire.Retries) && !i.Missing && time.Since(j.readAt[i.Group]) < drainwire.Grace
}

// amend adds to a look what only the command knows. One count alone is never Done.
func (j *javaDrain) amend(d *Status, master admin.Broker, force bool) {
	d.Java, d.java = true, j
	d.addUnknown(errors.Join(j.routesErr, j.checkNameServers(j.last.Config), j.members.err))
	for i := range d.Items {
		j.explain(&d.Items[i], master, force)
	}
	if j.last.discoversNameServers() {
		d.Items = append(d.Items, Item{Item: drainwire.Item{Kind: drainwire.Uncounted}, What: phrase.Of("unknown name servers"), Blocks: !force,
			Remedy: phrase.Of("The broker looks its name servers up, and does not tell them. One that this command does not know would still send producers here. Check that --namesrv has them all, then use --force.")})
	}
	for _, topic := range slices.Sorted(maps.Keys(j.sentAt)) {
		if time.Since(j.sentAt[topic]) < drainwire.Grace {
			d.Items = append(d.Items, Item{Item: drainwire.Item{Kind: drainwire.Sends, Topic: topic}, What: phrase.Of("sends"), Waits: true, Stuck: true, Blocks: true,
				Remedy: phrase.Of("Producers of %s ignore their route. Give the clients of a proxy in this broker another endpoint, and take the broker out of the topic's order configuration.", topic)})
		}
	}
	waits := slices.ContainsFunc(d.Items, func(i Item) bool { return i.Waits })
	left := drainwire.Grace
	switch {
	case waits || j.disturbed || len(d.Unknown) > 0 || j.began.IsZero():
		j.calmSince, j.disturbed = time.Time{}, false
	case j.calmSince.IsZero():
		j.calmSince = time.Now()
	default:
		left -= time.Since(j.calmSince)
	}
	if d.Draining && !waits && left > 0 {
		d.Items = append(d.Items, judge(drainwire.Item{Kind: drainwire.Sends, WaitMs: left.Milliseconds()}, master, drainwire.On, force))
	}
	d.Done = d.Draining && len(d.Unknown) == 0 && !slices.ContainsFunc(d.Items, func(i Item) bool { return i.Blocks })
}

// explain replaces the fixes that need a Gantry broker.
func (j *javaDrain) explain(i *Item, master admin.Broker, force bool) {
	switch {
	case i.Kind == drainwire.NoReader:
		i.stick(phrase.Of("No group is known to read %s. Start its consumers, or delete it on this broker.", i.Topic),
			admin.CommandLine("topic delete", i.Topic, "--broker", master.Name, "--force"))
	case i.Kind == drainwire.Timers && i.Level == 0 && !j.began.IsZero() && time.Since(j.grewAt) > timersStandstill:
		i.stick(phrase.Of("A Java broker does not tell when its timers are due. Leave it running until then, or stop it and take its directory over; no producer uses it any more."))
	case i.Kind == drainwire.Transactions && i.Abandoned:
		i.stick(phrase.Of("No producer of group %s is connected to end its transactions in %s. Start one, or wait until the broker abandons them after its last check.", i.Group, i.Topic))
	case i.Kind == drainwire.GRPCClients:
		i.Blocks = !force
		i.advise(phrase.Of("A proxy in this broker has gRPC clients, and sends all their messages here. Give them another endpoint first."))
	case i.EndsByItself() && i.Topic == "" && i.Level == 0: // it has no name because Java tells none
		i.advise(phrase.Of("It ends by itself."))
	}
}

// end gives the broker its producers back.
func (j *javaDrain) end(ctx context.Context, master admin.Broker, l admin.Listing) error {
	config, err := j.env.Config(ctx, master.Addr)
	if err != nil {
		return err
	}
	if !admin.IsWritable(config) {
		if err := j.checkGroupsHaveOffsets(ctx); err != nil {
			return err
		}
	}
	j.members.look(ctx, j.env, master, config, l)
	if err := setWritable(ctx, j.env, j.members.running, true); err != nil {
		return err // producers must not return to a broker that rejects their consumers' retries
	}
	// That makes all its topics writable, also the read-only ones, until the master registers them again.
	routesErr := setRouted(ctx, j.env, j.name, true)
	err = setPermission(ctx, j.env, master.Addr, admin.PermissionOf(config)|remoting.PermWrite)
	if err = errors.Join(err, routesErr, j.checkNameServers(config), j.members.err); err != nil {
		return fmt.Errorf("the drain of %s may not have ended everywhere, so repeat the command: %v", j.name, err)
	}
	return nil
}

// checkGroupsHaveOffsets refuses to open a broker at which a group would skip the first new messages. It lets
// pass what it cannot find out, because the way back is needed most when the other brokers have failed.
func (j *javaDrain) checkGroupsHaveOffsets(ctx context.Context) error {
	p, err := j.env.PrepareSpread(ctx, spread.Request{Broker: j.name, NoNewTopics: true})
	if err != nil {
		return ctx.Err()
	}
	if group, topic, ok := p.SkippingGroup(); ok {
		return fmt.Errorf("%w, and nothing was changed: group %s has no offsets in %s at %s, and would skip new messages there; first run %q",
			admin.ErrRefused, group, topic, j.name, admin.CommandLine("cluster spread", j.name, "--no-new-topics"))
	}
	return nil
}

// discoversNameServers reports whether a Java broker gets its name servers from an address server or from DNS.
func (c *count) discoversNameServers() bool {
	return len(admin.SplitAddrs(c.Config[settings.NameServers])) == 0 || c.isOn("fetchNameSrvAddrByDnsLookup")
}

// checkNameServers fails if the broker has name servers that the command lacks. It compares only their
// number, since the broker may know them by other addresses.
func (j *javaDrain) checkNameServers(config map[string]string) error {
	if its := admin.Distinct(admin.SplitAddrs(config[settings.NameServers]), strings.Compare); len(its) > len(j.env.NameServers()) {
		return fmt.Errorf("broker %s registers with the name servers %s; give all of them with --namesrv", j.name, strings.Join(its, ";"))
	}
	return nil
}
