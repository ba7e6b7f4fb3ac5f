//go:build interop

package cluster

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/interop/artifacts"
	"github.com/gantrymq/gantry/remoting"
)

var runOthers = flag.Bool("others", false, "run the clients of interop/clients/others")

// An otherClient is a program of interop/clients/others. It takes the address of the name server,
// and prints "pass SCENARIO" for each scenario.
type otherClient struct {
	name      string
	scenarios string // in their order; each has a topic of its name
	build     func(t *testing.T, home string) (argv []string)
}

const java3Scenarios = "send tags orderly delay retry broadcast pull query transaction"

const goScenarios = "send batch tags orderly retry " + refusedScenario

// refusedScenario is that of a group whose retry topic takes no messages.
const refusedScenario = "refused"

var otherClients = []otherClient{
	{name: "java-3.2.6", scenarios: java3Scenarios, build: otherJava("java3", "3.2.6", "Main")},
	{name: "java-3.5.8", scenarios: java3Scenarios, build: otherJava("java3", "3.5.8", "Main")},
	{name: "java-4.2.0", scenarios: java3Scenarios, build: oldApacheJava("4.2.0")},
	{name: "java-4.9.3", scenarios: java3Scenarios, build: oldApacheJava("4.9.3")},
	{name: "go-2.0.0", scenarios: goScenarios, build: otherGo("v2.0.0.mod")},
	{name: "go-2.1.0", scenarios: goScenarios, build: otherGo("v2.1.0.mod")},
	{name: "go-2.1.1", scenarios: goScenarios, build: otherGo("v2.1.1.mod")},
	{name: "go-2.1.2", scenarios: goScenarios, build: otherGo("go.mod")},
	{name: "spring-cloud-stream", scenarios: "send tags orderly delay retry broadcast poll", build: otherJava("stream", "2023.0.3.3", "interop.Main")},
	{name: "canal", scenarios: "flat protobuf", build: otherJava("canal", "1.1.4", "Main")},
	{name: "seata", scenarios: "transaction", build: otherJava("seata", "2.5.0", "org.apache.seata.integration.rocketmq.Main")},
	{name: "python-cpp", scenarios: "send tags orderly delay retry broadcast pull", build: otherPython},
}

// TestOtherClients runs clients beyond Apache's current ones, each against a replica group of its
// own. A client that misreads the broker ids of a route works as long as there is no slave.
func TestOtherClients(t *testing.T) {
	if !*runOthers {
		t.Skip("runs with -others")
	}
	for _, c := range otherClients {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			home := t.TempDir()
			argv, want := c.build(t, home), strings.Fields(c.scenarios)
			p := startMasterAndSlave(t)
			for _, scenario := range want {
				createScenarioTopic(t, p, scenario)
			}
			retries := &remoting.CreateTopicRequest{Topic: "%RETRY%" + refusedScenario, ReadQueueNums: 1, WriteQueueNums: 1, Perm: remoting.PermRead, TopicFilterType: remoting.FilterTypeSingle}
			must(t, p.broker, remoting.ReqUpdateAndCreateTopic, retries, nil)
			runOtherClient(t, p, c.name, append(argv, p.namesrv), home, want)
			if served, _ := os.ReadFile(p.last().log); slices.Contains(want, refusedScenario) && !strings.Contains(string(served), "a retry is rejected") {
				t.Error("the master has refused no retry")
			}
		})
	}
}

// startMasterAndSlave returns when the name server lists both. The pair's broker is the master.
func startMasterAndSlave(t *testing.T) *pair {
	names := newNamesrv(t, gantry)
	names.start(t)
	master := newBroker(t, gantry, brokerConfig{namesrv: names.namesrvs})
	master.start(t)
	slave := newBroker(t, gantry, brokerConfig{namesrv: names.namesrvs, set: map[string]string{"brokerRole": "SLAVE", "brokerId": "1"}})
	slave.brokerName = "" // start would wait for it to be registered as master
	slave.start(t)
	p := &pair{gantry, names.namesrvs[0], master.broker, []*server{names, slave, master}}
	await(t, startLimit, "the slave's registration", func() (bool, error) {
		var info remoting.ClusterInfo
		err := remoting.DecodeBody(must(t, p.namesrv, remoting.ReqGetBrokerClusterInfo, nil, nil).Body, &info)
		return info.BrokerAddrTable[defaultBroker].BrokerAddrs[1] == slave.broker, err
	})
	return p
}

