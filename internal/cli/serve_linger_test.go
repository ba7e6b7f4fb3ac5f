package cli

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/remoting"
)

// routePoll is how often a Java client fetches its route.
const routePoll = 30 * time.Second

// An oldRoute is a remoting client that has just fetched its route, and keeps it whatever happens.
type oldRoute struct {
	rack    *rack
	addr    string
	rpc     *remoting.Client
	timeout time.Duration
}

func (s *rack) routeTo(m *rackMachine, o remoting.Options) *oldRoute {
	o.Network = s.operator.b.network
	r := &oldRoute{s, m.ip + ":10911", remoting.NewClient(remoting.ClientOptions{Options: o}), 3 * time.Second}
	s.t.Cleanup(func() { r.rpc.Close() })
	return r
}

func (r *oldRoute) call(code int32, h remoting.Header, body []byte) (*remoting.Command, error) {
	ctx, cancel := context.WithTimeout(context.Background(), r.timeout)
	defer cancel()
	req := remoting.NewRequest(code, h)
	req.Body = body
	resp, err := r.rpc.Invoke(ctx, r.addr, req)
	if err == nil {
		err = resp.Err()
	}
	return resp, err
}

func (r *oldRoute) send(body, properties string) error {
	h := &remoting.SendMessageRequestV2{SendMessageRequest: remoting.SendMessageRequest{ProducerGroup: "shop", Topic: "Orders", DefaultTopic: "TBW102", Properties: properties}}
	_, err := r.call(remoting.ReqSendMessageV2, h, []byte(body))
	return err
}

// keepSending sends for some time, and fails the test if a send fails. wait returns the bodies.
func (r *oldRoute) keepSending(d time.Duration) (wait func() []string) {
	var bodies []string
	var wg sync.WaitGroup
	ctx, cancel := context.WithTimeout(context.Background(), d)
	wg.Go(func() {
		for base.Sleep(ctx, 90*time.Millisecond) {
			bodies = append(bodies, fmt.Sprint(r.addr, " ", len(bodies)))
			if err := r.send(bodies[len(bodies)-1], ""); err != nil {
				r.rack.t.Errorf("send %d: %v", len(bodies), err)
				return
			}
		}
	})
	r.rack.t.Cleanup(func() { cancel(); wg.Wait() })
	return func() []string { wg.Wait(); return bodies }
}

// withSends starts the three machines, of which the first is the master, and sends it a message.
func (s *rack) withSends() *oldRoute {
	s.joinAll()
	s.operator.must(exitOK, "topic", "create", "Orders")
	r := s.routeTo(s.three[0], remoting.Options{})
	if err := r.send("first", ""); err != nil {
		s.t.Fatal(err)
	}
	return r
}

// elect makes a machine the master, and waits until it is.
func (s *rack) elect(m *rackMachine) {
	a, addr := admin.New(s.client()), m.ip+":10911"
	s.await("the election of "+m.ip, func() bool {
		g, err := a.ReplicaSetAt(s.t.Context(), addr)
		if err != nil || g.MasterAddress == addr {
			return err == nil
		}
		if i := slices.IndexFunc(g.InSync, func(r remoting.ReplicaIdentity) bool { return r.BrokerAddress == addr }); i >= 0 {
			_, _ = a.Elect(s.t.Context(), g.Controllers, g.ReplicaGroup, g.InSync[i].BrokerID) // the next round sees the result
		}
		return false
	})
}

// wantCleanExit checks that the server ends cleanly between two times from now.
func (m *rackMachine) wantCleanExit(earliest, latest time.Duration) {
	t, began := m.rack.t, time.Now()
	t.Helper()
	select {
	case <-m.done:
	case <-time.After(latest):
		t.Fatalf("%s still runs after %v:\n%s", m.ip, latest, m.stderr)
	}
	if took := time.Since(began); took < earliest || m.out.code != exitOK || strings.Contains(m.out.stderr, `"level":"ERROR"`) {
		t.Errorf("%s has ended after %v with code %d:\n%s", m.ip, took, m.out.code, m.out.stderr)
	}
}

