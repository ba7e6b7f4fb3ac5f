package sim

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/overlayfs"
	"github.com/gantrymq/gantry/remoting"
)

// This file changes one field of a topic, a group or a user at a time. A broker that overlooks a field
// when it asks whether anything has changed neither saves nor copies that change. The next change of any
// other entry would hide that, so the disks are read after each one.

// A tableEntry is a topic, a group or a user, with the requests that change it.
type tableEntry struct {
	name   string
	create edit
	// fields has the edits of each field. Those of one field depend on each other.
	fields [][]edit
	// served returns the entry in a member's memory, and saved the one that a start would find in config/.
	served func(b *host) (string, error)
	saved  func(fsys vfs.FS, dir string) (string, error)
	// isSavedAsServed says that these two have the same form.
	isSavedAsServed bool
}

// An edit is a change of one field.
type edit struct {
	field string
	ask   func(addr string) error
}

// An image is what one member has of an entry.
type image struct{ served, saved string }

func (g *group) newEntries() []*tableEntry {
	name := fmt.Sprint("Fields-", g.name, "-", g.lastID.Add(1))
	entries := []*tableEntry{g.newTopicEntry(name), g.newGroupEntry(name)}
	if g.plan.has(Users) {
		entries = append(entries, g.newUserEntry(name))
	}
	return entries
}

// changeFields changes at most so many fields of a new entry of each kind, and returns those entries.
// After a late failover it begins again with new ones.
func (g *group) changeFields(most int) (entries []*tableEntry) {
	g.eventually(changes, func() error {
		if _, err := g.inSync(); err != nil {
			return err
		}
		entries = g.newEntries()
		for _, r := range entries {
			if err := g.editEntry(r, most); err != nil {
				return err
			}
		}
		return nil
	})
	return entries
}

