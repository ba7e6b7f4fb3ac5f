package access

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"
)

var local = netip.MustParseAddr("127.0.0.1")

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t testing.TB, name, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(name), 0o755))
	must(t, os.WriteFile(name, []byte(text), 0o600))
}

const worker = "accounts:\n- accessKey: worker01\n  secretKey: workersecret\n  topicPerms:\n  - Orders=PUB\n"

// openAccounts opens a home whose plain_acl.yml has text.
func openAccounts(t testing.TB, cfg Config, text string) (*Control, error) {
	cfg.ACL, cfg.Home = true, t.TempDir()
	write(t, filepath.Join(cfg.Home, "conf", "plain_acl.yml"), text)
	return Open(cfg, Env{})
}

var withRoot = Config{Authentication: true, Authorization: true, InitUser: `{"username":"root","password":"rootsecret"}`}

// withUser returns a Control in memory that has only u.
func withUser(t testing.TB, u user) *Control {
	c, err := Open(withRoot, Env{Cluster: "C1"})
	must(t, err)
	c.setUsers(users{u.Name: u})
	return c
}
