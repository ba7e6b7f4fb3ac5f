package nouncmd

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/grant"
	"github.com/gantrymq/gantry/internal/admin/pending"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/internal/rpc/waitwire"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/testkit/tier"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const testPassword = "12345678"

// pairs is a cluster under access control with the replica groups "old" and "new", each of two brokers
// under a controller. Only old has the topic T, and the group G that reads it.
type pairs struct {
	t          *testing.T
	host       *memnet.Host
	nameServer string
	processes  map[string]*memnet.Process // by the address of their broker
	client     *client.Client             // of the super user, as are the next two
	admin      *admin.Admin
	root       *rig
}

func startPairs(t *testing.T) *pairs {
	p := &pairs{t: t, host: memnet.New().Host(), processes: make(map[string]*memnet.Process)}
	p.nameServer = servertest.NameServer(t, p.host, "127.0.0.1:0").Addr().String()
	controller := servertest.Controller(t, p.host)
	for _, name := range []string{"old", "old", "new", "new"} {
		process := p.host.Start()
		b, err := broker.Start(t.Context(), admintest.BrokerOptions(t, process, p.nameServer, name,
			"enableControllerMode=true", "controllerAddr="+controller, "allAckInSyncStateSet=true", "authenticationEnabled=true", "authorizationEnabled=true",
			`initAuthenticationUser={"username":"root","password":"`+testPassword+`"}`,
			`innerClientAuthenticationCredentials={"accessKey":"root","secretKey":"`+testPassword+`"}`))
		p.must(err)
		t.Cleanup(func() { _ = b.Shutdown(context.Background()) }) // it may have lost its sockets
		p.processes[b.Addr()] = process
	}
	time.Sleep(10 * time.Second)
	p.client, p.root = p.connect("root", nil), p.as("root", nil)
	p.admin = admin.New(p.client)
	p.root.prints("topic create T --queues 2 --broker old", "")
	p.root.prints("group create G --broker old --subscription-conflict wait --subscription-wait 1h", "")
	p.must(p.admin.Commit(t.Context(), "G", admin.QueueRef{Topic: "T", Addr: p.master("old")}, 0))
	return p
}

func (p *pairs) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pairs) connect(user string, before func(*remoting.Command) error) *client.Client {
	c, err := client.New(client.Options{Network: p.host, NameServers: []string{p.nameServer}, Credentials: access.OnBehalfOf(user, testPassword), Check: before})
	p.must(err)
	p.t.Cleanup(func() { c.Close() })
	return c
}

// as returns a rig for the commands of a user. before sees their requests, unless it is nil.
func (p *pairs) as(user string, before func(*remoting.Command) error) *rig {
	return &rig{t: p.t, connect: func() *client.Client { return p.connect(user, before) }}
}

// addUser creates a user at both brokers. Each right is a resource and its actions, as "Topic:T Get Pub".
func (p *pairs) addUser(name string, rights ...string) *rig {
	entries := admin.Map(rights, func(right string) grant.EntryChange {
		words := strings.Fields(right)
		return grant.EntryChange{After: access.EntryInfo{Resource: words[0], Actions: words[1:], Decision: grant.Allow}}
	})
	for _, addr := range []string{p.master("old"), p.master("new")} {
		_, err := p.admin.ChangeAccess(p.t.Context(), addr, admin.Users.Create(access.UserInfo{Name: name, Password: testPassword}))
		p.must(err)
		_, err = p.admin.ChangeAccess(p.t.Context(), addr, grant.Grant(name, entries))
		p.must(err)
	}
	return p.as(name, nil)
}

func (p *pairs) master(name string) string {
	p.t.Helper()
	all, err := p.admin.Brokers(p.t.Context())
	i := slices.IndexFunc(all, func(b admin.Broker) bool { return b.Name == name && b.ID == 0 })
	if i < 0 {
		p.t.Fatalf("%s has no master: %v, %v", name, all, err)
	}
	return all[i].Addr
}

func (p *pairs) spread() { p.root.prints("cluster spread new", "") }

func (p *pairs) sendToOld(properties ...string) {
	h := &remoting.SendMessageRequest{ProducerGroup: "P", Topic: "T", DefaultTopic: "TBW102", Properties: string(message.NewProperties(properties...))}
	p.must(p.admin.Do(p.t.Context(), p.master("old"), remoting.ReqSendMessage, h, []byte("m")))
}

// leaveSubscription gives G a subscription to the tag "gone" at both brokers, and waits until it is not in use.
func (p *pairs) leaveSubscription() {
	p.spread()
	for _, name := range []string{"old", "new"} {
		_, err := p.client.Pop(p.t.Context(), p.master(name), name, &remoting.PopMessageRequest{
			ConsumerGroup: "G", Topic: "T", QueueID: -1, MaxMsgNums: 1, InvisibleTime: 60_000, BornTime: time.Now().UnixMilli(), ExpType: remoting.ExpressionTag, Exp: "gone",
		})
		p.must(err)
	}
	time.Sleep(40 * time.Second)
}

