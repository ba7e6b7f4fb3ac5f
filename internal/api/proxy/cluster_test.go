package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/remoting"
)

func TestHasDefaults(t *testing.T) {
	for body, want := range map[string]bool{
		`{}`: true,
		`{"groupRetryPolicy":{"type":"CUSTOMIZED"}}`:  true,
		`{"groupRetryPolicy":{"type":"EXPONENTIAL"}}`: false,
		`{"consumeMessageOrderly":true}`:              false,
		`{"retryMaxTimes":1}`:                         false,
	} {
		var g remoting.GroupConfig
		if err := remoting.DecodeBody([]byte(body), &g); err != nil || hasDefaults(&g) != want {
			t.Errorf("%s: want %v, %v", body, want, err)
		}
	}
}

// A mockBroker has the topic T and the group G until a test changes it.
type mockBroker struct {
	down, unlisted, masterless, lacksTopic, ordered bool
	// The name server lists it as the master, but it is none, and rejects those who ask for one.
	deposed bool
	// The first master responds to nothing, or responds to sends with sendCode.
	frozen   bool
	sendCode int32
	// successor is the address of a new master.
	successor string
	// How it creates T on first use, and from when the name server lists that.
	java, declines bool
	registersAfter time.Duration
	registered     time.Time
}

// A mock plays the name server "names" and the brokers "a" and "b" in virtual time. The
// name server "empty" knows no broker, and "silent" cannot be reached.
type mock struct {
	*Cluster
	mu      sync.Mutex
	brokers map[string]*mockBroker
	pop     func(*remoting.Command) *remoting.Command // nil: a pop gets no response
}

func withMock(t *testing.T, f func(*testing.T, *mock)) {
	synctest.Test(t, func(t *testing.T) {
		m := &mock{brokers: map[string]*mockBroker{"a": {}, "b": {}}}
		var serving sync.WaitGroup
		defer serving.Wait()
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
			if addr == "silent" {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			mux := remoting.NewMux()
			mux.Handle(func(ctx context.Context, _ *remoting.Conn, req *remoting.Command) (*remoting.Command, error) {
				m.mu.Lock()
				pop := m.pop
				m.mu.Unlock()
				if pop != nil && slices.Contains([]int32{remoting.ReqPopMessage, remoting.ReqPopLiteMessage, remoting.ReqNotification}, req.Code) {
					return pop(req), nil
				}
				if req.Code == remoting.ReqPopMessage || m.isFrozen(addr) {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return m.answer(addr, req)
			}, remoting.ReqPopLiteMessage, remoting.ReqNotification, remoting.ReqCreateOnFirstUse, remoting.ReqPopMessage, remoting.ReqSendMessage, remoting.ReqGetBrokerClusterInfo, remoting.ReqGetRouteInfoByTopic, remoting.ReqGetTopicConfig, remoting.ReqGetSubscriptionGroupConfig)
			server, err := remoting.NewServer(remoting.ServerOptions{Options: remoting.Options{Mux: mux}})
			if err != nil {
				return nil, err
			}
			near, far := net.Pipe()
			server.ServeConn(far)
			serving.Go(func() {
				<-m.ctx.Done()
				server.Close()
			})
			return near, nil
		}
		m.Cluster = New(Options{NameServers: []string{"names"}, Client: remoting.ClientOptions{Dial: dial}})
		defer m.Close()
		f(t, m)
	})
}

func (m *mock) isFrozen(addr string) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.brokers[addr] != nil && m.brokers[addr].frozen
}

func (m *mock) answer(addr string, req *remoting.Command) (*remoting.Command, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if resp := m.brokers[addr].createOnFirstUse(req); resp != nil {
		return resp, nil
	}
	code := req.Code
	info, route := remoting.ClusterInfo{BrokerAddrTable: make(map[string]remoting.BrokerData)}, remoting.TopicRouteData{}
	for name, b := range m.brokers {
		if b.unlisted || addr == "empty" {
			continue
		}
		info.BrokerAddrTable[name] = remoting.BrokerData{BrokerName: name, BrokerAddrs: map[int64]string{0: cmp.Or(b.successor, name)}}
		if b.masterless {
			info.BrokerAddrTable[name] = remoting.BrokerData{BrokerName: name, BrokerAddrs: map[int64]string{1: name}}
		}
		if !b.lacksTopic && !time.Now().Before(b.registered) || req.Ext.Value("topic") == "TBW102" {
			route.QueueDatas = append(route.QueueDatas, remoting.QueueData{BrokerName: name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6})
		}
	}
	var body remoting.Body
	switch b := m.brokers[addr]; {
	case code == remoting.ReqGetBrokerClusterInfo:
		body = &info
	case code == remoting.ReqGetRouteInfoByTopic && len(route.QueueDatas) > 0:
		body = &route
	case b != nil && b.down:
		return nil, errors.New("down")
	case b != nil && b.deposed && req.Ext.Value(ownfield.Direct) == "true":
		return remoting.NewResponse(remoting.CodeServiceNotAvailable, ""), nil
	case code == remoting.ReqSendMessage:
		return remoting.NewResponse(b.sendCode, ""), nil
	case code == remoting.ReqGetSubscriptionGroupConfig:
		g := remoting.NewGroupConfig("G")
		g.ConsumeMessageOrderly = b.ordered
		body = &g
	case b != nil && !b.lacksTopic:
		body = &remoting.TopicConfig{TopicName: "T"}
	default:
		return remoting.NewResponse(remoting.CodeTopicNotExist, ""), nil
	}
	resp := remoting.NewResponse(remoting.CodeSuccess, "")
	resp.Body = remoting.EncodeBody(body)
	return resp, nil
}

