package namesrv

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

func TestClusterTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		beyond := startTest(t, Options{Network: host})
		beyond.register(brokerA().having(1, twoTopics("Beyond", "T1")...))
		product := startTest(t, Options{Network: host, ClusterTest: true, ProductNameServers: []string{beyond.addr}})
		product.register(brokerA().at(0, "127.0.0.1:1").having(1, twoTopics("Product", "T1")...))
		t.Setenv(productAddrEnv, " "+product.addr+" ;")
		test := startTest(t, Options{Network: host, ClusterTest: true})
		test.register(brokerA())

		for topic, want := range map[string]string{"T1": brokerA().addr, "Product": "127.0.0.1:1"} {
			if route, err := askRoute(t, test, topic); err != nil || route.BrokerDatas[0].BrokerAddrs[0] != want {
				t.Errorf("%s: %+v, %v; want the broker at %s", topic, route, err, want)
			}
		}
		_, err := askRoute(t, test, "Beyond") // a request is passed on once
		wantCode(t, err, remoting.CodeTopicNotExist, "Beyond")
		_, err = askRoute(t, startTest(t, Options{Network: host}), "Product")
		wantCode(t, err, remoting.CodeTopicNotExist, "Product")
	})
}

func TestProductNameServerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		hung, err := host.Listen("127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer hung.Close()
		product := startTest(t, Options{Network: host})
		product.register(brokerA())
		opts := Options{Network: host, ClusterTest: true, ProductNameServers: []string{hung.Addr().String(), product.addr}}.withDefaults()
		p := newProductEnv(&opts)
		defer p.client.Close()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if p.timeout = time.Hour; p.route(ctx, "T1") == nil || ctx.Err() != nil {
			t.Error("the route waited for the name server that hangs")
		}
		if p.timeout = time.Millisecond; p.route(ctx, "Unknown") != nil || ctx.Err() != nil {
			t.Error("the look-up of an unknown topic did not end with its time limit")
		}
	})
}