// writable returns the brokers to which the producers of T are sent.
func (p *pairs) writable() string {
	route, err := p.admin.Route(p.t.Context(), "T")
	p.must(err)
	open := slices.DeleteFunc(slices.Clone(route.QueueDatas), func(q remoting.QueueData) bool { return q.Perm&remoting.PermWrite == 0 })
	return fmt.Sprint(distinctOf(open, func(q remoting.QueueData) string { return q.BrokerName }))
}

// spreadSoFar returns whether new has T and G, and their offsets there.
func (p *pairs) spreadSoFar() string {
	ctx, addr := p.t.Context(), p.master("new")
	_, hasTopic, err := p.admin.TopicConfigAt(ctx, addr, "T")
	p.must(err)
	groups, err := p.admin.Call(ctx, addr, remoting.ReqGetAllSubscriptionGroupConfig, nil, nil)
	p.must(err)
	offsets, err := admin.Ask[remoting.ConsumerOffsets](ctx, p.admin, addr, remoting.ReqGetAllConsumerOffset, nil)
	p.must(err)
	return fmt.Sprintf("%t %t %v %s", hasTopic, strings.Contains(string(groups.Body), `"G"`), offsets.OffsetTable["T@G"], p.writable())
}

// timers returns the brokers and keys of the timers of T. An interrupted move may have copied one twice.
func (p *pairs) timers() string {
	time.Sleep(time.Second) // until the brokers have read their logs
	all, err := pending.Delayed(p.t.Context(), p.admin, waitwire.Query{Topic: "T"})
	p.must(err)
	return fmt.Sprint(distinctOf(all.Messages, func(d waitwire.Delayed) string { return d.BrokerName + ":" + d.Keys }))
}

func (p *pairs) subscriptions() string {
	return fmt.Sprint(strings.Contains(p.root.prints("group subscriptions G", ""), "gone"))
}

// pairCommands change a state from before to after.
var pairCommands = map[string]struct {
	line          string
	setUp         func(*pairs)
	state         func(*pairs) string
	before, after string
	rights        []string // those that the manual names; nil: the super user runs it
	changes       []string // the brokers at which it changes something
}{
	"spread": {
		line: "cluster spread new", setUp: func(*pairs) {}, changes: []string{"new"},
		state: (*pairs).spreadSoFar, before: "false false map[] [old]", after: "true true map[0:0 1:0] [new old]",
	},
	"drain": {
		line: "cluster drain old", setUp: (*pairs).spread, changes: []string{"old"}, rights: []string{"Cluster:DefaultCluster Get Update", "Group:* Get"},
		state: (*pairs).writable, before: "[new old]", after: "[new]",
	},
	"undrain": {
		line: "cluster undrain old", changes: []string{"old"}, rights: []string{"Cluster:DefaultCluster Get Update"},
		setUp: func(p *pairs) {
			p.spread()
			p.root.notYet("cluster drain old --wait 0", "sends")
		},
		state: (*pairs).writable, before: "[new]", after: "[new old]",
	},
	"move-timers": {
		line: "topic move-timers T --from old", changes: []string{"old", "new"}, rights: []string{"Cluster:DefaultCluster Get", "Topic:T Get Pub"},
		setUp: func(p *pairs) {
			p.spread()
			due := fmt.Sprint(time.Now().Add(time.Hour).UnixMilli())
			for _, key := range []string{"a1", "a2", "b"} {
				p.sendToOld(message.PropUniqKey, key[:1], message.PropKeys, key, message.PropTimerDeliverMS, due)
			}
		},
		state: (*pairs).timers, before: "[old:a1 old:a2 old:b]", after: "[new:a1 new:a2 new:b]",
	},
	"forget-subscription": {
		line: "group forget-subscription G --topic T --tag gone", setUp: (*pairs).leaveSubscription, changes: []string{"old", "new"},
		rights: []string{"Cluster:DefaultCluster Get", "Group:G Get Update"},
		state:  (*pairs).subscriptions, before: "true", after: "false",
	},
}

func (p *pairs) wantState(got, want string) {
	p.t.Helper()
	if got != want {
		p.t.Errorf("the state is %q, want %q", got, want)
	}
}

// isDenied runs a command that must fail, and say that the user lacks a right.
func (r *rig) isDenied(line string) string {
	r.t.Helper()
	out, err := r.run(line)
	said := strings.Join(strings.Fields(fmt.Sprint(out, err)), " ")
	if err == nil || !strings.Contains(said, "no permission") || strings.Contains(said, "may or may not") {
		r.t.Errorf("%s: %v, want a missing right\n%s", line, err, out)
	}
	return out
}

