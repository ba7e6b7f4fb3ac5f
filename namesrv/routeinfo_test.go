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

func TestRouteHasTheFormThatItsClientReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tc := startTest(t, Options{OrderMessageEnable: true})
		tt := newTableTest(t, defaultBounds)
		tt.routeTable = tc.srv.routes
		reg(brokerA().at(0, "m:1"), func(r *registration) {
			r.mappings = map[string][]byte{"T1": []byte(`{"bname":"7","currIdMap":{"0":1,"2":0},"epoch":5}`)}
		})(tt)
		reg(brokerA().at(1, "s:1"))(tt)
		tc.ok(remoting.ReqPutKVConfig, &remoting.PutKVRequest{Namespace: orderNamespace, Key: "T1", Value: "broker-a:4"}, nil)
		bare := []string{`"brokerAddrs":{0:"m:1",1:"s:1"}`, `{"broker-a":{"bname":"7","currIdMap":{0:1,2:0},"epoch":5}}`, `"orderTopicConf":"broker-a:4"`}
		quoted := []string{`"brokerAddrs":{"0":"m:1","1":"s:1"}`, `"currIdMap":{"0":1,"2":0}`, bare[2]}
		for _, c := range []struct {
			code, version int32
			fields        remoting.Fields
			want          []string
		}{
			{remoting.ReqGetRouteInfoByTopic, 401, nil, quoted}, // this one fills the cache
			{remoting.ReqGetRouteInfoByTopic, 317, nil, bare},
			{remoting.ReqGetRouteInfoByTopic, 400, nil, bare},
			{remoting.ReqGetRouteInfoByTopic, 317, remoting.Fields{{Name: "acceptStandardJsonOnly", Value: "true"}}, quoted},
			{remoting.ReqGetRouteInfoByTopic, 317, remoting.Fields{{Name: "acceptStandardJsonOnly", Value: "false"}}, bare},
			{remoting.ReqGetRouteInfoByTopic, 493, nil, quoted},
			{remoting.ReqGetBrokerClusterInfo, 317, nil, bare[:1]},
			{remoting.ReqGetBrokerClusterInfo, 493, nil, bare[:1]},
		} {
			req := &remoting.Command{Code: c.code, Version: c.version, Ext: append(c.fields, remoting.Field{Name: "topic", Value: "T1"})}
			resp, err := tc.Invoke(t.Context(), tc.addr, req)
			if err != nil {
				t.Fatal(err)
			}
			for _, part := range c.want {
				if !strings.Contains(string(resp.Body), part) {
					t.Errorf("request %d of version %d with %v: got %s, want %s in it", c.code, c.version, c.fields, resp.Body, part)
				}
			}
		}
	})
}
