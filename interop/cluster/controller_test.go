//go:build interop

package cluster

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// A controlledGroup is the brokers of one name under controllers.
type controlledGroup struct {
	*testing.T
	namesrv     string
	controllers []string
	confirmed   []string // bodies
	tool        adminTool
}

// startControllers starts a name server and controllers. Both kinds read the same file.
func startControllers(t *testing.T, k kind, count int) (*controlledGroup, []*server) {
	names := newNamesrv(t, gantry)
	names.start(t)
	g := &controlledGroup{T: t, namesrv: names.namesrvs[0]}
	var peers []string
	for i := range count {
		g.controllers = append(g.controllers, fmt.Sprint("127.0.0.1:", freePort(t)))
		peers = append(peers, fmt.Sprintf("n%d-%s", i, g.controllers[i]))
	}
	var servers []*server
	for i, addr := range g.controllers {
		dir := t.TempDir()
		conf := writeProperties(t, filepath.Join(dir, "controller.conf"), map[string]string{
			"controllerDLegerGroup": "group1", "controllerDLegerPeers": strings.Join(peers, ";"), "controllerDLegerSelfId": fmt.Sprint("n", i),
			"controllerStorePath": filepath.Join(dir, "raft"), "mappedFileSize": "1048576", "bindAddress": "127.0.0.1",
		})
		s := &server{kind: k, name: string(k) + " controller " + addr, log: logFile(t, "controller", addr)}
		s.argv, s.isReady = []string{gantryBinary(t), "controller", "--config", conf}, anyLine
		if k != gantry {
			s.argv, s.isReady = java(t, k, dir, "org.apache.rocketmq.controller.ControllerStartup", "-c", conf), bootSuccess
		}
		s.made(t).start(t)
		servers = append(servers, s)
	}
	return g, servers
}

func (g *controlledGroup) startBroker(k kind, flags ...string) *server {
	b := newBroker(g.T, k, brokerConfig{namesrv: []string{g.namesrv}, set: map[string]string{
		"enableControllerMode": "true", "controllerAddr": strings.Join(g.controllers, ";"), "allAckInSyncStateSet": "true",
		"controllerHeartBeatTimeoutMills": "60000", "haMaxTimeSlaveNotCatchup": "60000", // a busy machine is no failure
		"haSendHeartbeatInterval": "1000", "registerNameServerPeriod": "10000",
	}})
	b.argv = append(b.argv, flags...)
	b.brokerName = "" // start must not wait for it to be the master
	b.start(g.T)
	return b
}

// awaitSet waits for an in-sync set of so many living brokers under a master that is not the deposed one.
// It returns the master's address and the index of the leading controller.
func (g *controlledGroup) awaitSet(size int, deposed string) (master string, leader int) {
	g.Helper()
	await(g.T, startLimit, fmt.Sprint("an in-sync set of ", size), func() (bool, error) {
		for i, addr := range g.controllers {
			var data remoting.SyncStateData
			resp, err := ask(g.T, addr, remoting.ReqGetSyncStateData, nil, []byte(`["broker-a"]`))
			if err == nil && remoting.DecodeBody(resp.Body, &data) == nil {
				info := data.Groups[defaultBroker]
				master, leader = info.MasterAddress, i
				dead := slices.ContainsFunc(info.InSync, func(r remoting.ReplicaIdentity) bool { return !r.Alive })
				return len(info.InSync) == size && !dead && master != "" && master != deposed, fmt.Errorf("%+v", info)
			}
		}
		return false, errors.New("no leader")
	})
	return master, leader
}

// exchange sends a message to the master in the route, and reads all confirmed ones there.
func (g *controlledGroup) exchange(master string) {
	g.Helper()
	body := fmt.Sprintf("<message %d>", len(g.confirmed))
	await(g.T, startLimit, "a send to "+master, func() (bool, error) {
		if ok, err := registered(g.T, g.namesrv, defaultBroker, master); !ok {
			return false, err
		}
		h := remoting.SendMessageRequest{ProducerGroup: "P", Topic: "T", DefaultTopic: "TBW102", DefaultTopicQueueNums: 1}
		resp, err := ask(g.T, master, remoting.ReqSendMessage, &h, []byte(body))
		return err == nil && resp.Code == 0, fmt.Errorf("%v, %v", resp, err)
	})
	g.confirmed = append(g.confirmed, body)
	await(g.T, time.Minute, "all confirmed messages", func() (bool, error) {
		h := remoting.PullMessageRequest{ConsumerGroup: "C", Topic: "T", MaxMsgNums: 32, SysFlag: remoting.PullSubscription, Subscription: "*", MaxMsgBytes: 1 << 20}
		resp, err := ask(g.T, master, remoting.ReqPullMessage, &h, nil)
		missing := func(body string) bool { return !strings.Contains(string(resp.Body), body) }
		return err == nil && !slices.ContainsFunc(g.confirmed, missing), fmt.Errorf("%v, %v", resp, err)
	})
}