// become gives the brokers their states, and keeps the caches in use for d.
func (m *mock) become(a, b mockBroker, d time.Duration) {
	m.mu.Lock()
	m.brokers["a"], m.brokers["b"] = &a, &b
	m.mu.Unlock()
	for range d / freshFor {
		_, _ = m.Route(m.ctx, "T")
		_, _ = m.Group(m.ctx, "G", "")
		time.Sleep(freshFor)
		synctest.Wait()
	}
}

func TestGroupStaysOrderedWhileItsBrokerIsAway(t *testing.T) {
	withMock(t, func(t *testing.T, m *mock) {
		for _, step := range []struct {
			what    string
			a       mockBroker
			ordered bool
		}{
			{"configured at one broker", mockBroker{ordered: true}, true},
			{"that broker does not answer", mockBroker{down: true}, true},
			{"it has lost its disk, and is listed as the master", mockBroker{deposed: true}, true},
			{"it has left the name server", mockBroker{down: true, unlisted: true}, true},
			{"it has the defaults again", mockBroker{}, false},
		} {
			m.become(step.a, mockBroker{}, 5*time.Minute)
			if g, err := m.Group(t.Context(), "G", ""); err != nil || g.ConsumeMessageOrderly != step.ordered {
				t.Errorf("%s: ordered %v, %v", step.what, g != nil && g.ConsumeMessageOrderly, err)
			}
		}
	})
}

func TestFirstLookUpsAfterAHandOverReachTheSuccessor(t *testing.T) {
	for name, isRight := range map[string]func(*mock) bool{
		"group": func(m *mock) bool {
			g, err := m.Group(m.ctx, "G", "")
			return err == nil && g.ConsumeMessageOrderly
		},
		"topic": func(m *mock) bool {
			_, err := m.topicAt(m.ctx, "a", "T")
			return err == nil
		},
	} {
		withMock(t, func(t *testing.T, m *mock) {
			if _, err := m.Broker(m.ctx, "a"); err != nil { // it caches the masters
				t.Fatal(err)
			}
			time.Sleep(freshFor / 2)
			m.become(mockBroker{deposed: true, successor: "a2"}, mockBroker{}, 0)
			m.brokers["a2"] = &mockBroker{ordered: true, unlisted: true}
			if !isRight(m) {
				t.Errorf("the %s is not that of the successor", name)
			}
		})
	}
}

func TestLookUpsGoToTheMasterThatTheLocalBrokerFollows(t *testing.T) {
	withMock(t, func(t *testing.T, m *mock) {
		m.brokers["a2"] = &mockBroker{ordered: true, unlisted: true}
		m.opts.Local, m.opts.IsMaster, m.opts.LocalsMaster = &gateway.Local{Name: "a"}, func() bool { return false }, func() string { return "a2" }
		if g, err := m.Group(m.ctx, "G", "a"); err != nil || !g.ConsumeMessageOrderly {
			t.Errorf("got %+v, %v, which is of the master that the name server lists", g, err)
		}
	})
}

func TestDefaultsOfOthersDoNotCountForABrokerThatWasAway(t *testing.T) {
	for _, away := range []mockBroker{{down: true}, {masterless: true}, {deposed: true}, {down: true, unlisted: true}} {
		withMock(t, func(t *testing.T, m *mock) {
			m.become(away, mockBroker{}, 0)
			if _, err := m.Group(m.ctx, "G", "b"); err != nil {
				t.Errorf("%+v: at the other broker: %v", away, err)
			}
			if g, err := m.Group(m.ctx, "G", "a"); err == nil {
				t.Errorf("%+v: the group is taken to be %+v", away, g)
			}
			m.become(mockBroker{ordered: true}, mockBroker{}, 0)
			time.Sleep(recentFor)
			if g, err := m.Group(m.ctx, "G", "a"); err != nil || !g.ConsumeMessageOrderly {
				t.Errorf("%+v: after its return: %+v, %v", away, g, err)
			}
		})
	}
}

