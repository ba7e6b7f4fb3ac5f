package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/rpc/memberaddr"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/release"
	"github.com/gantrymq/gantry/internal/rpc/rosterwire"
	"github.com/gantrymq/gantry/remoting"
)

// A Listing is what one name server says of the brokers.
type Listing struct {
	Addr    string
	Release string             // of the name server; see Server
	Brokers []Broker           // those that are registered, ordered as Admin.Brokers
	Roster  *rosterwire.Roster // nil: the name server keeps none, as Java's
	// Additions are the fields that ownfield.WantsOwn asks for. Only Listings asks for them.
	Additions remoting.Fields
}

// ListingAt returns what one name server lists. With additions, it also asks for Listing.Additions.
func (a *Admin) ListingAt(ctx context.Context, addr string, additions bool) (Listing, error) {
	req := release.Ask(rosterwire.Request())
	if additions {
		req.Ext.Set(ownfield.WantsOwn, "true")
	}
	resp, err := a.Invoke(ctx, addr, req)
	if err != nil {
		return Listing{}, err
	}
	var info remoting.ClusterInfo
	roster, err := rosterwire.Decode(resp.Ext.Value(ownfield.Roster))
	if err = cmp.Or(err, remoting.DecodeBody(resp.Body, &info)); err != nil {
		return Listing{}, BadAnswer(addr, req.Code, err)
	}
	l := Listing{addr, ReleaseOf(resp), a.brokersIn(&info), roster, resp.Ext}
	if roster != nil && a.only != nil {
		roster.Brokers = slices.DeleteFunc(roster.Brokers, func(b rosterwire.Broker) bool { return !a.covers(b, &info) })
	}
	return l, nil
}

// covers reports whether a broker on the roster is in the scope of a. One that has vanished is if
// all of its cluster is.
func (a *Admin) covers(b rosterwire.Broker, info *remoting.ClusterInfo) bool {
	chosen := func(name string) bool {
		return slices.ContainsFunc(a.only, func(o Broker) bool { return o.Name == name })
	}
	if !b.HasVanished() {
		return chosen(b.Name)
	}
	others := info.ClusterAddrTable[b.Cluster]
	return len(others) > 0 && !slices.ContainsFunc(others, func(name string) bool { return !chosen(name) })
}

// Listings asks all name servers.
func (a *Admin) Listings(ctx context.Context) ([]Listing, error) {
	return Gather(a.NameServers(), func(addr string) ([]Listing, error) { return One(a.ListingAt(ctx, addr, true)) })
}

// Absent returns the Absences that one name server knows of. It does not wait for the others.
func (a *Admin) Absent(ctx context.Context) ([]Absence, error) {
	l, err := a.ListingAt(ctx, AnyNameServer, false)
	return Absences(l), err
}

// An Absence is a broker of which members should be there and are not.
type Absence struct {
	rosterwire.Broker
	Whole bool // no member is registered
	Gone  []AbsentMember
}

// An AbsentMember is a master or slave that has left, and was not retired.
type AbsentMember struct {
	rosterwire.Member
	For time.Duration
}

// Hides reports whether the broker has vanished with a topic, or with any if topic is "".
func (b Absence) Hides(topic string) bool {
	return b.Whole && b.TopicCount > 0 && (topic == "" || b.MayHave(topic))
}

// isUnseen reports whether the name server has only missed the members since its own start.
func (b Absence) isUnseen() bool {
	return !slices.ContainsFunc(b.Gone, func(m AbsentMember) bool { return m.Gone != rosterwire.Unseen })
}

// Absences returns, ordered by name, the brokers of which a name server remembers more members
// than are registered with any.
func Absences(listings ...Listing) []Absence {
	addrs := make(map[string][]string)
	for _, l := range listings {
		for _, b := range l.Brokers {
			if !slices.Contains(addrs[b.Name], b.Addr) {
				addrs[b.Name] = append(addrs[b.Name], b.Addr)
			}
		}
	}
	var all []Absence
	for _, l := range listings {
		if l.Roster == nil {
			continue
		}
		for _, b := range l.Roster.Brokers {
			absence := Absence{Broker: b, Whole: len(addrs[b.Name]) == 0}
			for _, m := range b.Members {
				if !slices.Contains(addrs[b.Name], m.Addr) {
					absence.Gone = append(absence.Gone, AbsentMember{m, l.Roster.Age(m.Since)})
				}
			}
			if len(b.Members) > len(addrs[b.Name]) {
				all = append(all, absence)
			}
		}
	}
	var best []Absence
	for _, same := range RunsOf(all, func(a, b Absence) int { return cmp.Compare(a.Name, b.Name) }) {
		// A name server that has seen a member leave knows more than one that has started since.
		best = append(best, same[max(slices.IndexFunc(same, func(b Absence) bool { return !b.isUnseen() }), 0)])
	}
	return best
}

