package broker

import (
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/access"
	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/remoting"
)

// addressedConn is a pipe with the address of a client.
type addressedConn struct {
	net.Conn
	from netip.Addr
}

func (c addressedConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(c.from, 4711))
}

// signedPeer returns a client that seems to connect from an address.
func (r *rig) signedPeer(keys access.Credentials, from string) *Peer {
	p := NewPeer(r.t, keys.AccessKey, Pipe(func(c net.Conn) { r.b.server.ServeConn(addressedConn{c, netip.MustParseAddr(from)}) }), keys.Sign)
	r.t.Cleanup(p.Close)
	return p
}

// as returns the client of a user whose password is its name and "-secret".
func (r *rig) as(user string) *Peer {
	return r.signedPeer(access.Credentials{AccessKey: user, SecretKey: user + "-secret"}, "127.0.0.1")
}

const denied = remoting.CodeNoPermission

func writeBelow(t testing.TB, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o640); err != nil {
			t.Fatal(err)
		}
	}
}

const testAccounts = `accounts:
- {accessKey: manager, secretKey: manager-secret, admin: true}
- {accessKey: labourer, secretKey: labourer-secret, topicPerms: [Orders=PUB, Bills=SUB], groupPerms: [billing=SUB]}
`

// startWithAccounts starts a broker with testAccounts. The rig's own client is manager.
func startWithAccounts(t *testing.T) *rig {
	home := t.TempDir()
	writeBelow(t, home, map[string]string{"conf/plain_acl.yml": testAccounts})
	r := startRig(t, func(o *Options) { o.Config.Access = AccessConfig{ACL: true, Home: home} })
	r.Peer = r.as("manager")
	return r
}

func withUsers(o *Options) {
	o.Config.Access = AccessConfig{
		Authentication: true, Authorization: true, InitUser: `{"username":"root","password":"root-secret"}`,
		InnerCredentials: `{"accessKey":"inner","secretKey":"inner-secret"}`,
	}
}

// startWithUsers starts a broker with users. The rig's own client is root.
func startWithUsers(t testing.TB, change ...func(*Options)) *rig {
	r := startRig(t, append(change, withUsers)...)
	r.Peer = r.as("root")
	return r
}

// allowing returns the body that allows grants such as "Topic:Orders Pub Get".
func allowing(grants ...string) string {
	var p access.PolicyInfo
	for _, g := range grants {
		words := strings.Fields(g)
		p.Entries = append(p.Entries, access.EntryInfo{Resource: words[0], Actions: words[1:], Decision: "Allow"})
	}
	body, _ := json.Marshal(access.ACLInfo{Policies: []access.PolicyInfo{p}})
	return string(body)
}

// newUser creates a user and returns its client.
func (r *rig) newUser(name string, grants ...string) *Peer {
	r.t.Helper()
	r.Answered(0, access.ReqCreateUser, `{"password":"`+name+`-secret"}`, "username", name)
	if len(grants) > 0 {
		r.Answered(0, access.ReqCreateACL, allowing(grants...), "subject", "User:"+name)
	}
	return r.as(name)
}
