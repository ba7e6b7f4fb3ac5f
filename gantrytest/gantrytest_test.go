package gantrytest

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"

	"go.uber.org/goleak"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// TestStart: one call gives a pair that routes to itself, two pairs do not
// disturb each other, and nothing is left running. It has real ports, as users do.
func TestStart(t *testing.T) {
	before := goleak.IgnoreCurrent()
	t.Run("pair", func(t *testing.T) {
		a, b := Start(t), Start(t)
		if a.Addr == b.Addr || a.NameServer == b.NameServer {
			t.Fatalf("two pairs share addresses: %v, %v", a, b)
		}
		client := remoting.NewClient(remoting.ClientOptions{Timeout: requestTimeout, DialTimeout: requestTimeout})
		defer client.Close()
		for _, p := range []*Pair{a, b} {
			resp, err := client.Invoke(t.Context(), p.NameServer, remoting.NewRequest(remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: "TBW102"}))
			if err != nil || resp.Code != remoting.CodeSuccess {
				t.Fatalf("route: %v, %v", resp, err)
			}
			var route remoting.TopicRouteData
			if err := remoting.DecodeBody(resp.Body, &route); err != nil {
				t.Fatal(err)
			}
			if got := route.BrokerDatas[0].BrokerAddrs[0]; got != p.Addr {
				t.Errorf("route names %s, want %s", got, p.Addr)
			}
		}
		a.Stop()
		a.Stop()
	})
	goleak.VerifyNone(t, before)
}

func TestPairSyncsOnlyIfItIsToldTo(t *testing.T) {
	for want, all := range map[string][]Options{
		"ASYNC_FLUSH": {{}},
		"SYNC_FLUSH":  {{Store: store.Options{Flush: store.FlushSync}}, {Properties: map[string]string{"flushDiskType": "SYNC_FLUSH"}}},
	} {
		for _, o := range all {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				o.Network, o.Logger = memnet.New().Host(), slog.New(slog.NewTextHandler(&log, nil))
				p := Start(t, o)
				got := p.Broker.Settings().Value("flushDiskType")
				p.Stop()
				if got != want || strings.Contains(log.String(), "FLUSH") {
					t.Errorf("got %s, want %s and no word of it in\n%s", got, want, &log)
				}
			})
		}
	}
}
