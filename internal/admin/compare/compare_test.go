package compare_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/admin/compare"
	"github.com/gantrymq/gantry/internal/admin/drain"
	"github.com/gantrymq/gantry/internal/admin/grant"
	"github.com/gantrymq/gantry/internal/admin/spread"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/ownfield"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

var toB = spread.Request{Broker: "broker-b"}

// obstaclesOf returns what keeps the drain of a broker from beginning, with the commands.
func obstaclesOf(t *testing.T, a *admin.Admin, name string) string {
	t.Helper()
	d, err := drain.Look(t.Context(), drain.EnvOf(a), name, false)
	if err != nil || len(d.Unknown) > 0 {
		t.Fatal(err, d.Unknown)
	}
	return strings.Join(admin.Map(d.Obstacles(), func(i drain.Item) string { return fmt.Sprint(i.Remedy, i.Commands) }), "\n")
}

func wantText(t *testing.T, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func wantParts(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%q is not in\n%s", part, got)
		}
	}
}

func TestDrainNamesTheUsersThatOnlyItsBrokerHas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		guarded := []string{"authenticationEnabled=true", "authorizationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`}
		pair := admintest.StartPair(t, guarded...)
		b := pair.StartBroker(t, "broker-b", guarded...)
		root := admintest.AdminWith(t, client.Options{Network: pair.Network, NameServers: []string{pair.NameServer}, Credentials: access.OnBehalfOf("root", "12345678")})
		change := func(addr string, c admin.AccessChange) {
			t.Helper()
			if _, err := root.ChangeAccess(t.Context(), addr, c); err != nil {
				t.Fatal(err)
			}
		}
		grant := func(addr, resource string) {
			change(addr, grant.Grant("shop", []grant.EntryChange{{After: access.EntryInfo{Resource: resource, Actions: []string{"Pub"}, Decision: grant.Allow}}}))
		}
		change(pair.Addr, admin.Users.Create(access.UserInfo{Name: "shop", Password: "shop-secret"}))
		grant(pair.Addr, "Topic:T")
		wantText(t, obstaclesOf(t, root, "broker-a"), "These users are on broker-a, but not on broker-b: shop. [gantry cluster spread broker-b --no-new-topics]")
		if _, err := drain.Start(t.Context(), drain.EnvOf(root), "broker-a", false); !errors.Is(err, admin.ErrRefused) {
			t.Errorf("the drain begins: %v", err)
		}

		admintest.WantSpread(t, root, spread.Request{Broker: "broker-b", NoNewTopics: true}, "exists root, create shop")
		grant(b.Addr(), "Topic:More")
		wantText(t, obstaclesOf(t, root, "broker-a"), "")
		got := obstaclesOf(t, root, "broker-b")
		wantParts(t, got, "User shop has a password or permissions on broker-b", "admin copyAcl -f "+b.Addr())
		if strings.Contains(got, "secret") {
			t.Errorf("a password is shown: %s", got)
		}
	})
}

func TestDrainOfTheOnlyBrokerWithAccessControlOrLMQsNeedsForce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pair := admintest.StartPair(t, "enableMultiDispatch=true", "authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`)
		pair.StartBroker(t, "broker-b")
		root := admintest.AdminWith(t, client.Options{Network: pair.Network, NameServers: []string{pair.NameServer}, Credentials: access.OnBehalfOf("root", "12345678")})
		wantParts(t, obstaclesOf(t, root, "broker-a"), "Access control is on at broker-a", "enableMultiDispatch is true on broker-a")
	})
}

