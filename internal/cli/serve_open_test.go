package cli

import (
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

func TestAddressBeyondLoopbackNeedsUsersOrNoAuth(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	const broker, proxy = "broker --namesrv 127.0.0.1:9876 ", "proxy --namesrv 127.0.0.1:9876 "
	for line, port := range map[string]string{
		"serve --listen 0.0.0.0:10911":                                   "the broker at 0.0.0.0:10911",
		"serve --listen :10911":                                          "the broker",
		"serve --set bindAddress=10.0.0.1":                               "the broker at 10.0.0.1:10911",
		"serve --namesrv-listen [::]:9876":                               "the name server",
		"serve --grpc-listen :8081":                                      "the gRPC port",
		"serve --relay-listen :8080":                                     "the relay",
		"serve --set relayListen=10.0.0.1:8080":                          "the relay",
		"serve --http :5557":                                             "the HTTP port",
		"serve --http :5557 --set consoleUser=a --set consolePassword=b": "the HTTP port", // its metrics need no login
		"serve --set metricsExporterType=PROM --set brokerIP1=10.0.0.1":  "the HTTP port",
		"serve --controller-listen 10.0.0.1:9878":                        "the controller",
		broker + "--listen 10.0.0.1:10911":                               "the broker",
		broker + "--set haBindAddress=0.0.0.0":                           "the replication port",
		"namesrv --listen 0.0.0.0:9876":                                  "the name server",
		"namesrv --set bindAddress=0.0.0.0":                              "the name server",
		"namesrv --controller-listen :9878":                              "the controller",
		"namesrv --http 10.0.0.1:5557":                                   "the HTTP port",
		"controller --listen 0.0.0.0:9878":                               "the controller",
		"controller --peers n0-10.0.0.1:9878 --id n0":                    "the controller at 10.0.0.1:9878",
		proxy + "--listen 0.0.0.0:8081":                                  "the proxy",
		proxy + "--set bindAddress=10.0.0.1":                             "the proxy",
		proxy + "--relay-listen :8080":                                   "the relay",
	} {
		t.Run(line, func(t *testing.T) {
			users := []string{"--config", writeFile(t, "closed.conf", "authenticationEnabled=true\n"+innerConf)}
			inBubble(t, func(t *testing.T) {
				start := func(flags ...string) *running {
					b := &bench{t: t, fs: memfs.New(), network: memnet.New().Host("10.0.0.1")}
					return b.start(slices.Concat(strings.Fields(line), smallSizes, []string{"--data", "/data"}, flags)...)
				}
				wantRejected := func(s *running, texts ...string) {
					t.Helper()
					got := s.wait()
					for _, text := range texts {
						if got.code != exitUsage || !strings.Contains(got.stderr, text) {
							t.Errorf("want %q, got %+v", text, got)
						}
					}
					if _, err := s.b.fs.Stat("/data"); err == nil {
						t.Error("the rejected server has created its directory")
					}
				}
				wantRejected(start(), "could reach "+port, "authenticationEnabled=true", "--no-auth")
				wantRejected(start("--set", "authorizationEnabled=true", "--set", "authenticationEnabled=false", "--set", strings.TrimSpace(innerConf)), "could reach "+port) // nobody proves a name
				wantRejected(start(append(users, "--no-auth")...), "contradicts")
				for _, flags := range [][]string{{"--no-auth"}, users} {
					s := start(flags...)
					s.pollUntil("the ready line", func() bool { return s.stdout.String() != "" })
					s.stop()
				}
			})
		})
	}
}

func TestTestServerOpensNoPortByAccident(t *testing.T) {
	emptyTempDir(t)
	inBubble(t, func(t *testing.T) {
		b := newBench(t)
		if got := b.run("test-server", "--set", "relayListen=:8080"); got.code != exitUsage || !strings.Contains(got.stderr, "--no-auth waives") {
			t.Errorf("%+v", got)
		}
		if s, _ := b.startTestServer("--set", "relayListen=:8080", "--no-auth"); s.at.NameServer == "" {
			t.Errorf("with --no-auth: %s", s.stderr)
		}
	})
}

func TestImageDemandsUsersOnlyOfACluster(t *testing.T) {
	o, _, err := serveOptions(t, "--listen", "0.0.0.0:10911", "--no-auth")
	if err != nil {
		t.Fatal(err)
	}
	a := inImage(new(strings.Builder))
	if err := a.checkUsers(o, new(serverFlags)); err != nil {
		t.Error(err)
	}
	if err := a.checkUsers(o, &serverFlags{cluster: clusterFlags{machines: machines{"a", "b", "c"}}}); err == nil {
		t.Error("a machine of a cluster needs no users")
	}
}

// A countingNetwork counts the ports that its process opens.
type countingNetwork struct {
	vnet.Network
	mu    sync.Mutex
	ports []string
}

func (n *countingNetwork) Listen(addr string) (net.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.ports = append(n.ports, addr)
	return n.Network.Listen(addr)
}

func TestServeOpensAReplicationPortOnlyIfAsked(t *testing.T) {
	const usual = "127.0.0.1:10909 127.0.0.1:10911 127.0.0.1:8081 127.0.0.1:9876"
	for flags, want := range map[string]string{
		"":                              usual,
		"--set brokerRole=ASYNC_MASTER": usual + " 127.0.0.1:10912",
		"--set haListenPort=20000":      usual + " 127.0.0.1:20000",
	} {
		inBubble(t, func(t *testing.T) {
			n := &countingNetwork{Network: memnet.New().Host()}
			b := &bench{t: t, fs: memfs.New(), network: n}
			b.server(slices.Concat([]string{"serve", "--data", "/data"}, smallSizes, strings.Fields(flags))...).stop()
			if got := slices.Sorted(slices.Values(n.ports)); !slices.Equal(got, slices.Sorted(strings.FieldsSeq(want))) {
				t.Errorf("serve %s opens %v", flags, got)
			}
		})
	}
}
