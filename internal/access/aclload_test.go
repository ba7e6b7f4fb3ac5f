package access

import (
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestReloadDropsWhatWasTakenAway(t *testing.T) {
	c, err := openAccounts(t, Config{}, whiteWorker)
	must(t, err)
	var log strings.Builder
	c.env.Log = slog.New(slog.NewTextHandler(&log, nil))
	var w watcher
	expect := func(polls int, want string) {
		t.Helper()
		for range polls {
			w.poll(c)
		}
		r := c.rules.Load()
		if got := fmt.Sprintf("%v white=%d stale=%v", slices.Sorted(maps.Keys(r.principals)), len(r.white), c.Stale()); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	write(t, c.paths.main, "") // as an editor does before it writes
	expect(1, "[worker01] white=1 stale=false")
	write(t, c.paths.main, worker)
	expect(2, "[worker01] white=0 stale=false")

	more := filepath.Join(c.paths.dir, "team", "more.yaml")
	write(t, more, strings.Replace(worker, "01", "02", 1))
	write(t, filepath.Join(c.paths.dir, "tools.yml"), "[")
	write(t, c.paths.main, "accounts: [")
	expect(5, "[worker01] white=0 stale=true")
	if strings.Count(log.String(), "plain_acl.yml: not YAML") != 1 {
		t.Errorf("log:\n%s", &log)
	}
	write(t, c.paths.main, "")
	expect(2, "[worker02] white=0 stale=false")
	must(t, os.Remove(more))
	expect(2, "[] white=0 stale=false")
}

func TestWhereAccountsAreFound(t *testing.T) {
	home := t.TempDir()
	file := filepath.Join(home, "conf", "plain_acl.yml")
	write(t, file, worker)
	for _, tc := range []struct {
		env, aclFile, configFile string
		accounts                 int // -1: rejected
	}{
		{home, "", "", 1}, {"", file, "", 1}, {"", "", filepath.Join(home, "conf", "broker.conf"), 1}, {t.TempDir(), "", "", 0},
		{"", "", "", -1}, {home, file + "x", "", -1}, {home + "x", "", "", -1}, {"", home, "", -1},
	} {
		t.Setenv(HomeEnv, tc.env)
		c, err := Open(Config{ACL: true, ACLFile: tc.aclFile}, Env{ConfigFile: tc.configFile})
		if (err != nil) != (tc.accounts < 0) || err == nil && len(c.rules.Load().principals) != tc.accounts {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
