package admincmd

import (
	"io"
	"os"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/remoting"
)

func (r *rig) write(name, text string) {
	r.t.Helper()
	r.Must(os.WriteFile(name, []byte(text), 0o600))
}

func TestApplyTopicsAndGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		const apply = "apply -c DefaultCluster -f m.yaml"
		r.write("m.yaml", "topics: [{name: Orders, queues: 3, type: FIFO}, {name: T}]\ngroups: [{name: Billing, ordered: true, retryMaxTimes: 0}]")
		r.both(apply, "applied to $B: 2 topics, 1 group,", `"topics":2`)

		// What the file leaves out stays as it is.
		r.prints("updateTopicPerm -c DefaultCluster -t Orders -p 4", "")
		r.write("m.yaml", "topics: [{name: Orders, queues: 4}]\ngroups: [{name: Billing}]")
		r.prints(apply, "")
		for _, addr := range []string{r.A.Addr(), r.B.Addr()} {
			topics, err := r.TopicConfigs(t.Context(), addr)
			r.Must(err)
			groups, err := r.GroupConfigs(t.Context(), addr)
			r.Must(err)
			if got := topics.Topics["Orders"]; got.ReadQueueNums != 4 || got.WriteQueueNums != 4 || got.Perm != 4 || got.Attributes["message.type"] != "FIFO" || topics.Topics["T"].ReadQueueNums != 2 {
				t.Errorf("%s: %+v and %+v", addr, got, topics.Topics["T"])
			}
			if got := groups.Groups["Billing"]; !got.ConsumeMessageOrderly || got.RetryMaxTimes != 0 || !got.ConsumeEnable {
				t.Errorf("%s: %+v", addr, got)
			}
		}

		r.write("m.yaml", "topics: [{name: Orders, queues: 1}]")
		r.refuses(apply+" --wait 1h", "topic Orders has 4 queues")
		r.refuses(apply+" --brokers broker-a,broker-c", "broker-c has not registered")
	})
}

func TestApplyTakesEveryField(t *testing.T) {
	const manifest = `
topics:
  - {name: Jobs, type: PRIORITY, queues: 4, writeQueueNums: 3, perm: 4, order: true, topicFilterType: MULTI_TAG, topicSysFlag: 1, attributes: {queue.type: BatchCQ}}
  - {name: Chats, type: LITE, attributes: {lite.topic.expiration: 60}}
groups:
  - name: L
    ordered: true
    retryMaxTimes: 2
    retryQueueNums: 3
    groupRetryPolicy: {type: EXPONENTIAL, exponentialRetryPolicy: {initial: 100}}
    consumeEnable: false
    consumeFromMinEnable: false
    consumeBroadcastEnable: false
    consumeTimeoutMinute: 4
    brokerId: 5
    whichBrokerWhenConsumeSlowly: 6
    notifyConsumerIdsChangedEnable: false
    groupSysFlag: 1
    attributes: {lite.bind.topic: Chats, keep.unread: true}
    consumeModes: [{topic: Jobs, mode: POP}]
`
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		apply := func(text string) {
			t.Helper()
			r.write("m.yaml", text)
			for range 2 {
				r.prints("apply -c DefaultCluster -f m.yaml", "applied")
			}
		}
		same := func(got, want any) {
			t.Helper()
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v\nwant %+v", got, want)
			}
		}
		topic := func(name string) remoting.TopicConfig {
			c, _, err := r.TopicConfigAt(t.Context(), r.B.Addr(), name)
			r.Must(err)
			return c
		}
		apply(manifest)
		same(topic("Jobs"), remoting.TopicConfig{
			TopicName: "Jobs", ReadQueueNums: 4, WriteQueueNums: 3, Perm: 4, Order: true, TopicFilterType: "MULTI_TAG", TopicSysFlag: 1,
			Attributes: map[string]string{"message.type": "PRIORITY", "queue.type": "BatchCQ"},
		})
		same(topic("Chats").Attributes, map[string]string{"message.type": "LITE", "lite.topic.expiration": "60"})
		order, err := r.Order(t.Context(), "Jobs")
		r.Must(err)
		same(order, "broker-a:3;broker-b:3")
		g, _, err := r.GroupConfigAt(t.Context(), r.B.Addr(), "L")
		r.Must(err)
		same(g, remoting.GroupConfig{
			GroupName: "L", ConsumeMessageOrderly: true, RetryMaxTimes: 2, RetryQueueNums: 3, ConsumeTimeoutMinute: 4, BrokerID: 5, WhichBrokerWhenConsumeSlowly: 6,
			GroupSysFlag: 1, RetryPolicy: remoting.RawJSON(`{"type":"EXPONENTIAL","exponentialRetryPolicy":{"initial":100}}`),
			Attributes: map[string]string{"lite.bind.topic": "Chats", "keep.unread": "true"},
		})
		modes, err := r.Call(t.Context(), r.B.Addr(), remoting.ReqGetAllMessageRequestMode, nil, nil)
		r.Must(err)
		same(strings.Contains(string(modes.Body), `"mode":"POP"`), true)

		apply("topics: [{name: Chats, attributes: {lite.topic.expiration: null, cleanup.policy: DELETE}}]")
		same(topic("Chats").Attributes, map[string]string{"message.type": "LITE"})
		r.write("m.yaml", "topics: [{name: Jobs, attributes: {queue.type: SimpleCQ}}]")
		began := time.Now()
		r.refuses("apply -c DefaultCluster -f m.yaml --wait 1m", `m.yaml: line 1: topic "Jobs": attribute queue.type can only be set when`)
		same(time.Since(began) < time.Second, true)
	})
}

