package lags_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/lags"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

// wantLag fails unless every way to ask gives the lag of G in T as want: a number, and then the gaps.
func wantLag(t *testing.T, c *admintest.Cluster, want string) {
	t.Helper()
	ctx := t.Context()
	check := func(way string, lag int64, gaps lags.Gaps, err error) {
		t.Helper()
		got := fmt.Sprint(lag)
		for _, g := range gaps {
			got += fmt.Sprintf(", %s %s", g.Broker, g.Kind)
		}
		if got != want || admin.Failed(err) {
			t.Errorf("%s: got %s, %v; want %s", way, got, err, want)
		}
	}
	first := func(way string, all []lags.Progress, err error) {
		t.Helper()
		if len(all) != 1 {
			t.Fatalf("%s: %+v, %v", way, all, err)
		}
		check(way, all[0].Lag, all[0].Gaps, err)
		check(way+" by topic", all[0].ByTopic()[0].Lag, all[0].ByTopic()[0].Gaps, err)
	}
	all, err := lags.OfAllGroups(ctx, c.Admin)
	first("all groups", all, err)
	all, err = lags.OfTopic(ctx, c.Admin, "T")
	first("the topic", all, err)
	for _, topic := range []string{"", "T"} {
		p, err := lags.OfGroup(ctx, c.Admin, "G", topic)
		first("the group in "+topic, []lags.Progress{p}, err)
	}
	summaries, err := lags.GroupSummaries(ctx, c.Admin, false)
	check("the summaries", summaries[0].Lag, summaries[0].Gaps, err)
}

func wantMetric(t *testing.T, want float64, brokers ...*broker.Broker) {
	t.Helper()
	var got float64
	for _, b := range brokers {
		registry := prometheus.NewRegistry()
		registry.MustRegister(b.Collector())
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		for _, family := range families {
			for _, m := range family.Metric {
				if family.GetName() == "rocketmq_consumer_lag_messages" {
					got += m.GetGauge().GetValue()
				}
			}
		}
	}
	if got != want {
		t.Errorf("the metrics have %v, want %v", got, want)
	}
}

func subscribe(t *testing.T, c *admintest.Cluster, tags string) {
	hb := remoting.EncodeBody(&remoting.Heartbeat{ClientID: "m", Consumers: []remoting.ConsumerData{{
		GroupName: "G", Type: remoting.ConsumePassively, Model: remoting.Clustering, Subscriptions: []remoting.Subscription{{Topic: "T", SubString: tags, ExpressionType: remoting.ExpressionTag}},
	}}})
	for _, b := range []*broker.Broker{c.A, c.B} {
		c.Must(c.Do(t.Context(), b.Addr(), remoting.ReqHeartBeat, nil, hb))
	}
}

// fill leaves G two messages on broker-a, one of them with the tag paid, and three on broker-b, where it has no offset.
func fill(c *admintest.Cluster) {
	c.Put(c.A, 0, "consumed")
	c.Put(c.A, 0, "a", "TAGS", "paid")
	c.Put(c.A, 1, "b")
	c.SetOffset("G", c.A, 0, 1)
	for range 3 {
		c.Put(c.B, 1, "c")
	}
}

func TestOneLag(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*testing.T, *admintest.Cluster){
		"a broker is missing the group": func(t *testing.T, c *admintest.Cluster) {
			c.Must(c.Do(t.Context(), c.B.Addr(), remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: "G"}, nil))
			subscribe(t, c, "*")
			wantLag(t, c, "5, broker-b lacks-group")
			wantMetric(t, 5, c.A, c.B)
		},
		"a broker has no offsets yet": func(t *testing.T, c *admintest.Cluster) {
			wantLag(t, c, "5")
			subscribe(t, c, "*")
			wantLag(t, c, "5")
			wantMetric(t, 5, c.A, c.B)
		},
		"a filter": func(t *testing.T, c *admintest.Cluster) {
			subscribe(t, c, "paid")
			wantLag(t, c, "1")
			wantMetric(t, 1, c.A, c.B)
		},
		"a popped message is acknowledged before an earlier one": func(t *testing.T, c *admintest.Cluster) {
			c.SetOffset("G", c.B, 1, 0)
			got, err := c.Client.Pop(t.Context(), c.B.Addr(), "broker-b", &remoting.PopMessageRequest{ConsumerGroup: "G", Topic: "T", QueueID: 1, MaxMsgNums: 2, InvisibleTime: 60_000})
			c.Must(err)
			c.Must(c.Client.Ack(t.Context(), c.B.Addr(), "G", "T", got.Messages[1].Handle))
			wantLag(t, c, "4")
			wantMetric(t, 4, c.A, c.B)
		},
		"a broker does not respond": func(t *testing.T, c *admintest.Cluster) {
			c.Cut(c.B.Addr())
			wantLag(t, c, "2, broker-b no-response")
		},
		"a broker is offline, and is retired": func(t *testing.T, c *admintest.Cluster) {
			c.Must(c.UpdateTopic(t.Context(), c.B.Addr(), remoting.TopicConfig{TopicName: "Own", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: "SINGLE_TAG"}))
			c.Must(c.B.Shutdown(context.Background()))
			wantLag(t, c, "2, broker-b vanished")
			if _, err := lags.OfTopic(t.Context(), c.Admin, "Own"); !admin.Failed(err) || !strings.Contains(err.Error(), "broker-b is offline") {
				t.Errorf("a topic that only it had: %v", err)
			}
			_, err := c.Retire(t.Context(), "broker-b")
			c.Must(err)
			wantLag(t, c, "2")
		},
		"the brokers add nothing, as Java's": func(t *testing.T, c *admintest.Cluster) {
			c.Must(c.Do(t.Context(), c.B.Addr(), remoting.ReqDeleteSubscriptionGroup, &remoting.DeleteGroupRequest{GroupName: "G"}, nil))
			plain, err := client.New(client.Options{Network: c.Network, NameServers: c.NameServers(), Check: func(req *remoting.Command) error {
				req.Ext.Set("gantryAdditions", "")
				return nil
			}})
			c.Must(err)
			defer plain.Close()
			c.Admin = admin.New(plain)
			wantLag(t, c, "5, broker-b lacks-group")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := admintest.Start(t, "autoCreateSubscriptionGroup=false")
				fill(c)
				test(t, c)
			})
		})
	}
}