func TestDrainNamesSettingsAndModes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := admintest.Start(t)
		set := func(addr, line string) {
			c.Must(c.Do(t.Context(), addr, remoting.ReqUpdateBrokerConfig, nil, []byte(line)))
		}
		pop := func(addr string) {
			c.Must(c.Do(t.Context(), addr, remoting.ReqSetMessageRequestMode, nil, remoting.EncodeBody(&remoting.RequestMode{Topic: "T", ConsumerGroup: "G", Mode: remoting.ModePop})))
		}
		set(c.B.Addr(), "fileReservedTime=720")
		pop(c.B.Addr())
		wantText(t, obstaclesOf(t, c.Admin, "broker-a"), "")
		wantParts(t, obstaclesOf(t, c.Admin, "broker-b"), "settings set fileReservedTime=720 -b "+c.A.Addr())
		set(c.A.Addr(), "fileReservedTime=1000")
		wantText(t, obstaclesOf(t, c.Admin, "broker-b"), "")
		items := func() string {
			d, err := drain.Look(t.Context(), drain.EnvOf(c.Admin), "broker-b", false)
			c.Must(err)
			return fmt.Sprint(admin.Map(d.Items, func(i drain.Item) []string { return i.Commands }))
		}
		wantParts(t, items(), "setConsumeMode -b "+c.A.Addr()+" -t T -g G -m POP")
		pop(c.A.Addr())
		wantText(t, items(), "[]")
	})
}

func TestSpreadComparesWithTheBrokersWhoseTopicsItGives(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := admintest.StartGrowing(t)
		controlled := []string{"enableControllerMode=true", "controllerAddr=" + servertest.Controller(t, c.Network)}
		long := c.StartBroker("long", append(controlled, "fileReservedTime=720", "messageDelayLevel=1h")...)
		time.Sleep(10 * time.Second)
		c.AddTopicAt(long, "Kept")
		lacks := func(s spread.Request) string {
			p, err := spread.Prepare(t.Context(), spread.EnvOf(c.Admin), s)
			c.Must(err)
			return fmt.Sprint(admin.Map(p.Lacks, func(l compare.Lack) string { return l.Names[0] }))
		}
		wantText(t, lacks(spread.Request{Broker: "broker-b", Topics: []string{"T"}}), "[]")
		wantText(t, lacks(spread.Request{Broker: "broker-b", Topics: []string{"Kept"}}), "[fileReservedTime messageDelayLevel brokerRole]")
		wantText(t, lacks(toB), "[fileReservedTime brokerRole]") // it has the delay levels of broker-a
		if _, err := admintest.TrySpread(t.Context(), c.Admin, toB); !errors.Is(err, admin.ErrRefused) {
			t.Errorf("the spread is not refused: %v", err)
		}
		if _, exists, _ := c.GroupConfigAt(t.Context(), c.B.Addr(), "G"); exists {
			t.Error("a refused spread has created a group")
		}

		c.StartBroker("long", append(controlled, "messageDelayLevel=1h")...)
		time.Sleep(10 * time.Second)
		wantText(t, lacks(spread.Request{Broker: "long", Topics: []string{"T"}}), "[messageDelayLevel fileReservedTime]") // the second is its slave's
	})
}

// The client does not describe itself.
func TestQueueLocksMakeATopicOrdered(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := admintest.StartGrowing(t)
		locks := remoting.LockBatch{ConsumerGroup: "G", ClientID: "c", Queues: []remoting.MessageQueue{{Topic: "T", BrokerName: "broker-a"}}}
		c.Must(c.Do(t.Context(), c.A.Addr(), remoting.ReqLockBatchMQ, nil, remoting.EncodeBody(&locks)))
		admintest.WantSpread(t, c.Admin, toB, "create G, leave-out T")
		wantParts(t, obstaclesOf(t, c.Admin, "broker-a"), "read it in order: G.")
		earlier := admintest.AdminWith(t, client.Options{Network: admintest.Hiding(c.Network, c.A.Addr(), ownfield.LockingGroups), NameServers: c.NameServers()})
		wantParts(t, obstaclesOf(t, earlier, "broker-a"), "The keys of T would change their queues")
		time.Sleep(2 * time.Minute)
		admintest.WantSpread(t, c.Admin, toB, "exists G, create T")
	})
}