// runOtherClient runs a program against p. It must pass the scenarios of want, in their order.
func runOtherClient(t *testing.T, p *pair, name string, argv []string, home string, want []string) {
	var passed []string
	log := filepath.Join(t.ArtifactDir(), "client.log")
	client, _, err := start(name, log, argv, []string{"HOME=" + home, "no_proxy=*"}, func(line string) bool {
		if scenario, ok := strings.CutPrefix(line, "pass "); ok {
			passed = append(passed, scenario)
		}
		return false
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		client.kill()
		logTail(t, name, log)
	})
	new(command).wait(t, client)
	if client.err != nil || !slices.Equal(passed, want) {
		t.Errorf("ended with %v; of %v these passed: %v", client.err, want, passed)
	}
	// Many clients drop the response to a request that was rejected.
	if served, err := os.ReadFile(p.last().log); err != nil || strings.Contains(string(served), "malformed request") {
		t.Errorf("the server has logged a malformed request, or its log is unreadable: %v", err)
	}
}

// createScenarioTopic creates the topic of a scenario, with one queue.
func createScenarioTopic(t *testing.T, p *pair, scenario string) {
	h := &remoting.CreateTopicRequest{Topic: scenario, DefaultTopic: "TBW102", ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6, TopicFilterType: remoting.FilterTypeSingle}
	must(t, p.broker, remoting.ReqUpdateAndCreateTopic, h, nil)
	await(t, startLimit, "the route of "+scenario, func() (bool, error) {
		code := answerCode(t, p.namesrv, remoting.ReqGetRouteInfoByTopic, &remoting.RouteInfoRequest{Topic: scenario}, nil)
		return code == remoting.CodeSuccess, fmt.Errorf("code %d", code)
	})
}

func otherJava(project, version, class string) func(*testing.T, string) []string {
	return func(t *testing.T, home string) []string {
		// The binder's Spring cannot scan classes of Java 25. It finds nothing that it needs in ours.
		return artifacts.SmallJVM(home, "-Dspring.classformat.ignore=true", "-cp", classPath(t, project, version, "clients", "others", project), class)
	}
}

// oldApacheJava builds the program for Alibaba's client with an early one of Apache's, which has
// the same classes in other packages.
func oldApacheJava(version string) func(*testing.T, string) []string {
	return func(t *testing.T, home string) []string {
		project := t.TempDir()
		for _, name := range []string{"pom.xml", filepath.Join("src", "Main.java")} {
			text, err := os.ReadFile(filepath.Join(clientProject(t, "others", "java3"), name))
			renamed, to := strings.ReplaceAll(string(text), "com.alibaba.rocketmq", "org.apache.rocketmq"), filepath.Join(project, name)
			if err := errors.Join(err, os.MkdirAll(filepath.Dir(to), 0o700), os.WriteFile(to, []byte(renamed), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		path, err := artifacts.Java(t.Context(), "java4", project, version)
		if err != nil {
			t.Fatal(err)
		}
		return artifacts.SmallJVM(home, "-cp", path, "Main")
	}
}

func otherGo(modfile string) func(*testing.T, string) []string {
	return func(t *testing.T, home string) []string {
		binary := filepath.Join(home, "client")
		if err := artifacts.Run(t.Context(), clientProject(t, "others", "go"), "go", "build", "-mod=readonly", "-modfile", modfile, "-o", binary, "."); err != nil {
			t.Fatal(err)
		}
		return []string{binary}
	}
}

func otherPython(t *testing.T, _ string) []string {
	project := clientProject(t, "others", "python")
	return []string{pythonFor(t, project), filepath.Join(project, "interop.py")}
}