func TestMasterLingersUntilClientsHaveTheNewRoute(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--http", ":5557", "--http-messages", "--relay-listen", "0.0.0.0:8080", "--relay-advertise", "10.0.0.1:8080")
		r, m := s.withSends(), s.three[0]
		sent := r.keepSending(routePoll + time.Second)
		m.signal(syscall.SIGTERM)
		m.awaitLog("lingering")

		s.operator.b.wantPage(nil, "http://10.0.0.1:5557/readyz", http.StatusServiceUnavailable, "stopping")
		s.operator.b.wantPage(nil, "http://10.0.0.1:5557/readyz?for=consumers", http.StatusServiceUnavailable, "stopping")
		keepsAlive := &http.Client{Transport: &http.Transport{DialContext: s.operator.b.network.Dial}}
		defer keepsAlive.CloseIdleConnections()
		health, err := keepsAlive.Get("http://10.0.0.1:5557/healthz")
		if err != nil || health.Body.Close() != nil || health.StatusCode != http.StatusOK || !health.Close {
			t.Errorf("want a success that closes its connection: %v, %v", health, err)
		}
		s.operator.b.wantPage(nil, "http://10.0.0.1:5557/metrics", http.StatusOK, "")
		posted := m.post("by HTTP")
		// Its name server has the new route, and its store is free for tools.
		s.operator.b.must(exitOK, "send", "Orders", "--body", "by the new route", "--namesrv", "10.0.0.1:9876")
		s.operator.b.must(exitOK, "send", "Orders", "--body", "by the relay", "--namesrv", "10.0.0.1:8080")
		m.b.must(exitOK, "store", "verify", "/data")

		heartbeat := remoting.EncodeBody(&remoting.Heartbeat{ClientID: "client", Producers: []remoting.ProducerData{{GroupName: "shop"}}})
		if _, err := r.call(remoting.ReqHeartBeat, nil, heartbeat); err != nil {
			t.Error("heartbeat:", err)
		}
		pull := &remoting.PullMessageRequest{ConsumerGroup: "billing", Topic: "Orders", MaxMsgNums: 1, SysFlag: remoting.PullSubscription, Subscription: "*"}
		if resp, err := r.call(remoting.ReqPullMessage, pull, nil); err != nil || !strings.Contains(string(resp.Body), "first") {
			t.Errorf("pull: %v, %v", resp, err)
		}
		if _, err := r.call(remoting.ReqGetBrokerHAStatus, nil, nil); err == nil || !strings.Contains(err.Error(), "it is stopping") {
			t.Errorf("a tool's request: %v", err)
		}

		bodies := sent()
		for web := s.operator.b.httpClient(nil); ; { // to the last, a request succeeds or finds the port closed
			resp, err := web.Post("http://10.0.0.1:5557/topics/Orders/messages", "text/plain", strings.NewReader("late"))
			if err != nil {
				break
			}
			if resp.Body.Close(); resp.StatusCode != http.StatusOK {
				t.Fatal(resp.Status)
			}
		}
		m.wantCleanExit(0, 5*time.Second)
		s.wantStored(append(bodies, posted, "by the new route", "by the relay")...)
	})
}

