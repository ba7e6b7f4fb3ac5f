//go:build interop

package containers

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

// A stack is one or more running files of deploy/compose. Spaces separate their names.
type stack struct {
	t          *testing.T
	file, name string
	env        []string
}

func startStack(t *testing.T, file string, env ...string) *stack {
	s := &stack{t, file, strings.ToLower(strings.ReplaceAll(t.Name(), "/", "")), append(env, "GANTRY_IMAGE="+image)}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.compose("logs", "--no-color", "--tail=40"))
		}
		s.compose("down", "--volumes", "--timeout=0")
	})
	s.compose("up", "-d")
	return s
}

func (s *stack) compose(args ...string) string {
	s.t.Helper()
	line := slices.Concat(s.env, []string{"docker-compose", "-p", s.name})
	for file := range strings.FieldsSeq(s.file) {
		line = append(line, "-f", repository+"/deploy/compose/"+file)
	}
	return must(s.t, "env", append(line, args...)...)
}

func (s *stack) container(service string) string { return s.name + "_" + service + "_1" }

// inside runs gantry in the container of a service.
func (s *stack) inside(service, nameServers string) command {
	return func(args ...string) (string, error) {
		return try("podman", append([]string{"exec", "-e", "NAMESRV_ADDR=" + nameServers, s.container(service), "gantry"}, args...)...)
	}
}

func (s *stack) awaitHealthy(services ...string) {
	s.t.Helper()
	for _, service := range services {
		eventually(s.t, func() error {
			_, err := try("podman", "healthcheck", "run", s.container(service))
			return err
		})
	}
}

func TestDeployComposeSingle(t *testing.T) {
	skipWithoutDeploy(t)
	s := startStack(t, "single.yaml", "GANTRY_CONSOLE_USER=admin", "GANTRY_CONSOLE_PASSWORD=hush")
	s.awaitHealthy("gantry")
	l := ledger{gantry: onHost()}
	l.send(t)
	l.sendByGRPC(t, "127.0.0.1:8081")
	if err := fetch(http.DefaultClient, "http://admin:hush@127.0.0.1:5557/topics", "Orders"); err != nil {
		t.Error(err)
	}

	// The new container has the volume, and tells clients its name in the network.
	s.compose("kill")
	s.env = append(s.env, "GANTRY_HOST=")
	s.compose("up", "-d")
	l.gantry = s.inside("gantry", "gantry:9876")
	if got := l.gantry.master(t); got != "gantry:10911" {
		t.Errorf("the route names %s", got)
	}
	l.send(t)
	l.receiveAll(t)
}

func TestDeployComposeCluster(t *testing.T) {
	skipWithoutDeploy(t)
	s := startStack(t, "cluster.yaml")
	s.awaitHealthy("namesrv-1", "controller-1", "broker-1", "broker-2", "broker-3")
	controller := s.inside("controller-1", "namesrv:9876")
	awaitInSync := func() {
		controller.prints(t, "admin getSyncStateSet -a controller-1:9878 -b broker-a", `\nInSyncReplica.*alive=true`, 3)
	}
	awaitInSync()
	for _, nameServer := range []string{"127.0.0.1:9876", "127.0.0.1:9877"} {
		onHost("-n", nameServer).prints(t, "admin clusterList", "broker-a", 3)
	}
	l := ledger{gantry: onHost("--namesrv", "127.0.0.1:9876;127.0.0.1:9877")}
	l.send(t)
	for n := 1; n <= 3; n++ { // two are slaves, which cannot reach their master at 127.0.0.1
		l.sendByGRPC(t, fmt.Sprint("127.0.0.1:808", n))
	}

	master := l.gantry.master(t)
	service := "broker-" + strings.TrimSuffix(strings.TrimPrefix(master, "127.0.0.1:109"), "1")
	s.compose("kill", service)
	l.send(t)
	if l.gantry.master(t) == master {
		t.Errorf("%s is still the master", master)
	}
	s.compose("start", service)
	awaitInSync()

	// All brokers get new containers and new addresses, for clients in the network.
	s.env = append(s.env, "GANTRY_HOST=")
	s.compose("up", "-d")
	awaitInSync()
	l.gantry = controller
	l.send(t)
	l.receiveAll(t)
}

func TestDeployComposeRelay(t *testing.T) {
	skipWithoutDeploy(t)
	const relay = "127.0.0.1:8080"
	s := startStack(t, "cluster.yaml cluster-relay.yaml")
	inside, outside := s.inside("controller-1", "namesrv:9876"), onHost("--namesrv", relay)
	inside.prints(t, "admin getSyncStateSet -a controller-1:9878 -b broker-a", `\nInSyncReplica.*alive=true`, 3)
	l := ledger{gantry: inside}
	l.send(t)
	l.gantry = outside
	l.send(t)
	l.sendByGRPC(t, relay)
	master := inside.master(t)
	if got := outside.master(t); got != relay || !strings.HasPrefix(master, "broker-") {
		t.Fatalf("the routes name %s outside, and %s inside", got, master)
	}

	s.compose("kill", strings.Split(master, ":")[0])
	l.send(t)
	l.receiveAll(t)
}

func TestDeployComposeThree(t *testing.T) {
	skipWithoutDeploy(t)
	s, services := startStack(t, "three.yaml"), []string{"mq-1", "mq-2", "mq-3"}
	s.awaitHealthy(services...)
	l := ledger{gantry: onHost("--namesrv", "127.0.0.1:9876;127.0.0.1:9886;127.0.0.1:9896")}
	l.send(t)
	for n, service := range services {
		l.sendByGRPC(t, fmt.Sprint("127.0.0.1:808", n+1))
		s.compose("kill", service)
		l.send(t)
		s.compose("start", service)
		s.awaitHealthy(service)
	}

	// All get new containers and new addresses, for clients in the network.
	s.env = append(s.env, "GANTRY_HOST=")
	s.compose("up", "-d")
	s.awaitHealthy(services...)
	l.gantry = s.inside("mq-1", "mq-1:9876;mq-2:9876;mq-3:9876")
	l.send(t)
	l.receiveAll(t)
}
