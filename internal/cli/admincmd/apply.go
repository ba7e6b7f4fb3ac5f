package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/lockout"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/cli/verbs"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

const applySummary = `Create or update the topics, groups and users in a YAML file
The file has this form:

  topics: [{name: Orders, queues: 4, type: fifo, retention: 7d}]
  groups: [{name: Billing, ordered: true, retries: 3}]
  users:
    - name: worker
      passwordFile: worker.password
      policies: [{resources: ["Topic:Orders", "Group:Billing"], actions: [Pub, Sub, Get]}]

Topics and groups take the flags of "gantry topic create" and "gantry group create" as
fields, with the same values. They also take attributes, and RocketMQ's names such as perm.
The command can be repeated, writes only what differs, and deletes no topic, group or
user. A listed user has exactly the listed policies afterwards.`

// applyInterval is the interval between attempts while apply waits.
const applyInterval = 500 * time.Millisecond

const fileUsage = "the YAML `file`, or - for the standard input"

// apply is the verb of "gantry admin". Deployments run it unattended and it has no --force, so it
// only warns of the harms that "gantry apply" rejects.
func apply(f flags) action {
	where := f.target()
	act := applier(f, where, f.name("f,filename!", fileUsage), new(string), asWritten, func(s *session, r *review) (bool, error) {
		if err := r.refuseFewerQueues(); err != nil {
			return false, err
		}
		for _, stake := range r.stakes {
			s.Note("warning: %v", stake)
		}
		return true, nil
	})
	f.cmd.MarkFlagsMutuallyExclusive("brokerAddr", "brokers")
	return act
}

func asWritten(*manifest) {}

// applier returns the action of apply. adapt may change the manifest before its passwords are read. Before
// each attempt changes something, approve says whether to continue.
func applier(f flags, where target, file, only *string, adapt func(*manifest), approve func(*session, *review) (bool, error)) action {
	var (
		expected    = f.list("brokers", "names of brokers that must have registered, for a cluster that is starting")
		nameServers = f.toggle("name-servers", "give the users to the name servers too, for those with access control of their own")
		wait        = f.wait()
	)
	return func(ctx context.Context, s *session) error {
		m, err := s.readManifest(ctx, *file, adapt)
		if err != nil {
			return err
		}
		// A manifest may remove rights and attributes, and hide or end messages.
		announce := sync.OnceFunc(func() { s.announce(ctx, f.cmd) })
		hasBegun := false
		return s.Retry(ctx, *wait, applyInterval, isLasting, func() error {
			masters, err := s.mastersToApply(ctx, where, *only, *expected)
			if err == nil && *only == "" && !where.single() {
				err = cmp.Or(checkBrokers(m.Topics, masters), checkBrokers(m.Groups, masters))
			}
			if err == nil {
				force, _ := f.cmd.Flags().GetBool("force") // the verb of "gantry admin" has none
				err = s.checkUsers(ctx, masters, m.Users, force)
			}
			if err != nil {
				return err
			}
			r, err := s.review(ctx, where, masters, m)
			if err != nil {
				return err
			}
			if goOn, err := approve(s, r); !goOn {
				return err
			}
			announce()
			r.rewrites, hasBegun = hasBegun, true
			if where.single() { // its review has asked no name server
				defer s.planFirstOffsets(ctx, where, r.newTopics()...)()
			}
			err = admin.Each(masters, func(b admin.Broker) error { return s.applyTo(ctx, b, r, m.Users) })
			if err != nil || !*nameServers || len(m.Users) == 0 {
				return err
			}
			return admin.Each(s.NameServers(), func(addr string) error {
				return s.applyTo(ctx, admin.Broker{Addr: addr}, &review{rewrites: r.rewrites}, m.Users)
			})
		})
	}
}

// checkUsers rejects, before anything is changed, the users that a broker would reject or that lock somebody out.
func (s *session) checkUsers(ctx context.Context, masters []admin.Broker, users []wantedUser, force bool) error {
	leavesAdministrator := slices.ContainsFunc(users, func(u wantedUser) bool { return u.Super })
	return admin.Each(users, func(u wantedUser) error {
		if badName := access.CheckNewName(u.Name); badName != nil {
			stored, err := admin.Users.Get(ctx, s.Admin, masters[0].Addr, u.Name)
			if stored == nil {
				return cmp.Or(err, verbs.Usagef("%v", badName))
			}
		}
		return lockout.Check(ctx, s.Admin, masters, lockout.Change{UserInfo: u.info(), Force: force || leavesAdministrator})
	})
}