func TestLingerFollowsTheNextSwitchoverWithUsersAndTLS(t *testing.T) {
	tier.Slow(t, "runs a cluster with TLS for half a minute")
	t.Chdir(t.TempDir())
	cert, key := writeCertificate(t)
	rewrite(t, "closed.conf", usersSettings)
	rewrite(t, "root.password", "rootsecret")
	rewrite(t, "servers.password", "serverssecret")
	t.Setenv("GANTRY_ACCESS_KEY", "root")
	t.Setenv("GANTRY_SECRET_KEY", "rootsecret")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = []string{"--config", "closed.conf", "--tls-cert", cert, "--tls-key", key, "--tls-required"}
		s.joinAll()
		root := func(line string) { s.operator.must(exitOK, append(strings.Fields(line), "--tls-skip-verify")...) }
		root("topic create Orders")
		root("group create billing")
		root("user create worker --password workersecret")
		root("user allow worker --topic Orders --group billing --actions pub,sub")
		root("user create guest --password guestsecret")
		as := func(user string) *oldRoute {
			sign := access.Credentials{AccessKey: user, SecretKey: user + "secret"}.Sign
			return s.routeTo(s.three[0], remoting.Options{TLS: &tls.Config{InsecureSkipVerify: true}, Sign: sign})
		}
		worker := as("worker")
		sent := worker.keepSending(routePoll)
		time.Sleep(15 * time.Second) // the replicas list their group every 10 s
		s.three[0].signal(syscall.SIGTERM)
		s.three[0].awaitLog("lingering")

		if err := as("guest").send("without permission", ""); err == nil {
			t.Error("a user without permission has sent a message")
		}
		// The check of this request reads the message that it names.
		back := &remoting.SendBackRequest{Group: "billing", OriginTopic: "Orders", MaxReconsumeTimes: 16}
		if _, err := worker.call(remoting.ReqConsumerSendMsgBack, back, nil); err != nil {
			t.Error("a consumer's retry:", err)
		}
		for _, id := range []string{"1", "2", "3"} { // one is the third machine's, and the others fail or change nothing
			if !strings.Contains(s.three[2].stderr.String(), `"isMaster":true`) {
				s.operator.ask(strings.Fields("admin electMaster -a 10.0.0.2:9878 -c DefaultCluster --brokerName broker-a --tls-skip-verify -b " + id)...)
			}
		}
		s.three[2].awaitLog(`"isMaster":true`)
		sent()
		s.three[0].wantCleanExit(10*time.Second, routePoll)
	})
}

func TestRecentMasterLingersForTheRest(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		sent := s.withSends().keepSending(routePoll)
		s.elect(s.three[1])
		time.Sleep(20 * time.Second)
		s.three[0].signal(syscall.SIGTERM)
		s.three[0].wantCleanExit(10*time.Second, 15*time.Second)
		s.wantStored(sent()...)
	})
}

// retire runs "cluster retire" without the usual limit of a command, because it waits for the end of a linger.
func (s *rack) retire(ip string) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
	defer cancel()
	if got := s.operator.b.runIn(ctx, "", "cluster", "retire", ip, "--namesrv", s.operator.at.NameServer); got.code != exitOK {
		s.t.Fatalf("retire %s: %+v", ip, got)
	}
}

func TestRetiredMasterLingers(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		r := s.withSends()
		s.grow("10.0.0.4")
		sent := r.keepSending(routePoll)
		s.retire("10.0.0.1")
		s.three[0].wantCleanExit(0, 2*routePoll)
		s.wantStored(sent()...)
	})
}