func TestRouteOutlastsRestartOfNameServer(t *testing.T) {
	withMock(t, func(t *testing.T, m *mock) {
		const short, long = 30 * time.Second, 2 * time.Minute
		listed, unlisted := mockBroker{}, mockBroker{unlisted: true}
		for _, step := range []struct {
			what  string
			a, b  mockBroker
			lasts time.Duration
			want  string
		}{
			{"the name server knows no broker", unlisted, unlisted, short, "ab"},
			{"one broker has registered again", listed, unlisted, short, "ab"},
			{"the other never does", listed, unlisted, long, "a"},
			{"a broker has stopped", listed, mockBroker{unlisted: true, down: true}, 3 * freshFor, "a"},
			{"a broker has deleted the topic", listed, mockBroker{lacksTopic: true}, 3 * freshFor, "a"},
			{"both have", mockBroker{lacksTopic: true}, mockBroker{lacksTopic: true}, 3 * freshFor, ""},
		} {
			m.become(listed, listed, short)
			m.become(step.a, step.b, step.lasts)
			route, _ := m.Route(t.Context(), "T")
			var got string
			for _, q := range route.Brokers {
				if _, err := m.Broker(t.Context(), q.BrokerName); err == nil {
					got += q.BrokerName
				}
			}
			if got != step.want {
				t.Errorf("%s: the route has the brokers %q, want %q", step.what, got, step.want)
			}
		}
	})
}

// replicas 14
func TestBrokerWithoutAMasterStaysInTheRoute(t *testing.T) {
	gone := mockBroker{unlisted: true, down: true}
	for name, c := range map[string]struct {
		before, outage time.Duration
		b              mockBroker
		want           string
	}{
		"only slaves are listed":         {freshFor, 2 * absenceTime, mockBroker{masterless: true}, "2 [b]"},
		"the proxy starts in the outage": {0, freshFor, mockBroker{masterless: true}, "2 [b]"},
		"no member is listed":            {freshFor, absenceTime / 2, gone, "2 [b]"},
		"the broker is retired":          {freshFor, absenceTime + time.Minute, gone, "1 []"},
	} {
		withMock(t, func(t *testing.T, m *mock) {
			m.become(mockBroker{}, mockBroker{}, c.before)
			m.become(mockBroker{}, c.b, c.outage)
			route, err := m.Route(t.Context(), "T")
			if got := fmt.Sprint(len(route.Brokers), route.Away); got != c.want || err != nil {
				t.Errorf("%s: brokers and those away: %s, %v; want %s", name, got, err, c.want)
			}
		})
	}
}

func TestTopicIsAbsentOnlyIfNoNameServerHasIt(t *testing.T) {
	for _, tc := range []struct {
		servers []string
		want    error
	}{
		{[]string{"empty", "names"}, nil},
		{[]string{"empty", "silent", "names"}, nil},
		{[]string{"empty", "silent"}, gateway.ErrNoMaster},
	} {
		withMock(t, func(t *testing.T, m *mock) {
			m.useNameServers(tc.servers)
			began := time.Now()
			route, err := m.Route(t.Context(), "T")
			if took := time.Since(began); !errors.Is(err, tc.want) || err == nil && len(route.Brokers) != 2 || took >= lookUpTimeout {
				t.Errorf("%v: %d brokers and %v after %v, want %v", tc.servers, len(route.Brokers), err, took, tc.want)
			}
		})
	}
}

func TestFailedLookUpIsNotRepeatedAsTheNextAnswer(t *testing.T) {
	for what, lookUp := range map[string]func(*mock) error{
		"route": func(m *mock) error { _, err := m.Route(m.ctx, "T"); return err },
		"group": func(m *mock) error { _, err := m.Group(m.ctx, "G", ""); return err },
	} {
		withMock(t, func(t *testing.T, m *mock) {
			m.useNameServers([]string{"silent"})
			if lookUp(m) == nil {
				t.Fatalf("%s: found without a name server", what)
			}
			time.Sleep(30 * time.Second)
			m.useNameServers([]string{"names"})
			if err := lookUp(m); err != nil {
				t.Errorf("%s when the name server is back: %v", what, err)
			}
		})
	}
}

// An old master first asks for a group during its switchover. That failure must not be cached.
func TestGroupIsFetchedAgainSoonAfterAnElection(t *testing.T) {
	withMock(t, func(t *testing.T, m *mock) {
		m.become(mockBroker{masterless: true}, mockBroker{unlisted: true}, 0)
		if _, err := m.Group(m.ctx, "G", ""); !errors.Is(err, gateway.ErrNoMaster) {
			t.Fatalf("without a master: %v", err)
		}
		m.become(mockBroker{}, mockBroker{unlisted: true}, 0)
		time.Sleep(recentFor)
		if _, err := m.Group(m.ctx, "G", ""); err != nil {
			t.Errorf("with a master: %v", err)
		}
	})
}
