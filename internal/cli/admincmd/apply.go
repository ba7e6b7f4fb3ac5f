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
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/remoting"
)

const applySummary = `Create or update the topics, groups and users in a YAML file
The file has this form:

  topics: [{name: Orders, queues: 4, type: FIFO, attributes: {reserve.time: 24}}]
  groups: [{name: Billing, ordered: true, retryMaxTimes: 3}]
  users:
    - name: worker
      passwordFile: worker.password
      policies: [{resources: ["Topic:Orders", "Group:Billing"], actions: [Pub, Sub, Get]}]

Topics and groups also take the other fields of their configurations, by RocketMQ's
names, such as perm and groupRetryPolicy.
The command can be repeated, and deletes no topic, group or user. A listed user has
exactly the listed policies afterwards.`

// applyInterval is the interval between attempts while apply waits.
const applyInterval = 500 * time.Millisecond

func apply(f flags) action {
	where := f.target()
	act := applier(f, where, func(context.Context, *session, manifest) (bool, error) { return true, nil })
	f.cmd.MarkFlagsMutuallyExclusive("brokerAddr", "brokers")
	return act
}

// applier returns the action of apply. Before each attempt, review says whether to go on.
func applier(f flags, where target, review func(context.Context, *session, manifest) (bool, error)) action {
	var (
		file        = f.name("f,filename!", "the YAML `file`")
		expected    = f.list("brokers", "names of brokers that must have registered, for a cluster that is starting")
		nameServers = f.toggle("name-servers", "give the users to the name servers too, for those with access control of their own")
		wait        = f.wait()
	)
	return func(ctx context.Context, s *session) error {
		m, err := readManifest(*file)
		if err != nil {
			return err
		}
		// A manifest may remove rights and attributes, and hide or end messages.
		announce := sync.OnceFunc(func() { s.announce(ctx, f.cmd) })
		attempt := func() error {
			if err := s.checkRegistered(ctx, where, *expected); err != nil {
				return err
			}
			if goOn, err := review(ctx, s, m); !goOn {
				return err
			}
			announce()
			err := s.onMasters(ctx, where, func(b admin.Broker) error { return s.applyTo(ctx, b, m) })
			if err != nil || !*nameServers || len(m.Users) == 0 {
				return err
			}
			return admin.Each(s.NameServers(), func(addr string) error { return s.applyTo(ctx, admin.Broker{Addr: addr}, manifest{Users: m.Users}) })
		}
		began, noted := time.Now(), ""
		for {
			err := attempt()
			if err == nil || isLasting(err) || time.Since(began) >= *wait {
				return err
			}
			if err.Error() != noted {
				noted = err.Error()
				s.env.Note("waiting: %v", err)
			}
			if !base.Sleep(ctx, applyInterval) {
				return err
			}
		}
	}
}

// isLasting reports whether err refuses the manifest itself, so that waiting does not help.
func isLasting(err error) bool {
	_, isInvalid := errors.AsType[*metadata.InvalidError](err)
	_, isUsage := errors.AsType[UsageError](err)
	return isInvalid || isUsage || errors.Is(err, admin.ErrRefused) || errors.Is(err, errFewerQueues) || admin.HasCode(err, remoting.CodeInvalidParameter)
}

// checkRegistered returns an error unless the target has brokers of all these names.
func (s *session) checkRegistered(ctx context.Context, where target, names []string) error {
	brokers, err := s.brokers(ctx, where)
	return cmp.Or(err, admin.Each(names, func(name string) error {
		if !slices.ContainsFunc(brokers, func(b admin.Broker) bool { return b.Name == name }) {
			return admin.NotFoundf("broker %s has not registered", name)
		}
		return nil
	}))
}

// applyTo applies a manifest to one server. Slaves copy it from their master.
func (s *session) applyTo(ctx context.Context, b admin.Broker, m manifest) error {
	addr := b.Addr
	err := s.applyTopics(ctx, b, m.Topics)
	if err == nil {
		err = s.applyGroups(ctx, addr, m.Groups)
	}
	if err == nil {
		err = admin.Each(m.Users, func(u wantedUser) error { return about("user", u.Name, s.applyUser(ctx, addr, u)) })
	}
	return s.report(err, object{"addr": addr, "topics": len(m.Topics), "groups": len(m.Groups), "users": len(m.Users)},
		"applied to %s: %s, %s, %s\n", addr, base.Plural(len(m.Topics), "topic"), base.Plural(len(m.Groups), "group"), base.Plural(len(m.Users), "user"))
}

func about(kind, name string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s %s: %w", kind, name, err)
}

// applyUser adds the new entries before it removes the others, so that a running client keeps
// the rights that stay.
func (s *session) applyUser(ctx context.Context, addr string, w wantedUser) error {
	u := access.UserInfo{Name: w.Name, Password: w.password, Type: "Normal"}
	if w.Super {
		u.Type = "Super"
	}
	if _, err := putRow(ctx, s, admin.Users, addr, u); err != nil {
		return err
	}
	subject, entries := "User:"+w.Name, w.entries()
	var old *access.ACLInfo
	var err error
	if len(entries) > 0 {
		old, err = putRow(ctx, s, admin.ACLs, addr, access.ACLInfo{Subject: subject, Policies: []access.PolicyInfo{{Entries: entries}}})
	} else {
		old, err = admin.ACLs.Get(ctx, s.Admin, addr, subject)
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
