package gantrytest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/remoting"
)

func TestCreate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := memnet.New().Host()
		p := Start(t, Options{Network: host, AccessControl: true, Properties: map[string]string{"autoCreateTopicEnable": "false"}})
		p.CreateTopic(Topic{Name: "Orders", Queues: 2, Type: FIFO})
		p.CreateTopic(Topic{Name: "Bills"})
		p.CreateGroup(Group{Name: "billing", FIFO: true, MaxDeliveries: 1})
		worker := User{Name: "worker", Password: "hush", Send: []string{"Orders", "Bills"}, Receive: []string{"Orders"}, Groups: []string{"bill*"}}
		p.CreateUser(worker)
		as := func(u User) *admin.Admin {
			c, err := client.New(client.Options{Network: host, NameServers: []string{p.NameServer}, Credentials: access.Credentials{AccessKey: u.Name, SecretKey: u.Password}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			return admin.New(c)
		}
		a := as(worker)
		route, routeErr := a.Route(t.Context(), "Orders")
		topic, topicErr := admin.Ask[remoting.TopicConfig](t.Context(), a, p.Addr, remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: "Orders"})
		group, groupErr := admin.Ask[remoting.GroupConfig](t.Context(), a, p.Addr, remoting.ReqGetSubscriptionGroupConfig, &remoting.GroupRequest{Group: "billing"})
		if err := errors.Join(routeErr, topicErr, groupErr); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintln(route.QueueDatas[0].WriteQueueNums, topic.Attributes, group.ConsumeMessageOrderly, group.RetryMaxTimes); got != "2 map[message.type:FIFO] true 0\n" {
			t.Errorf("queues, attributes, FIFO, retries: %s", got)
		}

		send := func(a *admin.Admin, topic string) error {
			return a.Do(t.Context(), p.Addr, remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "P", Topic: topic}, []byte("m"))
		}
		if err := errors.Join(send(a, "Orders"), send(a, "Bills"), send(as(*p.Root), "Bills")); err != nil {
			t.Error(err)
		}
		for what, err := range map[string]error{
			"no user":       send(as(User{}), "Orders"),
			"another topic": send(a, "Other"),
			"no right":      a.Do(t.Context(), p.Addr, remoting.ReqGetTopicConfig, &remoting.GetTopicConfigRequest{Topic: "Bills"}, nil),
		} {
			if !admin.HasCode(err, remoting.CodeNoPermission) {
				t.Errorf("%s: %v", what, err)
			}
		}
	})
}

func TestOwnValuesWinOverTheProductionFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "production.yaml")
	err := os.WriteFile(file, []byte(`
topics: [{name: Orders, brokers: [east], queues: 16, type: fifo}]
groups: [{name: billing, order: key, retries: 5, retry-delays: [10m, 1h]}]
users: [{name: worker, passwordFile: /run/secrets/that-only-production-has}]`), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		p := Start(t, Options{Network: memnet.New().Host(), Apply: file})
		p.CreateTopic(Topic{Name: "Orders", Queues: 1})
		p.CreateGroup(Group{Name: "billing", RetryDelays: []time.Duration{time.Second, 1500 * time.Millisecond}})
		p.administer("nothing", func(ctx context.Context, a *admin.Admin, addr string) error {
			topics, topicsErr := a.TopicConfigs(ctx, addr)
			groups, groupsErr := a.GroupConfigs(ctx, addr)
			topic, group := topics.Topics["Orders"], groups.Groups["billing"]
			got := fmt.Sprintln(topic.WriteQueueNums, topic.Attributes["message.type"], catalog.SettingOf(group, "order"), group.RetryMaxTimes, catalog.SettingOf(group, "retry-delays"))
			if got != "1 FIFO key 5 1s, 1.5s\n" {
				t.Errorf("queues, type, order, retries, delays: %s", got)
			}
			return errors.Join(topicsErr, groupsErr)
		})
	})
}

// A fatalTB panics with the message of Fatalf.
type fatalTB struct{ testing.TB }

func (fatalTB) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

// A test with such a user would pass whatever rights its program lacks.
func TestUserNeedsAccessControl(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := Start(fatalTB{t}, Options{Network: memnet.New().Host()})
		p.CreateTopic(Topic{Name: "T"})
		defer func() {
			if got := fmt.Sprint(recover()); !strings.Contains(got, "Options.AccessControl") {
				t.Errorf("the test ends with %s", got)
			}
		}()
		p.CreateUser(User{Name: "worker", Password: "hush"})
	})
}