func TestCommandsNeedTheirRights(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	for name, c := range pairCommands {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := startPairs(t)
				c.setUp(p)
				p.addUser("viewer", "* Get List").isDenied(c.line)
				p.addUser("neighbour", "Cluster:DefaultCluster Get", "Topic:Other All", "Group:Other All").isDenied(c.line)
				p.wantState(c.state(p), c.before)
				operator := p.root
				if c.rights != nil {
					operator = p.addUser("operator", c.rights...)
				}
				operator.prints(c.line, "")
				p.wantState(c.state(p), c.after)
			})
		})
	}
}

func TestForgettingAMasterNeedsItsRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := startPairs(t)
		p.addUser("viewer", "* Get List").isDenied("cluster forget-master old")
		p.addUser("operator", "Cluster:DefaultCluster Get Update").prints("cluster forget-master old", "waits for no old master")
	})
}

func TestSubscriptionsAreListedWithTheRightAlsoAfterAFailOver(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		p := startPairs(t)
		p.leaveSubscription()
		owner, neighbour := p.addUser("owner", "Cluster:DefaultCluster Get", "Group:G Get"), p.addUser("neighbour", "Cluster:DefaultCluster Get", "Group:Other All")
		list := func() {
			owner.prints("group subscriptions G", `T TAG gone for 5\dm.* new, old`)
			if out := neighbour.isDenied("group subscriptions G"); strings.Contains(out, "gone") {
				t.Errorf("a user without the right sees\n%s", out)
			}
		}
		list()
		p.kill(p.master("old"))
		p.kill(p.master("new"))
		time.Sleep(electionTime)
		list()
	})
}

const electionTime = 20 * time.Second

func (p *pairs) kill(addr string) { p.processes[addr].Kill() }

func (p *pairs) switchFrom(addr string) {
	if _, err := p.admin.ElectAnother(p.t.Context(), addr); err != nil {
		p.t.Error(err)
	}
}

var changingRequests = []int32{
	remoting.ReqUpdateAndCreateSubscriptionGroup, remoting.ReqUpdateAndCreateTopic, remoting.ReqUpdateConsumerOffset,
	remoting.ReqSetDrain, remoting.ReqSendMessage, remoting.ReqRecallMessage, ownreq.ForgetSubscription.Code,
}

// The master changes before each change of a command, and after the last. A command that succeeds
// has had its whole effect, and one that fails has it when it is repeated.
func TestCommandsAcrossAFailOver(t *testing.T) {
	tier.Slow(t, "it starts a cluster for each change")
	for name, c := range pairCommands {
		for _, victim := range c.changes {
			for how, depose := range map[string]func(*pairs, string){"dies": (*pairs).kill, "yields": (*pairs).switchFrom} {
				t.Run(name+", "+victim+" "+how, func(t *testing.T) {
					for at, done := int64(1), false; !done && !t.Failed(); at++ {
						synctest.Test(t, func(t *testing.T) {
							p := startPairs(t)
							c.setUp(p)
							p.wantState(c.state(p), c.before)
							former := p.master(victim)
							var changes atomic.Int64
							_, err := p.as("root", func(req *remoting.Command) error {
								if slices.Contains(changingRequests, req.Code) && changes.Add(1) == at {
									depose(p, former)
								}
								return nil
							}).run(c.line)
							t.Logf("with a fail-over before change %d: %v", at, err)
							done = changes.Load() < at
							if done {
								p.must(err)
								depose(p, former)
							}
							time.Sleep(electionTime)
							if p.master(victim) == former {
								t.Fatal("the master is the same")
							}
							if err != nil && c.state(p) != c.after { // a failed change may have reached the slave
								p.root.prints(c.line, "")
							}
							p.wantState(c.state(p), c.after)
						})
					}
				})
			}
		}
	}
}

func TestWaitingDrainFollowsTheNewMaster(t *testing.T) {
	tier.Full(t, "it is slow under the race detector")
	synctest.Test(t, func(t *testing.T) {
		p := startPairs(t)
		p.spread()
		p.sendToOld()
		former := p.master("old")
		time.AfterFunc(11*time.Second, func() { p.kill(former) })
		p.root.notYet("cluster drain old --wait 1m --json", `"kind":"lag","topic":"T","group":"G","count":1[^{]*\}\],"canSwitchOff":false\}$`)
		p.wantState(p.writable(), "[new]")
		p.root.prints("group seek G --topic T --to latest --broker old --force", "")
		p.root.prints("cluster drain old", "can be switched off")
	})
}
