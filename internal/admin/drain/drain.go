// Package drain takes a broker out of its cluster without losing a message.
//
// Look says what still waits at a broker and what only that broker has. Start withdraws the broker from
// its producers, Await waits until it can be switched off, and Cancel gives it its producers back.
//
// A Gantry broker drains by itself and reports what it has left. A Java broker knows nothing of a drain,
// so this package withdraws it and counts its messages from outside for as long as Await runs.
package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/compare"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/drainwire"
	"github.com/gantrymq/gantry/remoting"
)

// A Status is how far a broker is from being switched off.
type Status struct {
	Broker   string `json:"brokerName"`
	Draining bool   `json:"draining"`
	Since    int64  `json:"sinceTimestamp,omitempty"`
	Items    []Item `json:"items"`
	// Unknown has what could not be found out. A broker with an unknown is never done.
	Unknown []string `json:"unknown,omitempty"`
	Done    bool     `json:"canSwitchOff"`
	// Unstarted has, if it is done, the groups of the broker that have no members, and no offset anywhere
	// in one of its topics. Nothing says whether they will read that topic, so the drain has not waited for it.
	Unstarted []string `json:"unstartedGroups,omitempty"`
	// Java says that the broker is Java's, which drains only while a command waits for it.
	Java bool `json:"java,omitempty"`
	// OnRoster says that the name server will miss the broker until it is retired.
	OnRoster bool `json:"-"`

	hasServers bool // other servers run in the processes of the broker
	java       *javaDrain
}

// Obstacles returns the items that keep the drain from beginning.
func (d Status) Obstacles() []Item {
	return slices.DeleteFunc(slices.Clone(d.Items), func(i Item) bool {
		return d.Draining || !i.Blocks || !isObstacle(i.Kind)
	})
}

// needsOperator reports whether waiting alone is unlikely to bring the drain any further.
func (d Status) needsOperator() bool {
	return len(d.Unknown) == 0 && !slices.ContainsFunc(d.Items, Item.EndsByItself)
}

// Outline is a text that changes when the drain has come further. It leaves out the times.
func (d Status) Outline() string {
	var b strings.Builder
	for _, i := range d.Items {
		if i.Blocks && (i.Stuck || i.Kind != drainwire.Sends && i.Kind != drainwire.Unsettled) {
			fmt.Fprintln(&b, i.Kind, i.Topic, i.Group, i.Level, i.Count, i.Abandoned, i.Stuck)
		}
	}
	return b.String() + strings.Join(d.Unknown, "\n")
}

// setMode returns when the slaves that a send would wait for have the mode too.
func setMode(ctx context.Context, env Env, name string, mode drainwire.Mode) error {
	master, l, err := env.MasterNamed(ctx, name)
	if err != nil {
		return err
	}
	if j, err := javaDrainOf(ctx, env, master); err != nil {
		return err
	} else if j != nil && mode == drainwire.Off {
		return j.end(ctx, master, l)
	}
	return env.SetMode(ctx, master.Addr, mode)
}

// Cancel gives a broker its producers back. It succeeds for a broker that does not drain.
func Cancel(ctx context.Context, env Env, name string) error {
	return setMode(ctx, env, name, drainwire.Off)
}

// Look says what waits at a broker and what only that broker has, and changes nothing. With
// force the latter does not keep it from being done.
func Look(ctx context.Context, env Env, name string, force bool) (Status, error) {
	return look(ctx, env, name, force, nil)
}

// proxiesTopic is the topic by which Apache's proxies tell each other of their clients. Each broadcasts
// from its end, so no message in it is owed to anybody.
const proxiesTopic = "DefaultHeartBeatSyncerTopic"

