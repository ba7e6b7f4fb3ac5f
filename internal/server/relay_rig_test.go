package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/api/proxy"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/namesrv"
	"github.com/gantrymq/gantry/remoting"
)

const (
	namesAddr = "10.0.0.1:9876"
	relayIP   = "10.0.0.2"
	relayAddr = relayIP + ":8080"
	outsideIP = "192.0.2.1"
)

// A site is a name server and further servers. Of these, clients outside reach only the machine at relayIP.
type site struct {
	t     *testing.T
	net   *memnet.Net
	hosts map[string]*memnet.Host
	// connections are those of the servers that start from now on, and tls is that of the clients.
	connections Connections
	tls         *tls.Config
	clients     int
	// changeProxy, if set, changes the options of startProxy.
	changeProxy func(*Options)
}

func withSite(t *testing.T, test func(*site)) {
	synctest.Test(t, func(t *testing.T) {
		test(&site{t: t, net: memnet.New(), hosts: make(map[string]*memnet.Host)})
	})
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) host(ip string) *memnet.Host {
	if s.hosts[ip] == nil {
		s.hosts[ip] = s.net.Host(ip)
		for other, h := range s.hosts {
			if ip != relayIP && other != relayIP && strings.HasPrefix(ip, "10.") != strings.HasPrefix(other, "10.") {
				s.net.Partition(h, s.hosts[ip])
			}
		}
	}
	return s.hosts[ip]
}

// start runs a process, after the name server if that does not run yet.
func (s *site) start(ip string, o Options) *Process {
	s.t.Helper()
	if s.hosts["10.0.0.1"] == nil && o.NameServer == nil {
		s.start("10.0.0.1", Options{NameServer: &namesrv.Options{Listen: namesAddr, Dir: "/names", FS: memfs.New()}})
	}
	o.Network = s.host(ip)
	if o.Connections.Proxy == remoting.ProxyOff {
		o.Connections = s.connections
	}
	p := New(o)
	s.t.Cleanup(func() { _ = p.Shutdown(context.Background()) }) // the test may have stopped it
	s.must(p.Start(s.t.Context()))
	return p
}

func (s *site) brokerOptions(ip, name string, settings ...string) Options {
	b := &broker.Options{Dir: "/data", FS: memfs.New(), Config: broker.NewConfig()}
	b.Store.CommitLogFileSize, b.Store.ConsumeQueueFileSize, b.Store.IndexSlots, b.Store.IndexEntries = 1<<16, 2000, 100, 400
	servertest.Set(s.t, b, append([]string{"brokerName=" + name, "bindAddress=" + ip, "brokerIP1=" + ip, "namesrvAddr=" + namesAddr, "grpcServerPort=-1"}, settings...)...)
	return Options{Broker: b}
}

func (s *site) startBroker(ip, name string, settings ...string) *Process {
	return s.start(ip, s.brokerOptions(ip, name, settings...))
}

// startProxy runs "gantry proxy" with a relay, and without access control.
func (s *site) startProxy() *Process {
	cluster := proxy.Options{NameServers: []string{namesAddr}}
	o := Options{
		Proxy: &ProxyOptions{ServerOptions: proxy.ServerOptions{Listen: relayIP + ":8081", Cluster: cluster}},
		Relay: &RelayOptions{Listen: relayAddr},
	}
	if s.changeProxy != nil {
		s.changeProxy(&o)
	}
	return s.start(relayIP, o)
}

func trusting(mode remoting.ProxyMode, ip string) Connections {
	return Connections{Proxy: mode, TrustedProxies: []netip.Prefix{netip.MustParsePrefix(ip + "/32")}}
}

var ann = access.Credentials{AccessKey: "annabel", SecretKey: "annabel-hush"}

// accounts returns an access control with the administrator ann and some whitelisted addresses.
func (s *site) accounts(white ...string) *access.Control {
	file := filepath.Join(s.t.TempDir(), "plain_acl.yml")
	text := fmt.Sprintf("globalWhiteRemoteAddresses: [%s]\naccounts: [{accessKey: %s, secretKey: %s, admin: true, defaultTopicPerm: PUB|SUB, defaultGroupPerm: PUB|SUB}]",
		strings.Join(white, ", "), ann.AccessKey, ann.SecretKey)
	s.must(os.WriteFile(file, []byte(text), 0o600))
	c, err := access.Open(access.Config{ACL: true, ACLFile: file, InnerCredentials: `{"accessKey":"servers","secretKey":"servers-hush"}`}, access.Env{})
	s.must(err)
	return c
}

// client returns a client on a machine. It has the relay for its name server, unless it is inside.
func (s *site) client(ip string, user access.Credentials) *client.Client {
	names := relayAddr
	if strings.HasPrefix(ip, "10.") {
		names = namesAddr
	}
	s.clients++
	c, err := client.New(client.Options{Network: s.host(ip), NameServers: []string{names}, ClientID: fmt.Sprint(ip, "@", s.clients), Credentials: user, TLS: s.tls})
	s.must(err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

func (s *site) producer(c *client.Client) *client.Producer {
	p, err := client.NewProducer(c, client.ProducerOptions{Group: "producers"})
	s.must(err)
	return p
}

// createTopic creates T with two queues at the brokers on some machines.
func (s *site) createTopic(ips ...string) {
	s.t.Helper()
	c := s.client("10.0.0.99", ann)
	for _, ip := range ips {
		h := &remoting.CreateTopicRequest{Topic: "T", DefaultTopic: "TBW102", ReadQueueNums: 2, WriteQueueNums: 2, Perm: 6, TopicFilterType: "SINGLE_TAG"}
		resp, err := c.Invoke(s.t.Context(), ip+":10911", remoting.NewRequest(remoting.ReqUpdateAndCreateTopic, h))
		s.must(err)
		s.must(resp.Err())
	}
}

// consume starts an orderly member of the group G.
func (s *site) consume(c *client.Client, got chan<- message.Ext) *client.Consumer {
	cs, err := client.NewConsumer(s.t.Context(), c, client.ConsumerOptions{
		Group: "G", Subscriptions: map[string]client.Expression{"T": {}}, From: remoting.FromFirstOffset, Orderly: true,
		Handler: func(_ context.Context, m message.Ext) client.Result {
			got <- m
			return client.Consumed()
		},
	})
	s.must(err)
	return cs
}

// connect returns a bare connection from outside to the relay. mux may be nil.
func (s *site) connect(mux *remoting.Mux) *remoting.Conn {
	c := remoting.NewClient(remoting.ClientOptions{Options: remoting.Options{Network: s.host(outsideIP), Mux: mux}})
	s.t.Cleanup(func() { c.Close() })
	conn, err := c.Conn(s.t.Context(), relayAddr)
	s.must(err)
	return conn
}

func requestTo(broker string, code int32, h remoting.Header) *remoting.Command {
	req := remoting.NewRequest(code, h)
	req.Ext.Set("bname", broker)
	return req
}

func queueAt(broker string) remoting.MessageQueue {
	return remoting.MessageQueue{Topic: "T", BrokerName: broker}
}

func text(body string) *message.Message { return &message.Message{Topic: "T", Body: []byte(body)} }