// Retire says that a broker which has stopped will not return, so that nobody misses it any more.
// what is the name of a broker, or the address of one replica. The controllers forget such a replica
// too, or without controllers the running members of its group. Retire deletes no data; a broker that
// is started again is expected again. It returns the broker's name.
func (a *Admin) Retire(ctx context.Context, what string) (name string, err error) {
	return a.RetireAt(ctx, a.NameServers(), what, func(string) bool { return false })
}

// ErrRegistered marks the error for a broker that cannot be retired, because a name server lists it.
var ErrRegistered = errors.New("the broker is registered")

// RetireAt is Retire with these name servers. It does without those for which mayBeDown holds, and
// without those on the hosts of what is retired: they have stopped with their machines.
func (a *Admin) RetireAt(ctx context.Context, nameServers []string, what string, mayBeDown func(addr string) bool) (name string, err error) {
	var failures sync.Map // by address
	listings, err := Gather(nameServers, func(addr string) ([]Listing, error) {
		l, err := a.ListingAt(ctx, addr, true)
		if err != nil {
			failures.Store(addr, err)
		}
		return One(l, err)
	})
	if Failed(err) {
		return "", err
	}
	var registered []Broker
	var remembering []string
	goneHosts := []string{memberaddr.Host(what)}
	for _, l := range listings {
		registered = append(registered, l.Brokers...)
		if found := l.remembered(what); found != "" {
			name, remembering = found, append(remembering, l.Addr)
		}
		goneHosts = append(goneHosts, l.hostsOf(what)...)
	}
	// Where several servers share a host, one that has stopped says nothing about the others.
	goneHosts = slices.DeleteFunc(goneHosts, func(host string) bool {
		return slices.ContainsFunc(listings, func(l Listing) bool { return memberaddr.Host(l.Addr) == host })
	})
	var unreached error
	for _, addr := range nameServers {
		if failure, isDown := failures.Load(addr); isDown && !mayBeDown(addr) && !slices.Contains(goneHosts, memberaddr.Host(addr)) {
			unreached = errors.Join(unreached, failure.(error))
		}
	}
	if unreached != nil {
		unreached = AsPartial(unreached)
	}
	if i := slices.IndexFunc(registered, func(b Broker) bool { return b.Name == what || b.Addr == what }); i >= 0 {
		b := registered[i]
		return "", marked{fmt.Errorf(`broker %s is running at %s; stop it first, after "gantry cluster drain" if the whole broker is to go`, b.Name, b.Addr), ErrRegistered}
	}
	r := rosterwire.Retirement{Broker: name}
	if name != what && strings.Contains(what, ":") {
		r.Addr = what
		if name, err = a.forgetReplica(ctx, registered, name, what); err != nil {
			return "", err
		}
	}
	if name == "" {
		return "", cmp.Or(unreached, NotFoundf("no name server remembers a broker %q", what))
	}
	if unreached != nil {
		unreached = fmt.Errorf("repeat the command when all name servers respond: %w; leave one that is lost out of --namesrv", unreached)
	}
	return name, errors.Join(unreached, Each(remembering, func(addr string) error {
		_, err := ownreq.RetireBroker.Call(ctx, a.Invoke, addr, r)
		return IgnoreNotFound(err)
	}))
}

// remembered returns the name of the broker on the roster that has this name or address, or "".
func (l Listing) remembered(what string) string {
	if l.Roster == nil {
		return ""
	}
	for _, b := range l.Roster.Brokers {
		if b.Name == what || slices.ContainsFunc(b.Members, func(m rosterwire.Member) bool { return m.Addr == what }) {
			return b.Name
		}
	}
	return ""
}

// hostsOf returns the hosts of the members of a broker on the roster.
func (l Listing) hostsOf(name string) (hosts []string) {
	if l.Roster == nil {
		return nil
	}
	for _, b := range l.Roster.Brokers {
		if b.Name == name {
			hosts = Map(b.Members, func(m rosterwire.Member) string { return memberaddr.Host(m.Addr) })
		}
	}
	return hosts
}

