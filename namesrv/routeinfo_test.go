package namesrv

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/remoting"
)

func TestZoneMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := startTest(t, Options{})
		tt := newTableTest(t, defaultBounds)
		tt.routeTable = tc.srv.routes
		for _, b := range []struct {
			name, zone string
			id         int64
		}{{"e", "east", 0}, {"none", "", 0}, {"slave", "west", 1}, {"w", "west", 0}} {
			spec := brokerA().at(b.id, b.name+":10911")
			spec.name = b.name
			reg(spec, func(r *registration) { r.zone, r.filterServers = b.zone, []string{b.name + ":1"} })(tt)
		}
		const all = "e none slave w"
		for _, c := range []struct{ mode, zone, want string }{
			{"", "east", all},
			{"true", "east", "e slave"},
			{"TRUE", "West", "slave w"},
			{"true", "north", "slave"},
			{"true", " ", all},
			{"false", "east", all},
		} {
			req := remoting.NewRequest(remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: "T1"})
			req.Ext.Set("__ZONE_MODE", c.mode)
			req.Ext.Set("__ZONE_NAME", c.zone)
			resp, err := tc.Invoke(t.Context(), tc.addr, req)
			if err != nil {
				t.Fatal(err)
			}
			var route remoting.TopicRouteData
			if err := remoting.DecodeBody(resp.Body, &route); err != nil {
				t.Fatal(err)
			}
			var brokers, queues []string
			for _, b := range route.BrokerDatas {
				brokers = append(brokers, b.BrokerName)
			}
			for _, q := range route.QueueDatas {
				queues = append(queues, q.BrokerName)
			}
			if strings.Join(brokers, " ") != c.want || strings.Join(queues, " ") != c.want || len(route.FilterServerTable) != len(brokers) {
				t.Errorf("mode %q, zone %q: got %s, want the brokers %s", c.mode, c.zone, resp.Body, c.want)
			}
		}
	})
}