// A Java broker shows no locks, so the members are asked.
func TestOrderlyListenerAtAJavaBrokerMakesATopicOrdered(t *testing.T) {
	t.Parallel()
	for orderly, want := range map[bool]string{false: "exists G, create T", true: "exists G, leave-out T"} { // a heartbeat creates the group
		synctest.Test(t, func(t *testing.T) {
			c := admintest.StartGrowing(t)
			c.Consume(orderly)
			time.Sleep(time.Second)
			java := admintest.Hiding(c.Network, c.A.Addr(), admintest.AsRocketMQ)
			admintest.WantSpread(t, admintest.AdminWith(t, client.Options{Network: java, NameServers: c.NameServers()}), toB, want)
		})
	}
}

// The files have what Java's brokers respond to GET_BROKER_CONFIG.
func TestBrokersOfBothProgramsWithTheSameFileDoNotDiffer(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"4.9.4", "5.4.0"} {
		data, err := os.ReadFile("../../cli/testdata/brokerconf/" + version + ".conf")
		if err != nil {
			t.Fatal(err)
		}
		synctest.Test(t, func(t *testing.T) {
			c := admintest.Start(t)
			fields, err := remoting.ParseProperties(data)
			c.Must(err)
			java := maps.Collect(fields.All())
			gantry, err := c.Config(t.Context(), c.A.Addr(), remoting.ReqGetBrokerConfig)
			c.Must(err)
			topics := map[string]remoting.TopicConfig{"T": admin.NewTopicConfig("T")}
			both := compare.Profiles(compare.EnvOf(c.Admin), []compare.Profile{
				{Broker: admin.Broker{Name: "gantry", Addr: c.A.Addr()}, Config: gantry, Topics: topics},
				{Broker: admin.Broker{Name: "java", Addr: c.B.Addr()}, Config: java, Topics: topics},
			})
			missing := func(name string) string {
				lacks, err := both[name].Missing(t.Context())
				c.Must(err)
				return fmt.Sprint(admin.Map(lacks, func(l compare.Lack) string { return l.Names[0] }))
			}
			wantText(t, missing("gantry"), "[messageDelayLevel]")
			wantText(t, fmt.Sprint(both["java"].SettingsToJoin(t.Context())), "[messageDelayLevel="+java["messageDelayLevel"]+"]")
			java["messageDelayLevel"], java["transactionCheckInterval"], java["enablePropertyFilter"] = gantry["messageDelayLevel"], "30000", "false"
			wantText(t, missing("gantry")+missing("java"), "[][]")

			c.PutDelayed(c.A, "timer", "TIMER_DELAY_SEC", "60")
			wantText(t, missing("java"), map[string]string{"4.9.4": "[timerWheelEnable]", "5.4.0": "[]"}[version])
		})
	}
}

// A firewall keeps a client from one address.
type firewall struct {
	vnet.Network
	closed string
}

func (f firewall) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if addr == f.closed {
		return nil, errors.New("no route to host")
	}
	return f.Network.Dial(ctx, network, addr)
}

func TestSlaveOutOfReachKeepsADrainOnlyFromEndingWithoutForce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pair := admintest.StartPair(t)
		pair.StartBroker(t, "broker-b")
		slave := pair.StartBroker(t, "broker-a", "brokerId=1", "brokerRole=SLAVE")
		time.Sleep(10 * time.Second)
		a := admintest.AdminWith(t, client.Options{Network: firewall{pair.Network, slave.Addr()}, NameServers: []string{pair.NameServer}})
		if d, err := drain.Start(t.Context(), drain.EnvOf(a), "broker-a", false); err != nil {
			t.Fatal(err, d)
		}
		time.Sleep(time.Minute)
		for _, force := range []bool{false, true} {
			d, err := drain.Look(t.Context(), drain.EnvOf(a), "broker-a", force)
			if err != nil || d.Done != force {
				t.Errorf("with force %v: %+v, %v", force, d, err)
			}
			wantParts(t, fmt.Sprint(d.Items), "The slave "+slave.Addr())
		}
	})
}