// forgetReplica makes the controllers, or else the members, forget the replica at addr. name is that of
// its broker, or "" if only they can tell; the result is the name as far as it is known.
func (a *Admin) forgetReplica(ctx context.Context, registered []Broker, name, addr string) (string, error) {
	for _, b := range Distinct(registered, func(a, b Broker) int { return cmp.Compare(a.Name, b.Name) }) {
		if name != "" && b.Name != name {
			continue
		}
		config, err := a.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig)
		if err != nil {
			return "", err
		}
		if !HasControllers(config) {
			if known, err := a.forgetAtMembers(ctx, registered, rosterwire.Retirement{Broker: b.Name, Addr: addr}); known || err != nil {
				return b.Name, err
			}
			continue
		}
		set, err := a.ReplicaSetOf(ctx, b.Addr, config)
		if err != nil {
			return "", err
		}
		var ids []string
		for _, r := range slices.Concat(set.InSync, set.NotInSync) {
			if r.BrokerAddress == addr {
				ids = append(ids, strconv.FormatInt(r.BrokerID, 10))
			}
		}
		if len(ids) == 0 {
			continue
		}
		if set.MasterAddress == "" || set.MasterAddress == addr {
			return "", fmt.Errorf("broker %s has no other master, so %s may have the only copy of some messages; start it, or wait for the election", b.Name, addr)
		}
		_, err = a.CallLeader(ctx, set.Controllers, remoting.ReqCleanBrokerData, &remoting.CleanBrokerDataRequest{ReplicaGroup: set.ReplicaGroup, BrokerIDs: strings.Join(ids, ";")}, nil)
		return b.Name, err
	}
	return name, nil
}

// forgetAtMembers sends a retirement to the members of a group without controllers, and reports
// whether one has known the address. The master is asked first, because it may reject.
func (a *Admin) forgetAtMembers(ctx context.Context, registered []Broker, r rosterwire.Retirement) (known bool, err error) {
	members := slices.DeleteFunc(slices.Clone(registered), func(b Broker) bool { return b.Name != r.Broker })
	for _, b := range Distinct(members, func(a, b Broker) int { return cmp.Or(cmp.Compare(a.ID, b.ID), cmp.Compare(a.Addr, b.Addr)) }) {
		config, err := a.Config(ctx, b.Addr, remoting.ReqGetBrokerConfig)
		if err != nil {
			return known, err
		}
		if !IsGantry(config) {
			continue
		}
		switch _, err := ownreq.RetireBroker.Call(ctx, a.Invoke, b.Addr, r); {
		case err == nil:
			known = true
		case IgnoreNotFound(err) != nil:
			return known, err
		}
	}
	return known, nil
}

// Shrink says that a cluster is to have only the brokers keep, each with so many members. The name
// servers retire the others, also those that stop within rosterwire.ShrinkTime. Shrink returns the
// names of the brokers that have too many members. Unless owns is nil, it leaves alone a broker
// with a member for whose address owns is false.
func (a *Admin) Shrink(ctx context.Context, cluster string, keep []string, members int, owns func(addr string) bool) (shrunk []string, err error) {
	listings, err := a.Listings(ctx)
	errs := []error{err}
	isForeign := func(m rosterwire.Member) bool { return owns != nil && !owns(m.Addr) }
	for _, l := range listings {
		if l.Roster == nil {
			continue
		}
		for _, b := range l.Roster.Brokers {
			if b.Cluster != cluster || slices.ContainsFunc(b.Members, isForeign) {
				continue
			}
			// A broker that has no more members than wanted is told too, since it may have been told a lower number before.
			r := rosterwire.Retirement{Broker: b.Name, Shrink: true}
			if slices.Contains(keep, b.Name) {
				r.Members = members
			}
			_, err := ownreq.RetireBroker.Call(ctx, a.Invoke, l.Addr, r)
			if errs = append(errs, IgnoreNotFound(err)); len(b.Members) > r.Members {
				shrunk = append(shrunk, b.Name)
			}
		}
	}
	return Distinct(shrunk, cmp.Compare), errors.Join(errs...)
}

// ForgetMaster ends the day after a failover in which new groups start from an earlier offset, and reports whether it was running.
func (a *Admin) ForgetMaster(ctx context.Context, name string) (wasAwaited bool, err error) {
	master, _, err := a.Everywhere().MasterNamed(ctx, name)
	if err != nil {
		return false, err
	}
	return ownreq.ForgetMaster.Call(ctx, a.Invoke, master.Addr, ownreq.None{})
}