// isLasting reports whether err rejects the manifest itself, so that waiting does not help.
func isLasting(err error) bool {
	_, isInvalid := errors.AsType[*metadata.InvalidError](err)
	return isInvalid || verbs.IsUsage(err) || errors.Is(err, admin.ErrRefused) || errors.Is(err, errFewerQueues) || errors.Is(err, lockout.ErrLockout) ||
		admin.HasCode(err, remoting.CodeInvalidParameter)
}

// mastersToApply returns the masters of one cluster, or the one with the name or address only. It fails
// if one is missing. Whoever names the expected brokers does not miss others that have vanished.
func (s *session) mastersToApply(ctx context.Context, where target, only string, expected []string) ([]admin.Broker, error) {
	brokers, err := s.brokers(ctx, where)
	if err != nil {
		return nil, err
	}
	err = admin.Each(expected, func(name string) error {
		if !slices.ContainsFunc(brokers, func(b admin.Broker) bool { return b.Name == name }) {
			return admin.NotFoundf("broker %s has not registered", name)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	if only != "" {
		i := slices.IndexFunc(brokers, func(b admin.Broker) bool { return b.Name == only || b.Addr == only })
		if i < 0 {
			return nil, admin.NotFoundf("broker %q is not registered", only)
		}
		name := brokers[i].Name
		brokers = slices.DeleteFunc(brokers, func(b admin.Broker) bool { return b.Name != name })
	}
	if len(brokers) == 0 {
		return nil, admin.NotFoundf("no broker has registered")
	}
	if first, last := brokers[0].Cluster, brokers[len(brokers)-1].Cluster; first != last {
		return nil, verbs.Usagef("there are several clusters, such as %s and %s: name one with -c", first, last)
	}
	err = s.RequireAll(ctx, admin.Reach{Brokers: brokers, Named: where.single() || only != "" || len(expected) > 0})
	if admin.Partial(err) {
		err = fmt.Errorf("nothing was done; -b limits the command to one broker: %w", err)
	}
	return admin.Leaders(brokers), err
}

// applyTo applies a manifest to one server. Slaves copy it from their master.
func (s *session) applyTo(ctx context.Context, b admin.Broker, r *review, users []wantedUser) error {
	err := s.carryOutAt(ctx, b, r)
	if err == nil {
		err = admin.Each(users, func(u wantedUser) error { return about("user", u.Name, s.applyUser(ctx, b.Addr, u, r.rewrites)) })
	}
	topics, groups := countFor(b, r.topics), countFor(b, r.groups)
	return s.Report(err, object{"addr": b.Addr, "topics": topics, "groups": groups, "users": len(users)},
		"applied to %s: %s, %s, %s\n", b.Addr, base.Plural(topics, "topic"), base.Plural(groups, "group"), base.Plural(len(users), "user"))
}

func countFor[T catalog.Config](b admin.Broker, all []planned[T]) (n int) {
	for _, p := range all {
		if p.isFor(b.Name) {
			n++
		}
	}
	return n
}

func about(kind, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", kind, name, err)
}

// applyUser adds the new entries before it removes the others, so that a running client keeps
// the rights that stay.
func (s *session) applyUser(ctx context.Context, addr string, w wantedUser, rewrites bool) error {
	change, user, err := admin.Users.Put(ctx, s.Admin, addr, w.info())
	if err == nil && (rewrites || user == nil || user.Password != w.password || user.Type != w.info().Type) {
		err = s.sendChange(ctx, addr, change)
	}
	if err != nil {
		return err
	}
	subject, entries := "User:"+w.Name, w.entries()
	change, old, err := admin.ACLs.Put(ctx, s.Admin, addr, access.ACLInfo{Subject: subject, Policies: []access.PolicyInfo{{Entries: entries}}})
	if err == nil && slices.ContainsFunc(entries, func(e access.EntryInfo) bool { return rewrites || !hasEntry(old, e) }) {
		err = s.sendChange(ctx, addr, change)
	}
	if err != nil || old == nil {
		return err
	}
	return admin.Each(old.Policies, func(p access.PolicyInfo) error {
		return admin.Each(p.Entries, func(e access.EntryInfo) error {
			if p.Type != "Default" && slices.ContainsFunc(entries, func(kept access.EntryInfo) bool { return kept.Resource == e.Resource }) {
				return nil
			}
			return s.sendChange(ctx, addr, admin.DeletePolicyEntry(subject, p.Type, e.Resource))
		})
	})
}

func hasEntry(acl *access.ACLInfo, wanted access.EntryInfo) bool {
	return acl != nil && slices.ContainsFunc(acl.Policies, func(p access.PolicyInfo) bool {
		return p.Type != "Default" && slices.ContainsFunc(p.Entries, func(e access.EntryInfo) bool {
			return e.Resource == wanted.Resource && e.Decision == wanted.Decision && slices.Equal(e.Actions, wanted.Actions) && slices.Equal(e.SourceIPs, wanted.SourceIPs)
		})
	})
}
