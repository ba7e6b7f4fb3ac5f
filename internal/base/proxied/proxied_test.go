package proxied

import (
	"net/netip"
	"strings"
	"testing"
)

var trusted = Networks{netip.MustParsePrefix("10.0.0.0/8")}

// headers returns the two headers, each with a value for each part between semicolons.
func headers(forwardedFor, realIP string) func(string) []string {
	return func(name string) []string {
		return strings.FieldsFunc(map[string]string{"x-forwarded-for": forwardedFor, "x-real-ip": realIP}[name], func(r rune) bool { return r == ';' })
	}
}

func TestClient(t *testing.T) {
	const proxy, refused = "10.0.0.1:7", ""
	for name, tc := range map[string]struct{ peer, forwardedFor, realIP, want string }{
		"no header":               {proxy, "", "", proxy},
		"peer is not trusted":     {"192.0.2.9:7", "192.0.2.1", "nonsense", "192.0.2.9:7"},
		"forwarded":               {proxy, "192.0.2.1", "", "192.0.2.1:0"},
		"real IP":                 {proxy, "", "192.0.2.1", "192.0.2.1:0"},
		"both":                    {proxy, "192.0.2.1", "192.0.2.1", "192.0.2.1:0"},
		"made up by the client":   {proxy, "nonsense, 198.51.100.1, 192.0.2.1", "", "192.0.2.1:0"},
		"made up in another line": {proxy, "198.51.100.1;192.0.2.1", "198.51.100.1;192.0.2.1", "192.0.2.1:0"},
		"two proxies":             {proxy, "198.51.100.1, 192.0.2.1, 10.0.0.2", "10.0.0.2", "192.0.2.1:0"},
		"client beside the proxy": {proxy, "10.0.0.2", "", "10.0.0.2:0"},
		"with a port":             {proxy, "[2001:db8::1]:9", "", "[2001:db8::1]:9"},
		"IPv4 in IPv6":            {"[::ffff:10.0.0.1]:7", "::ffff:192.0.2.1", "", "192.0.2.1:0"},
		"headers disagree":        {proxy, "198.51.100.1", "192.0.2.1", refused},
		"malformed":               {proxy, "192.0.2.1, unknown", "", refused},
		"malformed real IP":       {proxy, "", "host.example", refused},
	} {
		got, err := trusted.Client(netip.MustParseAddrPort(tc.peer), headers(tc.forwardedFor, tc.realIP))
		if (err != nil) != (tc.want == refused) || err == nil && got.String() != tc.want {
			t.Errorf("%s: %v, %v, want %q", name, got, err, tc.want)
		}
	}
	peer := netip.MustParseAddrPort(proxy)
	if got, err := Networks(nil).Client(peer, headers("192.0.2.1", "")); got != peer || err != nil {
		t.Errorf("without trusted proxies: %v, %v", got, err)
	}
}

func FuzzClient(f *testing.F) {
	f.Add("198.51.100.1, 10.0.0.2;[::1]:9", "10.0.0.2")
	f.Fuzz(func(t *testing.T, forwardedFor, realIP string) {
		// Whatever a client writes, it has the address that the proxy appends, or is rejected.
		got, err := trusted.Client(netip.MustParseAddrPort("10.0.0.1:7"), headers(forwardedFor+", 192.0.2.1", realIP))
		if err == nil && got.String() != "192.0.2.1:0" {
			t.Errorf("the client is %v", got)
		}
	})
}