func TestStopsWithoutALinger(t *testing.T) {
	tier.Slow(t, "it takes seconds of CPU time")
	for name, stop := range map[string]func(*rack) *rackMachine{
		"Ctrl-C": func(s *rack) *rackMachine {
			s.withSends()
			s.three[0].signal(os.Interrupt)
			return s.three[0]
		},
		"a slave": func(s *rack) *rackMachine {
			s.withSends()
			_ = s.routeTo(s.three[1], remoting.Options{}).send("forwarded", "") // only the attempt counts
			s.three[1].signal(syscall.SIGTERM)
			return s.three[1]
		},
		"only sends by HTTP": func(s *rack) *rackMachine {
			s.flags = append(s.flags, "--http", ":5557", "--http-messages")
			s.joinAll()
			s.operator.must(exitOK, "topic", "create", "Orders")
			s.three[0].post("at the master")
			s.three[1].post("through a slave")
			s.three[0].signal(syscall.SIGTERM)
			return s.three[0]
		},
		"no recent send": func(s *rack) *rackMachine {
			s.withSends()
			time.Sleep(2*routePoll + time.Second)
			s.three[0].signal(syscall.SIGTERM)
			return s.three[0]
		},
		"no successor": func(s *rack) *rackMachine {
			s.withSends()
			s.three[1].stop()
			s.three[2].stop()
			time.Sleep(time.Second)
			s.three[0].signal(syscall.SIGTERM)
			return s.three[0]
		},
		"the successor needs it as a replica": func(s *rack) *rackMachine {
			s.withSends()
			s.three[2].stop()
			time.Sleep(time.Second)
			s.three[0].signal(syscall.SIGTERM)
			return s.three[0]
		},
	} {
		t.Run(name, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				m := stop(s)
				m.wantCleanExit(0, 2*time.Second)
				if strings.Contains(m.out.stderr, "lingering") {
					t.Error(m.out.stderr)
				}
			})
		})
	}
}

func TestLingerEndsEarly(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, c := range map[string]struct {
		cause  func(*rack)
		within time.Duration
	}{
		"a second SIGTERM":    {func(s *rack) { s.three[0].signal(syscall.SIGTERM) }, time.Second},
		"Ctrl-C":              {func(s *rack) { s.three[0].signal(os.Interrupt) }, time.Second},
		"a replica is killed": {func(s *rack) { s.three[2].die(s.three[2].process.Kill) }, 5 * time.Second},
		"the others stop":     {func(s *rack) { s.three[1].signal(os.Interrupt); s.three[2].signal(os.Interrupt) }, 5 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			inRack(t, func(t *testing.T, s *rack) {
				s.withSends()
				s.three[0].signal(syscall.SIGTERM)
				s.three[0].awaitLog("lingering")
				c.cause(s)
				s.three[0].wantCleanExit(0, c.within)
			})
		})
	}
}

func TestKillDuringTheLingerIsACleanStop(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.joinAll()
		load, m := s.startLoad(), s.three[0]
		m.signal(syscall.SIGTERM)
		m.awaitLog("lingering")
		if _, err := m.disk.Stat("/data/abort"); err == nil {
			t.Error("the store is open")
		}
		time.Sleep(10 * time.Second)
		m.die(m.host.PowerOff)
		m.join()
		s.awaitWhole()
		if log := m.stderr.String(); strings.Contains(log, `"level":"ERROR"`) || strings.Contains(log, "crash") {
			t.Error(log)
		}
		load.wantAll()
	})
}

func TestRelayOfARestartedMachineFindsTheMasterAtOnce(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	inRack(t, func(t *testing.T, s *rack) {
		s.flags = append(s.flags, "--relay-listen", "0.0.0.0:8080")
		s.withSends()
		s.elect(s.three[2])
		m := s.three[0] // its relay asks its own name server first
		m.stop()
		time.Sleep(100 * time.Millisecond) // the master tries to register there, and then pauses
		m.join()
		m.awaitLog("following the master")

		relay := remoting.NewClient(remoting.ClientOptions{Dial: s.operator.b.network.Dial})
		defer relay.Close()
		ask := call.Via(relay).Within(time.Second)
		var own remoting.ClusterInfo
		if _, err := ask.Call(t.Context(), m.ip+":9876", nameservers.ClusterRequest(), &own); err != nil || nameservers.Master(&own, "broker-a") != "" {
			t.Fatalf("the test needs a name server that has no master yet: %v, %v", own, err)
		}
		req := remoting.NewRequest(remoting.ReqGetMaxOffset, nil)
		for name, value := range map[string]string{"topic": "Orders", "queueId": "0", "bname": "broker-a"} {
			req.Ext.Set(name, value)
		}
		if _, err := ask.Call(t.Context(), m.ip+":8080", req, nil); err != nil {
			t.Error(err)
		}
	})
}