func (g *group) editEntry(r *tableEntry, most int) error {
	var before image
	for _, e := range slices.Insert(slices.Concat(shuffled(r.fields)[:min(most, len(r.fields))]...), 0, r.create) {
		if err := e.ask(g.master.Addr); err != nil {
			return fmt.Errorf("change %s of %s: %w", e.field, r.name, err)
		}
		isSaved := func(b *host) bool {
			saved, err := r.savedAt(b)
			return err != nil || saved != before.saved // commonImage returns the error
		}
		if !isSaved(g.master) && !slices.ContainsFunc(g.brokers, isSaved) {
			g.must(changes, fmt.Errorf("a change of %s of %s is confirmed, and every disk still has %s", e.field, r.name, before.saved))
		}
		var after image
		err := g.poll(5*time.Second, func() (err error) {
			if after, err = g.commonImage(r); err == nil && (after.served == before.served || after.saved == before.saved) {
				return fmt.Errorf("the members still serve %s, or have saved %s", before.served, before.saved)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("after a change of %s of %s: %w", e.field, r.name, err)
		}
		before = after
	}
	return nil
}

func (r *tableEntry) savedAt(b *host) (string, error) {
	v := b.volume()
	return r.saved(overlayfs.New(v.fs), filepath.Join(v.dir, "config")) // what opens a table may write
}

// commonImage returns an error unless all members have the same.
func (g *group) commonImage(r *tableEntry) (common image, err error) {
	for i, b := range g.brokers {
		var got image
		if got.served, err = r.served(b); err == nil {
			got.saved, err = r.savedAt(b)
		}
		switch {
		case err != nil:
			return common, fmt.Errorf("%s: %w", b.name, err)
		case r.isSavedAsServed && got.saved != got.served:
			return common, fmt.Errorf("%s serves %s, and has saved %s", b.name, got.served, got.saved)
		case i > 0 && got != common:
			return common, fmt.Errorf("%s has %s, and %s has %s", g.brokers[0].name, common, b.name, got)
		}
		common = got
	}
	return common, nil
}

// changeFieldsAndCrash lets the master die right after a change of one field of each kind of entry.
func (n *nemesis) changeFieldsAndCrash(master *host) {
	n.count(master)
	entries := n.changeFields(1 + n.random.IntN(6))
	confirmed := make([]image, len(entries))
	for i, r := range entries {
		n.eventually(changes, func() (err error) {
			confirmed[i], err = n.commonImage(r)
			return err
		})
	}
	n.crashAndHeal(Write{AnyWrite, 1})
	for i, r := range entries {
		n.eventually(changes, func() error {
			got, err := n.commonImage(r)
			if err == nil && got != confirmed[i] {
				return fmt.Errorf("change lost: %s was %s, and is %s", r.name, confirmed[i].served, got.served)
			}
			return err
		})
	}
	base.Reached("changed-fields-outlast-a-crash")
	n.deleteEverywhere(reader{Topic: entries[0].name, Group: entries[0].name})
}

var noLog = slog.New(slog.DiscardHandler)

func (g *group) newTopicEntry(name string) *tableEntry {
	h := topicRequest(name, queues, "")
	set := func(field string, change func()) edit {
		return edit{field, func(addr string) error {
			h.Attributes = ""
			change()
			return g.operator.ask(addr, remoting.ReqUpdateAndCreateTopic, h, "", nil)
		}}
	}
	attribute := func(change string) edit { return set(change, func() { h.Attributes = change }) }
	return &tableEntry{
		name: name, create: set("the topic", func() {}), isSavedAsServed: true,
		fields: [][]edit{
			{set("readQueueNums", func() { h.ReadQueueNums++ })},
			{set("writeQueueNums", func() { h.WriteQueueNums-- })},
			{set("perm", func() { h.Perm = remoting.PermRead })},
			{set("topicFilterType", func() { h.TopicFilterType = "MULTI_TAG" })},
			{set("topicSysFlag", func() { h.TopicSysFlag = metadata.TopicFlagUnit })},
			{set("order", func() { h.Order = true })},
			{attribute("+message.type=FIFO")},
			{attribute("+send.rate=100"), attribute("+send.rate=200"), attribute("-send.rate")},
		},
		served: func(b *host) (string, error) {
			var config remoting.TopicConfig
			err := g.operator.ask(b.Addr, remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: name}, "", &config)
			return encode(&config), err
		},
		saved: func(fsys vfs.FS, dir string) (string, error) {
			topics, err := metadata.OpenTopics(fsys, dir, metadata.Defaults{}, noLog)
			if err != nil {
				return "", err
			}
			if config, ok := topics.Get(name); ok {
				return encode(config), nil
			}
			return "", nil
		},
	}
}

func (g *group) newGroupEntry(name string) *tableEntry {
	c := remoting.NewGroupConfig(name)
	c.RetryPolicy = remoting.RawJSON(`{"type":"CUSTOMIZED"}`) // a broker serves this default, and does not save it
	set := func(field string, change func()) edit {
		return edit{field, func(addr string) error {
			c.Attributes = nil
			change()
			return g.operator.ask(addr, remoting.ReqUpdateAndCreateSubscriptionGroup, nil, encode(&c), nil)
		}}
	}
	attribute := func(key, value string) edit {
		return set(key+"="+value, func() { c.Attributes = map[string]string{key: value} })
	}
	return &tableEntry{
		name: name, create: set("the group", func() {}), isSavedAsServed: true,
		fields: [][]edit{
			{set("consumeEnable", func() { c.ConsumeEnable = false })},
			{set("consumeFromMinEnable", func() { c.ConsumeFromMinEnable = false })},
			{set("consumeBroadcastEnable", func() { c.ConsumeBroadcastEnable = false })},
			{set("consumeMessageOrderly", func() { c.ConsumeMessageOrderly = true })},
			{set("retryQueueNums", func() { c.RetryQueueNums++ })},
			{set("retryMaxTimes", func() { c.RetryMaxTimes++ })},
			{set("groupRetryPolicy", func() { c.RetryPolicy = remoting.RawJSON(`{"type":"EXPONENTIAL"}`) })},
			{set("brokerId", func() { c.BrokerID++ })},
			{set("whichBrokerWhenConsumeSlowly", func() { c.WhichBrokerWhenConsumeSlowly++ })},
			{set("notifyConsumerIdsChangedEnable", func() { c.NotifyConsumerIDsChanged = false })},
			{set("groupSysFlag", func() { c.GroupSysFlag++ })},
			{set("consumeTimeoutMinute", func() { c.ConsumeTimeoutMinute++ })},
			{attribute("+consume.rate", "100"), attribute("+consume.rate", "200"), attribute("-consume.rate", "")},
		},
		served: func(b *host) (string, error) {
			var config remoting.GroupConfig
			err := g.operator.ask(b.Addr, remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: name}, "", &config)
			return encode(&config), err
		},
		saved: func(fsys vfs.FS, dir string) (string, error) {
			groups, err := metadata.OpenGroups(fsys, dir, noLog)
			if err != nil {
				return "", err
			}
			if config, ok := groups.Get(name); ok {
				return encode(config), nil
			}
			return "", nil
		},
	}
}

