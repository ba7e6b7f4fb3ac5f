package cli

import (
	"crypto/tls"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/base/certs"
	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// wantPage asks for an address, which may contain a user, and checks the answer.
func (b *bench) wantPage(config *tls.Config, address string, status int, text string) {
	b.t.Helper()
	resp, err := b.httpClient(config).Get(address)
	if err != nil {
		b.t.Fatal(err)
	}
	defer resp.Body.Close()
	if page, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != status || !strings.Contains(string(page), text) {
		b.t.Errorf("%s: %d, %v, want %d and %q\n%.3000s", address, resp.StatusCode, err, status, text, page)
	}
}

func TestConsoleReachesItsOwnServers(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	cert, key := writeCertificate(t)
	source, err := certs.Load(certs.Files{Cert: cert, Key: key})
	if err != nil {
		t.Fatal(err)
	}
	for name, args := range map[string][]string{
		"advertised elsewhere": {"--advertise", "127.0.0.9"},
		"TLS and preamble":     {"--tls-cert", cert, "--tls-key", key, "--tls-required", "--proxy-protocol", "required"},
		"mutual TLS":           {"--tls-cert", cert, "--tls-key", key, "--tls-client-ca", cert},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				s := newBench(t).serve(append(args, "--http", "127.0.0.1:0", "--http-readonly")...)
				s.b.wantPage(source.Client(true), s.at.Console+"topics?all=on", 200, "TBW102")
				s.b.wantPage(source.Client(true), s.at.Console+"send", 403, "--http-readonly")
			})
		})
	}
}

func TestConsoleUnderAccessControl(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	const accounts = `accounts:
- {accessKey: manager, secretKey: hush-one, admin: true}
- {accessKey: visitor, secretKey: hush-two, topicPerms: [Orders=SUB]}
`
	for name, whiteList := range map[string]string{"signed": "", "console on the white list": "globalWhiteRemoteAddresses: [127.0.0.1]\n"} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				file := filepath.Join(t.TempDir(), "acl.yml")
				if err := os.WriteFile(file, []byte(whiteList+accounts), 0o600); err != nil {
					t.Fatal(err)
				}
				s := newBench(t).serve("--http", "127.0.0.1:0", "--pprof", "--set", "aclEnable=true", "--set", "aclFile="+file,
					"--set", "consoleUser=op", "--set", "consolePassword=hush-three")
				for _, topic := range []string{"Orders", "Wages"} {
					s.must(exitOK, "send", topic, "--key", "k", "--body", "body of "+topic, "--access-key", "manager", "--secret-key", "hush-one")
				}
				at := func(user, path string) string { return "http://" + user + s.at.HTTP + path }
				for user, status := range map[string]int{"": 401, "manager:wrong@": 401, "visitor:hush-two@": 403, "manager:hush-one@": 200, "op:hush-three@": 200} {
					for _, path := range []string{"/metrics", "/debug/pprof/", "/brokers", "/messages?topic=Wages"} {
						s.b.wantPage(nil, at(user, path), status, "")
					}
				}
				s.b.wantPage(nil, at("visitor:hush-two@", "/messages?topic=Orders&key=k"), 200, "body of Orders")
				s.b.wantPage(nil, at("", "/"), 401, "")
				s.b.wantPage(nil, at("", "/readyz"), 200, "ok")
				if got := s.stop(); strings.Contains(got.stdout+got.stderr, "hush") {
					t.Errorf("a password in the output:\n%s", got.stderr)
				}
			})
		})
	}
}

func TestUserSeesItsOwnGroup(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--config", writeFile(t, "broker.conf", usersConf), "--http", "127.0.0.1:0")
		for _, command := range []string{
			"admin createUser -c DefaultCluster -u ann -p ann-hush", "admin createAcl -c DefaultCluster -s User:ann -r Topic:Orders,Group:billing -a Sub,Get -d Allow",
			"send Orders --body x", "send Wages --body x",
			"receive Orders --group billing --from-earliest -n 1", "receive Wages --group billing --from-earliest -n 1", "send Orders --body y",
		} {
			s.must(exitOK, signedBy("root", command)...)
		}
		for _, verb := range []string{"lag -g billing", "lag -t Orders", "admin consumerProgress -g billing"} {
			if got := s.must(exitOK, signedBy("ann", verb)...); !strings.Contains(got, "Orders") || strings.Contains(got, "Wages") {
				t.Errorf("%s:\n%s", verb, got)
			}
		}
		if got := s.must(exitOK, signedBy("root", "lag -g billing")...); !strings.Contains(got, "Wages") {
			t.Errorf("root sees:\n%s", got)
		}
		s.must(exitFailed, signedBy("ann", "lag -g other")...)
		s.b.wantPage(nil, "http://ann:ann-hush@"+s.at.HTTP+"/group?name=billing", 200, "Orders")
		s.b.wantPage(nil, "http://ann:ann-hush@"+s.at.HTTP+"/group?name=other", 403, "")
	})
}

func TestConsoleOfAnOpenNameServerSignsOnlyForItsUser(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inBubble(t, func(t *testing.T) {
		const inner = `innerClientAuthenticationCredentials={"accessKey":"inner","secretKey":"hush"}`
		for status, login := range map[int][]string{403: nil, 200: {"--set", "consoleUser=op", "--set", "consolePassword=hush"}} {
			b := newBench(t)
			names := b.server(append([]string{"namesrv", "--data", "/names", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--set", inner}, login...)...)
			b.server(append([]string{
				"broker", "--namesrv", names.at.NameServer, "--data", "/a", "--listen", "127.0.0.1:0", "--set", "authenticationEnabled=true", "--set", inner,
			}, smallSizes...)...)
			b.wantPage(nil, "http://op:hush@"+names.at.HTTP+"/topics", status, "")
		}
	})
}

func TestConsoleSettingsRefused(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for text, pair := range map[string][2]string{"go together": {"", "hush"}, "colon": {"a:b", "hush"}, "not replaced": {"op", "${hush}"}} {
			args := append([]string{"serve", "--set", "consoleUser=" + pair[0], "--set", "consolePassword=" + pair[1]}, anyPorts...)
			got := newBench(t).start(args...).wait()
			if got.code != exitUsage || !strings.Contains(got.stderr, text) || strings.Contains(got.stderr, "hush") {
				t.Errorf("%q: exit code %d: %s", pair, got.code, got.stderr)
			}
		}
	})
}

// The port in the routes leads nowhere, as a published one does inside its container.
func TestConsoleReachesBrokerWithPublishedPort(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := newBench(t).serve("--advertise", "127.0.0.9:1", "--http", "127.0.0.1:0")
		if routes := s.must(exitOK, "admin", "topicRoute", "-t", "TBW102"); s.at.Broker != "127.0.0.9:1" || !strings.Contains(routes, `"127.0.0.9:1"`) {
			t.Errorf("the broker is at %s, with the route %s", s.at.Broker, routes)
		}
		s.b.wantPage(nil, s.at.Console+"topics?all=on", 200, "TBW102")
	})
}