// look continues with j, unless that is nil.
func look(ctx context.Context, env Env, name string, force bool, j *javaDrain) (Status, error) {
	master, l, err := env.MasterNamed(ctx, name)
	if err == nil && j == nil {
		j, err = javaDrainOf(ctx, env, master)
	}
	if err != nil {
		return Status{}, err
	}
	d := Status{Broker: name, Items: []Item{}, OnRoster: l.Roster != nil}
	others := slices.DeleteFunc(admin.Leaders(l.Brokers), func(b admin.Broker) bool { return b.Name == name })
	leaving, leavingErr := env.DepartureOf(ctx, name, l.Brokers)
	readers, readersErr := env.ReadersAmong(ctx, others)
	// A broker of any cluster may know further groups. With a second listing, one that has just
	// returned would neither be asked nor missed.
	vanishedErr := l.CheckVanished()
	if err := admin.JoinDistinct(leavingErr, readersErr, vanishedErr); err != nil {
		d.Unknown = strings.Split(err.Error(), "\n")
	}
	var own drainwire.Inventory
	if j != nil {
		own, err = j.inventory(ctx, master, l, readers)
	} else {
		own, err = env.Inventory(ctx, master.Addr, readers)
	}
	if err != nil {
		return Status{}, err
	}
	d.Draining, d.Since = own.Mode == drainwire.On || own.Mode == drainwire.Forced, own.Since
	d.Done = d.Draining && len(d.Unknown) == 0
	own.Items = slices.DeleteFunc(own.Items, func(i drainwire.Item) bool { return i.Topic == proxiesTopic })
	for _, item := range withTopics(leaving, own.Items) {
		judged := judge(item, master, own.Mode, force)
		if judged.Blocks && item.Kind == drainwire.KeyedTopic {
			judged.nameOrderedReaders(leaving.Orders[item.Topic].Readers)
		}
		if judged.Blocks && item.Kind == drainwire.SoleTopic {
			judged.Commands = leaving.HandOvers[item.Topic]
		}
		d.Items, d.Done = append(d.Items, judged), d.Done && !judged.Blocks
	}
	for _, lack := range itemsOfLacks(leaving, own.Mode, force) {
		d.Items, d.Done = append(d.Items, lack), d.Done && !lack.Blocks
	}
	if j != nil {
		j.amend(&d, master, force)
	}
	d.hasServers = slices.ContainsFunc(leaving.Lacks, func(l compare.Lack) bool { return l.Kind == compare.LackServer })
	if d.Done && d.hasServers {
		d.requireControllers(env.JudgeControllersWithout(ctx, name, l.Brokers))
	}
	if d.Done {
		if d.Unstarted, err = unstartedAt(ctx, env, master, others, readers); err != nil {
			return Status{}, err
		}
	}
	slices.SortStableFunc(d.Items, func(a, b Item) int {
		return cmp.Compare(slices.Index(kinds, a.Kind), slices.Index(kinds, b.Kind))
	})
	return d, nil
}

// unstartedAt returns the groups of a broker that have no members, and that are not known to read
// each of its topics.
func unstartedAt(ctx context.Context, env Env, b admin.Broker, others []admin.Broker, elsewhere drainwire.Readers) ([]string, error) {
	h := &catalog.Holdings{Broker: b}
	if err := env.ReadGroups(ctx, h); err != nil {
		return nil, err
	}
	if err := env.ReadTopics(ctx, h); err != nil {
		return nil, err
	}
	topics := h.ApplicationsTopics()
	here, _ := env.ReadersAmong(ctx, []admin.Broker{b}) // a group about which the user may not ask is named too
	groups := slices.DeleteFunc(slices.Sorted(maps.Keys(h.Groups)), func(group string) bool {
		return !slices.ContainsFunc(topics, func(topic string) bool {
			return !slices.Contains(here[topic], group) && !slices.Contains(elsewhere[topic], group)
		})
	})
	for _, at := range append([]admin.Broker{b}, others...) {
		online, _ := env.ConsumersAt(ctx, at.Addr, groups...) // likewise
		for _, c := range online {
			groups = slices.DeleteFunc(groups, func(group string) bool { return group == c.Group })
		}
	}
	return groups, nil
}

// Start withdraws a broker from its producers, and moves the controllers off its machines. Without force it
// changes nothing if the result has Obstacles or something is unknown, and the error then matches ErrRefused.
// It may be repeated.
func Start(ctx context.Context, env Env, name string, force bool) (Status, error) {
	d, err := Look(ctx, env, name, force)
	switch {
	case err != nil:
		return d, err
	case d.Java && (force || len(d.Obstacles()) == 0):
		return d.java.begin(ctx, d, force)
	case force:
		err = setMode(ctx, env, name, drainwire.Forced)
	case len(d.Obstacles()) > 0:
		return d, fmt.Errorf("%w, and nothing was changed: clients would fail, or messages would be treated differently. Follow the advice above, or repeat the command with --force", admin.ErrRefused)
	case !d.Draining && len(d.Unknown) > 0:
		return d, fmt.Errorf("%w, and nothing was changed: it is not known whether other brokers take the topics of %s", admin.ErrRefused, name)
	default:
		// The mark is set again if it is there, because an earlier call may have ended before the slaves had it.
		err = setMode(ctx, env, name, drainwire.On)
	}
	if admin.HasCode(err, remoting.CodeNoPermission) {
		return Status{}, err
	} else if err != nil {
		return Status{}, fmt.Errorf("broker %s may or may not drain now, so repeat the command: %w", name, err)
	}
	if d.hasServers {
		if err := env.MoveControllersOff(ctx, name); err != nil {
			return Status{}, fmt.Errorf("broker %s drains, but its machines may still run controllers, so repeat the command: %w", name, err)
		}
	}
	return lookAgain(ctx, env, name, force), nil
}