// The broker starts when apply has said that it waits.
func TestApplyWaitsForABroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.write("m.yaml", "topics: [{name: Orders}]")
		r.onNote = func() {
			r.onNote = nil
			r.StartBroker("broker-c")
		}
		root := r.root(io.Discard)
		root.SetArgs(strings.Fields("admin apply -c DefaultCluster -f m.yaml --brokers broker-c --wait 2m"))
		r.Must(root.ExecuteContext(t.Context()))
		r.prints("topicRoute -t Orders", "broker-c")
	})
}

func TestApplyUsers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		addr := r.StartBroker("closed", "authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"root","password":"secret"}`).Addr()
		r.connect = func() (*client.Client, error) {
			return client.New(client.Options{Network: r.Network, NameServers: r.NameServers(), Credentials: client.Credentials{AccessKey: "root", SecretKey: "secret"}})
		}
		apply := func(password, policies string) {
			t.Helper()
			r.write("password", password+"\n")
			r.write("m.yaml", "users: [{name: worker, passwordFile: password, policies: ["+policies+"]}]")
			r.prints("apply -f m.yaml -b "+addr, `1 user\n`)
			r.prints("getUser -u worker --show-passwords -b "+addr, "worker "+password+" Normal")
		}
		apply("first", `{resources: ["Topic:A", "Topic:B*"], actions: [Pub]}`)
		apply("second", `{resources: ["Topic:B*"], actions: [Sub], decision: Deny}`)
		r.prints("getAcl -s User:worker -b "+addr, `^#Subject.*\nUser:worker Custom Topic:B\* \[Sub\] \[\] Deny *\n$`)
		apply("second", "")
		r.refuses("getAcl -s User:worker -b "+addr, "has no acl")

		r.write("password", " \n")
		r.refuses("apply -f m.yaml -b "+addr, "password is empty")
	})
}

func TestApplyOfAdminWarnsOfHarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.Put(r.A, 0, "x")
		r.write("m.yaml", "topics: [{name: T, type: lite}]")
		r.noted("apply -c DefaultCluster -f m.yaml", "warning: topic T: lite topics have other readers")
	})
}

// Apply reads its changes back from the broker's tables, so it needs no right to get single topics.
func TestApplyNeedsOnlyTheRightsToListAndCreate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		addr := r.StartBroker("closed", "authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"root","password":"secret"}`).Addr()
		user := "root"
		r.connect = func() (*client.Client, error) {
			return client.New(client.Options{Network: r.Network, NameServers: r.NameServers(), Credentials: client.Credentials{AccessKey: user, SecretKey: "secret"}})
		}
		r.write("password", "secret")
		r.write("m.yaml", `users: [{name: deploy, passwordFile: password, policies: [
  {resources: ["Cluster:*"], actions: [Get]}, {resources: ["Topic:*", "Group:*"], actions: [Create]}]}]`)
		r.prints("apply -f m.yaml -b "+addr, "1 user")
		user = "deploy"
		r.write("m.yaml", "{topics: [{name: A}], groups: [{name: G}]}")
		r.prints("apply -f m.yaml -b "+addr, "1 topic, 1 group")
	})
}
