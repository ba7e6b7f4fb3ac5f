package access

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

func TestJavaUsersAreReadAtTheFirstStart(t *testing.T) {
	dir := filepath.Join(golden.Unpack(t, "takeover/5.5.1-rocksdb-engines"), "config")
	table, saved := filepath.Join(dir, "acls", "000009.sst"), filepath.Join(dir, statefile.Users.Name)
	start := func(cfg Config) *Control {
		t.Helper()
		c, err := Open(cfg, Env{Dir: dir})
		must(t, err)
		must(t, c.Prepare())
		return c
	}
	wantWorker := func(when string, c *Control, want bool) {
		t.Helper()
		if _, err := c.Login("worker", "not-a-secret", local); (err == nil) != want {
			t.Errorf("%s: login: %v", when, err)
		}
		entries := c.rules.Load().users["worker"].policies[customPolicy]
		if want && (len(entries) != 1 || entries[0].Resource.String() != "Topic:Orders" || entries[0].actions != Pub) {
			t.Errorf("%s: policy %+v", when, entries)
		}
	}

	valid, err := os.ReadFile(table)
	must(t, err)
	write(t, table, strings.Replace(string(valid), "Orders", "Orderz", 1))
	if _, err := Open(withRoot, Env{Dir: dir}); !errors.Is(err, base.ErrCorrupt) || !strings.Contains(err.Error(), table) {
		t.Errorf("damaged policies: %v", err)
	}
	write(t, table, string(valid))

	before, err := golden.Tree(vfs.OS(), dir)
	must(t, err)
	wantWorker("without a configured user", start(Config{Authentication: true, Authorization: true}), true)
	after, err := golden.Tree(vfs.OS(), dir)
	must(t, err)
	if diff := golden.DiffTrees(before, after); len(diff) != 2 {
		t.Errorf("want two new files, got %q", diff)
	}

	must(t, os.Remove(saved))
	c := start(withRoot)
	wantWorker("after a crash between the two files", c, true)

	must(t, c.changeUsersLocked(func(all users) error { delete(all, "worker"); return nil }))
	wantWorker("after its deletion", start(withRoot), false)

	must(t, c.setLineageLocked(lineage{Origin: "group"}))
	must(t, os.Remove(saved))
	wantWorker("at a replica that has lost its users", start(withRoot), false)
}

// Java stores the first policy of a user as it was sent, also with several entries for one resource.
func TestStoredEntriesForOneResourceAllCount(t *testing.T) {
	orders := parseResource("Topic:Orders")
	pub, sub := []int{actionNames.number("Pub")}, []int{actionNames.number("Sub")}
	all := users{"worker": newUser("worker", "secret", normalUser)}
	must(t, all.attach("User:worker", storedACL{Policies: []storedPolicy{{Type: customPolicy, Entries: []entry{
		{Resource: orders, Actions: pub, Decision: deny},
		{Resource: orders, Actions: sub, Decision: allow},
		{Resource: parseResource("Topic:*"), Actions: pub, Decision: allow},
	}}}}))
	p := all["worker"].policies
	decision := func(action Action) int {
		if e := p.deciding(Need{kind: orders.Kind, name: orders.Name, actions: action}, local); e != nil {
			return e.Decision
		}
		return 0
	}
	if decision(Pub) != deny || decision(Sub) != allow {
		t.Errorf("stored: %+v", p)
	}
	must(t, p.put(customPolicy, entry{Resource: orders, Actions: pub, Decision: allow}))
	if decision(Pub) != allow || decision(Sub) != 0 {
		t.Errorf("after an update: %+v", p)
	}
}