// lookAgain is Look for a broker that is known to drain. A failure, as in a failover, is an unknown.
func lookAgain(ctx context.Context, env Env, name string, force bool) Status {
	d, err := Look(ctx, env, name, force)
	if err != nil {
		return Status{Broker: name, Draining: true, Items: []Item{}, Unknown: []string{err.Error()}}
	}
	return d
}

// Wait says how Await waits.
type Wait struct {
	Force bool // as in Look
	Limit time.Duration
	// Patient continues until the Limit, also when all that is left needs the operator.
	Patient  bool
	Progress func(Status) // is told of each look; it may be nil
}

const (
	lookInterval = 2 * time.Second
	// standstill is how long nothing must have moved before a drain is left to the operator. After
	// a restart or a failover a group looks abandoned until its next heartbeat.
	standstill = 35 * time.Second
)

// Await continues from the result of Start, and returns nil when the broker can be switched off.
// Otherwise the error matches ErrNotNow, or is that of ctx.
func Await(ctx context.Context, env Env, d Status, w Wait) (Status, error) {
	end, moved := time.Now().Add(w.Limit), time.Now()
	interval, again := lookInterval, func() Status { return lookAgain(ctx, env, d.Broker, w.Force) }
	if d.Java {
		interval, again = javaInterval, func() Status { return d.java.advance(ctx, w.Force) }
	}
	for !d.Done && d.Draining && time.Now().Before(end) {
		onlyDecisions := !slices.ContainsFunc(d.Items, func(i Item) bool { return i.Blocks && i.Waits })
		if !w.Patient && d.needsOperator() && (onlyDecisions || time.Since(moved) >= standstill) {
			break
		}
		if !base.Sleep(ctx, min(interval, time.Until(end))) {
			return d, ctx.Err()
		}
		before := d.Outline()
		d = again()
		if d.Outline() != before {
			moved = time.Now()
		}
		if w.Progress != nil {
			w.Progress(d)
		}
	}
	return d, d.Err()
}

// Err returns nil if the broker can be switched off, and otherwise an error that matches ErrNotNow.
func (d Status) Err() error {
	switch {
	case d.Done:
		return nil
	case !d.Draining:
		return admin.Mark(errors.New(d.Verdict().String()), admin.ErrNotNow)
	case d.Java:
		return admin.Mark(fmt.Errorf("%v %s", d.Verdict(), JavaLapses), admin.ErrNotNow)
	}
	return admin.Mark(fmt.Errorf("%v It continues draining; repeat the command to look again", d.Verdict()), admin.ErrNotNow)
}

// PreviewErr is Err for a look that changes nothing. It also returns nil if a drain could begin.
func (d Status) PreviewErr() error {
	switch {
	case d.Draining:
		return d.Err()
	case len(d.Obstacles())+len(d.Unknown) > 0:
		return admin.Mark(fmt.Errorf("the drain of %s would be rejected, for the reasons above", d.Broker), admin.ErrNotNow)
	}
	return nil
}

// Verdict says in a sentence whether the broker can be switched off.
func (d Status) Verdict() phrase.Phrase {
	switch {
	case d.Done:
		return phrase.Of("Broker %s is drained and can be switched off.", d.Broker)
	case !d.Draining:
		return phrase.Of("Broker %s is not draining.", d.Broker)
	}
	return phrase.Of("Broker %s cannot be switched off yet.", d.Broker)
}

// Among returns the names of those brokers that drain. One that does not tell is taken not to.
func Among(ctx context.Context, env Env, brokers []admin.Broker) []string {
	names, _ := admin.Gather(brokers, func(b admin.Broker) ([]string, error) {
		if r, err := env.Runtime(ctx, b.Addr); err != nil || !r.Draining() && !isWithdrawnJava(ctx, env, b) {
			return nil, err
		}
		return []string{b.Name}, nil
	})
	return names
}
