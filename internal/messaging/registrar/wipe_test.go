package registrar

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/rpc/nameservers"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

// startJavaNames starts a name server for one broker that treats permissions as
// Java's does: a new version of the topics overwrites them.
func startJavaNames(t *testing.T, host *memnet.Host) string {
	var mu sync.Mutex
	var version remoting.DataVersion
	queues := map[string]*remoting.QueueData{}
	mux := remoting.NewMux()
	mux.Handle(func(_ context.Context, _ *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		mu.Lock()
		defer mu.Unlock()
		resp := remoting.NewResponse(remoting.CodeSuccess, "")
		resp.Language = remoting.LanguageJava
		switch cmd.Code {
		case remoting.ReqRegisterBroker:
			all, err := remoting.DecodeRegisterBroker(cmd.Body, false, cmd.Version)
			if err != nil || all.Topics.DataVersion == version {
				return resp, err
			}
			version = all.Topics.DataVersion
			for name, topic := range all.Topics.Topics {
				queues[name] = &remoting.QueueData{BrokerName: cmd.Ext.Value("brokerName"), Perm: topic.Perm}
			}
		case remoting.ReqGetRouteInfoByTopic:
			resp.Body = remoting.EncodeBody(&remoting.TopicRouteData{QueueDatas: []remoting.QueueData{*queues[cmd.Ext.Value("topic")]}})
		case remoting.ReqWipeWritePermOfBroker:
			for _, q := range queues {
				q.Perm &^= remoting.PermWrite
			}
		case remoting.ReqAddWritePermOfBroker:
			for _, q := range queues {
				q.Perm = remoting.PermRead | remoting.PermWrite
			}
		}
		return resp, nil
	}, remoting.ReqRegisterBroker, remoting.ReqUnregisterBroker, remoting.ReqGetRouteInfoByTopic,
		remoting.ReqWipeWritePermOfBroker, remoting.ReqAddWritePermOfBroker)
	return serveMux(t, host, mux)
}

// New topics and changes of brokerPermission leave a drained broker drained.
func TestWipedBrokerStaysWiped(t *testing.T) {
	for kind, start := range map[string]func(*testing.T, *memnet.Host) string{
		"gantry": func(t *testing.T, host *memnet.Host) string {
			return servertest.NameServer(t, host, "127.0.0.1:0").Addr().String()
		},
		"java": startJavaNames,
	} {
		t.Run(kind, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				host := memnet.New().Host()
				addr := start(t, host)
				r := startRig(t, host, limit, addr)
				r.registerAll()
				admin := func(code int32) {
					ask(t, host, addr, remoting.NewRequest(code, &remoting.BrokerNameRequest{BrokerName: "b"}), nil)
				}
				want := func(perm int32, topics ...string) {
					t.Helper()
					r.registerAll()
					for _, topic := range topics {
						var route remoting.TopicRouteData
						ask(t, host, addr, nameservers.RouteRequest(topic), &route)
						if got := route.QueueDatas[0].Perm; got != perm {
							t.Errorf("%s has perm %d, want %d", topic, got, perm)
						}
					}
				}
				readOnlyAndBack := func() {
					r.permission.Store(4)
					r.BrokerChanged(t.Context())
					want(4, "Old")
					r.permission.Store(6)
					r.BrokerChanged(t.Context())
				}
				r.createTopic("Old")
				readOnlyAndBack()
				want(6, "Old")

				// The broker must not take its own drain for a wipe, which would outlast the drain.
				r.env.Topics.BeginDrain(1, false)
				r.BrokerChanged(t.Context())
				want(4, "Old")
				r.env.Topics.EndDrain()
				r.BrokerChanged(t.Context())
				want(6, "Old")

				admin(remoting.ReqWipeWritePermOfBroker)
				r.createTopic("New")
				r.createTopic("%RETRY%G")
				want(4, "Old", "New", "%RETRY%G")
				readOnlyAndBack()
				want(4, "Old")

				admin(remoting.ReqAddWritePermOfBroker)
				r.createTopic("Later")
				want(6, "Old", "New", "Later")
			})
		})
	}
}