func (g *controlledGroup) mqadmin(command string, want ...string) {
	g.Helper()
	// On a busy machine mqadmin exceeds its own time-outs, also after it has elected.
	tried := false
	await(g.T, startLimit, "mqadmin "+command, func() (bool, error) {
		out := g.tool(strings.Fields(command)...)
		missing := func(text string) bool { return !strings.Contains(out.Stdout+out.Stderr, text) }
		done := !slices.ContainsFunc(want, missing) || tried && !missing("CODE: 2011")
		tried = tried || !missing("RemotingTimeoutException")
		return done, fmt.Errorf("want %q in\n%s", want, out)
	})
}

// A Java broker is the master, a slave and the master again under three of our controllers.
func TestJavaBrokerUnderOurControllers(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	g, controllers := startControllers(t, gantry, 3)
	g.tool = warmMqadmin(t, java540, g.namesrv, t.TempDir())
	genuine := g.startBroker(java540)
	g.exchange(genuine.broker)
	ours := g.startBroker(gantry)
	_, leader := g.awaitSet(2, "")
	g.exchange(genuine.broker)

	controllers[leader].kill(t)
	at := " -a " + g.controllers[(leader+1)%3]
	g.awaitSet(2, "")
	g.mqadmin("getControllerMetaData"+at, "#ControllerGroup\tgroup1", "#Peer:\tn2:"+g.controllers[2])
	g.mqadmin("getSyncStateSet -b broker-a"+at, "#MasterAddr\t"+genuine.broker, "#SyncStateSetNums\t2")
	g.mqadmin("electMaster -b 2 -bn broker-a -c DefaultCluster"+at, "#BrokerMasterAddr\t"+ours.broker, "#MasterEpoch\t2")
	g.exchange(ours.broker)
	g.awaitSet(2, genuine.broker)
	g.mqadmin("haStatus -b "+ours.broker, "#InSyncSlaveNum\t1")

	g.exchange(ours.broker)
	ours.kill(t)
	g.exchange(genuine.broker)
	g.mqadmin("cleanBrokerMetadata -b 2 -bn broker-a -c DefaultCluster"+at, "success")
}

func TestOurBrokersUnderJavaController(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	g, _ := startControllers(t, java540, 1)
	master := g.startBroker(gantry)
	g.exchange(master.broker)
	slave := g.startBroker(gantry)
	for range 2 {
		g.awaitSet(2, slave.broker)
		g.exchange(master.broker)
		master.kill(t)
		g.exchange(slave.broker)
		master.start(t)
		master, slave = slave, master
	}
}

var timeJavaProducer = flag.Bool("java-fail-over", false, "time the fail-over of Java producers with default settings")

// A Java producer asks for the route every 30 s from its start, and not after an error.
// It must send again with the first route after the kill.
func TestJavaProducerFailOverTime(t *testing.T) {
	if !*timeJavaProducer {
		t.Skip("needs -java-fail-over")
	}
	const routeInterval, slack = 30 * time.Second, 3 * time.Second
	for _, version := range clientVersions {
		t.Run(version, func(t *testing.T) {
			t.Parallel()
			g, _ := startControllers(t, gantry, 1)
			master := g.startBroker(gantry)
			g.exchange(master.broker)
			slave, producer := g.startBroker(gantry), newJavaClient(t, version, g.namesrv)
			for _, age := range []time.Duration{2 * time.Second, 12 * time.Second, 27 * time.Second} {
				g.awaitSet(2, slave.broker)
				var killed time.Time
				var took time.Duration
				producer.run(t, "fail-over", newSuffix(), func(event string) {
					if event == "kill" {
						killed = time.Now()
						master.kill(t)
					}
					took = time.Since(killed).Round(100 * time.Millisecond)
				}, fmt.Sprint(age.Seconds())).check(t)
				t.Logf("master killed %v after the producer's start: next SEND_OK after %v", age, took)
				if took > routeInterval-age+slack {
					t.Errorf("the producer's next route was due after %v", routeInterval-age)
				}
				master.start(t)
				master, slave = slave, master
			}
		})
	}
}

func TestClusterScript(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	address := func() string { return fmt.Sprint("127.0.0.1:", freePort(t)) }
	g, dir := &controlledGroup{T: t, namesrv: address(), controllers: []string{address()}}, t.TempDir()
	ports := []string{port(address()), port(address()), port(address())}
	script, _, err := start("cluster.sh", logFile(t, "script", g.namesrv), []string{"../../deploy/cluster.sh", "3", "--set", "mappedFileSizeCommitLog=8388608"}, []string{
		"GANTRY=" + gantryBinary(t), "DATA=" + dir,
		"NAMESRV_PORT=" + port(g.namesrv), "CONTROLLER_PORT=" + port(g.controllers[0]), "BROKER_PORTS=" + strings.Join(ports, " "),
	}, anyLine)
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	defer func() {
		logTail(t, script.name, script.log)
		check(script.stop())
		if left, _ := filepath.Glob(filepath.Join(dir, "*", "abort")); len(left) > 0 {
			t.Errorf("not stopped cleanly: %q", left)
		}
	}()
	_, err = script.waitReady(t.Context())
	check(err)
	master, _ := g.awaitSet(3, "")
	g.exchange(master)

	text, err := os.ReadFile(filepath.Join(dir, fmt.Sprintf("broker%d.pid", 1+slices.Index(ports, port(master)))))
	check(err)
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	check(err)
	process, err := os.FindProcess(pid)
	check(err)
	check(process.Kill())
	master, _ = g.awaitSet(3, master)
	g.exchange(master)
}