// newUserEntry returns a user with its policies. One rule lets it log in, and the edits change others.
func (g *group) newUserEntry(name string) *tableEntry {
	const first, second = "first-secret", "second-secret"
	c, password, isEnabled := g.operator, first, true
	update := func(field string, info access.UserInfo) edit {
		return edit{field, func(addr string) error {
			password, isEnabled = cmp.Or(info.Password, password), info.Status == "enable" || info.Status == "" && isEnabled
			return c.askOfUser(addr, access.ReqUpdateUser, name, info)
		}}
	}
	rule := access.EntryInfo{Resource: "Topic:" + name, Actions: []string{"Pub"}, Decision: "Allow"}
	put := func(field string, change func()) edit {
		return edit{field, func(addr string) error {
			change()
			return c.askOfUser(addr, access.ReqUpdateACL, name, access.ACLInfo{Policies: []access.PolicyInfo{{Entries: []access.EntryInfo{rule}}}})
		}}
	}
	const other = "Group:other"
	return &tableEntry{
		name: name,
		create: edit{"the user", func(addr string) error {
			return errors.Join(c.askOfUser(addr, access.ReqCreateUser, name, access.UserInfo{Password: first}), c.putPolicy(addr, name, "Allow", "Topic:"+faultsTopic, rule.Resource))
		}},
		fields: [][]edit{
			{update("password", access.UserInfo{Password: second})},
			{update("userType", access.UserInfo{Type: "Super"})},
			{update("userStatus", access.UserInfo{Status: "disable"}), update("userStatus", access.UserInfo{Status: "enable"})},
			{put("actions", func() {}), put("decision", func() { rule.Decision = "Deny" }), put("sourceIps", func() { rule.SourceIPs = []string{"192.0.2.1"} })},
			{{"a new rule", func(addr string) error { return c.putPolicy(addr, name, "Allow", other) }}, {"a deleted rule", func(addr string) error {
				req := remoting.NewRequest(access.ReqDeleteACL, nil)
				req.Ext.Set("subject", "User:"+name)
				req.Ext.Set("resource", other)
				return c.exchange(addr, req, nil)
			}}},
		},
		served: func(b *host) (string, error) {
			var t tables
			err := g.readUsers(b, &t)
			for _, tried := range []string{first, second} {
				err = cmp.Or(err, g.checkLogin(b, access.Credentials{AccessKey: name, SecretKey: tried}, tried == password && isEnabled))
			}
			return fmt.Sprint(t.users[name], t.policies["User:"+name]), err
		},
		saved: func(fsys vfs.FS, dir string) (string, error) {
			user, err := readSaved(fsys, filepath.Join(dir, "users.json"), name)
			if err != nil {
				return "", err
			}
			policies, err := readSaved(fsys, filepath.Join(dir, "acls.json"), "User:"+name)
			return user + policies, err
		},
	}
}

// checkLogin makes a request that the user's policy allows.
func (g *group) checkLogin(b *host, user access.Credentials, isValid bool) error {
	c := g.newClient(user, nil)
	defer c.close()
	err := c.askDirectly(b.Addr, remoting.ReqGetMaxOffset, &remoting.QueueRequest{Topic: faultsTopic}, nil)
	switch {
	case !isValid && err == nil:
		return fmt.Errorf("%s is let in with the password %s", user.AccessKey, user.SecretKey)
	case !isValid && call.Code(err) == remoting.CodeNoPermission:
		return nil
	}
	return err
}

// readSaved returns the value of a key in a JSON file, or "".
func readSaved(fsys vfs.FS, path, key string) (string, error) {
	data, err := vfs.ReadFile(fsys, path, 16<<20)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	var table map[string]any
	if err = cmp.Or(err, json.Unmarshal(data, &table)); err != nil || table[key] == nil {
		return "", err
	}
	return fmt.Sprint(table[key]), nil
}
