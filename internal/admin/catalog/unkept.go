package catalog

import (
	"context"
	"maps"
	"slices"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/phrase"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

// This file finds the replicas that cannot keep what an administrator has asked for. They copy and store
// it all the same, so it ends without a sign when one of them becomes the master.

// A Wish is something that was asked of a broker, and that RocketMQ does not enforce.
type Wish struct {
	text  string // such as "paused of billing"
	loses bool   // see Unkept.Loses
}

// The wishes that are no property of a topic or group.
var (
	WishToDrain   = Wish{text: "gantry cluster drain"}
	wishToRestore = Wish{text: "gantry topic restore"}
)

// heededByJava has the properties whose attributes RocketMQ enforces too. It stores the others without effect.
var heededByJava = []string{"type", "compaction"}

// WishesIn returns those in the configuration of a topic or group.
func WishesIn[T Config](name string, config T) (all []Wish) {
	k := KindOf[T]()
	config = withoutInitialOrder(config) // nobody has asked for it
	for _, p := range k.Properties {
		if p.isShownByAnother(config) {
			continue
		}
		isOnlyGantrys := p.Attribute != "" && !slices.Contains(heededByJava, p.Word)
		// Portable leaves out a reserve.time that only Java has stored, for which nobody waits.
		if isOnlyGantrys && p.Stored(config) != p.Stored(k.Defaults(name)) && p.Text(k.Portable(config)) != p.Default() {
			all = append(all, Wish{name + " " + p.Word + "=" + p.Text(config), p.MayLose()})
		}
	}
	return all
}

// An Unkept is what one replica stores without enforcing it.
type Unkept struct {
	Names  []string // of the wishes
	Loses  bool     // messages may be lost or reordered without one of them
	What   phrase.Phrase
	Remedy phrase.Phrase
}

// Text returns What and Remedy.
func (u Unkept) Text() phrase.Phrase { return phrase.Of("%s %s", u.What, u.Remedy) }

// UnkeptBy returns an Unkept for each replica that does not enforce the wishes.
func UnkeptBy(replicas []Replica, wishes []Wish) (all []Unkept) {
	var names []string
	loses := false
	for _, w := range wishes {
		names, loses = append(names, w.text), loses || w.loses
	}
	for _, r := range replicas {
		if len(names) == 0 || r.Config == nil || admin.IsGantry(r.Config) {
			continue
		}
		l := Unkept{Names: slices.Clone(names), Loses: loses, Remedy: phrase.Of("Run Gantry there.")}
		l.What = phrase.Of("The slave %s of %s runs RocketMQ. After a failover to it, this has no effect: %s.", r.Addr, r.Name, Few(names))
		if r.ID == 0 {
			l.What = phrase.Of("The master %s of %s runs RocketMQ, under which this has no effect: %s.", r.Addr, r.Name, Few(names))
		}
		all = append(all, l)
	}
	return all
}

// Unkept returns what the broker has been asked for, and one of its replicas does not enforce.
func (h *Holdings) Unkept() []Unkept {
	if !slices.ContainsFunc(h.Replicas(), func(r Replica) bool { return !admin.IsGantry(r.Config) }) {
		return nil
	}
	var wishes []Wish
	if metadata.HasDrainMark(h.Topics) {
		wishes = append(wishes, WishToDrain)
	}
	for _, name := range h.UsersTopics() {
		wishes = append(wishes, WishesIn(name, h.Topics[name])...)
	}
	for _, name := range slices.Sorted(maps.Keys(h.Groups)) {
		wishes = append(wishes, WishesIn(name, h.Groups[name])...)
	}
	return UnkeptBy(h.Replicas(), wishes)
}

// Unkept returns what the copies of a topic or group ask for, and a replica of their brokers does not enforce.
func (k planner[T]) Unkept(ctx context.Context, a *admin.Admin, copies []Copy[T]) (all []Unkept) {
	for _, c := range Existing(copies) {
		all = append(all, unkeptAt(ctx, a, c.Broker, WishesIn(k.name(&c.Config), c.Config)...)...)
	}
	return all
}

// UnkeptRestore returns the replicas of a broker that would not keep the undoing of a purge.
func UnkeptRestore(ctx context.Context, a *admin.Admin, b admin.Broker) []Unkept {
	return unkeptAt(ctx, a, b, wishToRestore)
}

// unkeptAt only gives a warning beside another result. So it leaves out the replicas that it cannot
// ask, which the doctor reports.
func unkeptAt(ctx context.Context, a *admin.Admin, b admin.Broker, wishes ...Wish) []Unkept {
	if len(wishes) == 0 {
		return nil
	}
	brokers, _ := a.Everywhere().Brokers(ctx)
	if i := slices.IndexFunc(brokers, func(m admin.Broker) bool { return m.Addr == b.Addr }); i >= 0 {
		b = brokers[i] // the caller may know only its address
	}
	ctx, cancel := context.WithTimeout(ctx, slavePatience)
	defer cancel()
	replicas, _ := admin.Gather(slices.DeleteFunc(brokers, func(m admin.Broker) bool { return m.Name != b.Name }), func(m admin.Broker) ([]Replica, error) {
		config, err := a.Config(ctx, m.Addr, remoting.ReqGetBrokerConfig)
		return admin.One(Replica{Broker: m, Config: config}, err)
	})
	return UnkeptBy(replicas, wishes)
}
