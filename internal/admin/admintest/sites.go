package admintest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/cluster/controller"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

const siteNameServers = "10.1.0.1:9876;10.2.0.1:9876"

// Sites has the machines east (10.1.0.1), west (10.2.0.1) and third (10.3.0.1), each with a controller.
// The first two have name servers, and clients run on the third.
type Sites struct {
	*admin.Admin
	Net         *memnet.Net
	Hosts       map[string]*memnet.Host
	Credentials access.Credentials // of the clients that connect from now on
	t           testing.TB
}

// StartSites starts no brokers. third is the siteName of the third controller.
func StartSites(t testing.TB, third string) *Sites {
	s := &Sites{Net: memnet.New(), Hosts: map[string]*memnet.Host{}, t: t}
	for i, name := range []string{"east", "west", "third"} {
		host, site := s.Net.Host(fmt.Sprintf("10.%d.0.1", i+1)), third
		s.Hosts[name] = host
		if name != "third" {
			site = name
			servertest.NameServer(t, host, host.Addr().String()+":9876")
		}
		c, err := controller.Start(t.Context(), controller.Options{
			Dir: "/c", FS: memfs.New(), Network: host, Site: site, SelfID: fmt.Sprint("n", i), Peers: "n0-10.1.0.1:9878;n1-10.2.0.1:9878;n2-10.3.0.1:9878",
		})
		must(t, err)
		t.Cleanup(func() { c.Close() })
	}
	s.Admin = admin.New(s.Connect())
	return s
}

// Connect returns a new client with the commands' default timeout.
func (s *Sites) Connect() *client.Client { return s.connectAt("third") }

func (s *Sites) connectAt(site string) *client.Client {
	c, err := client.New(client.Options{NameServers: []string{siteNameServers}, Network: s.Hosts[site], Credentials: s.Credentials, Timeout: 5 * time.Second})
	must(s.t, err)
	s.t.Cleanup(func() { c.Close() })
	return c
}

// Options are those of a broker in a site, under the controllers.
func (s *Sites) Options(site, name string, settings ...string) broker.Options {
	ip := s.Hosts[site].Addr().String()
	return BrokerOptions(s.t, s.Hosts[site], "", name, slices.Concat([]string{
		"siteName=" + site, "brokerIP1=" + ip, "bindAddress=" + ip, "namesrvAddr=" + siteNameServers,
		"enableControllerMode=true", "allAckInSyncStateSet=true", "controllerAddr=10.1.0.1:9878;10.2.0.1:9878;10.3.0.1:9878",
	}, settings)...)
}

// StartWith starts a broker, and gives it the time to find its role.
func (s *Sites) StartWith(o broker.Options) *broker.Broker {
	b := servertest.Start(s.t, broker.Start, o)
	time.Sleep(12 * time.Second)
	return b
}

// Start is StartWith for Options.
func (s *Sites) Start(site, name string, settings ...string) *broker.Broker {
	return s.StartWith(s.Options(site, name, settings...))
}

// Send stores a message in the topic T, as a client in the site of the master.
func (s *Sites) Send(site string, master *broker.Broker) {
	s.t.Helper()
	a := admin.New(s.connectAt(site))
	must(s.t, a.Do(s.t.Context(), master.Addr(), remoting.ReqSendMessage, &remoting.SendMessageRequest{
		ProducerGroup: "P", Topic: "T", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1,
	}, []byte("text")))
	time.Sleep(time.Second)
}

// Silence cuts a site off until heal is called, and waits until the others have noticed.
func (s *Sites) Silence(site string) (heal func()) {
	var heals []func()
	for name, host := range s.Hosts {
		if name != site {
			heals = append(heals, s.Net.Partition(s.Hosts[site], host))
		}
	}
	time.Sleep(40 * time.Second)
	return func() {
		for _, heal := range heals {
			heal()
		}
		time.Sleep(90 * time.Second)
	}
}
