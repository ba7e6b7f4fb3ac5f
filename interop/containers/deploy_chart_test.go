//go:build interop

package containers

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/gantrymq/gantry/internal/base/certs/certstest"
)

func TestDeployChart(t *testing.T) {
	skipWithoutDeploy(t)
	c := startCluster(t)
	t.Run("printed", c.testPrintedInstall)
	t.Run("single", c.testSingle)
	t.Run("failover", c.testFailover)
	t.Run("upgrade", c.testUpgrade)
	t.Run("scaling", c.testScaling)
	t.Run("growing", c.testGrowing)
	t.Run("full", c.testFullDisks)
	t.Run("backup", c.testBackup)
	t.Run("closed", c.testClosed)
	t.Run("sites", c.testSites)
	t.Run("sites-added", c.testSitesAdded)
}

const (
	undecidedValues  = "mode: replicated\ntopics: [{name: Orders}]\n"
	replicatedValues = undecidedValues + "auth: {enabled: false}\n"
	// smallValues are for tests that stop no name server and no controller.
	smallValues = replicatedValues + "nameServer: {replicas: 1, warmUpSeconds: 0}\ncontroller: {replicas: 1}\n"
)

func (c *cluster) testPrintedInstall(t *testing.T) {
	// All releases share a small node.
	const small = " --set broker.resources.requests.memory=64Mi,broker.resources.requests.cpu=20m,broker.settings.mappedFileSizeCommitLog=16777216"
	script := strings.Replace(manualScripts(t, "deploy/kubernetes.md#Install", 1)[0], " --wait", " --wait"+small, 1)
	if out := c.newRelease(t, "printed").shell(script); !strings.Contains(out, "body (5 bytes): hello") {
		t.Errorf("the message is not received:\n%s", out)
	}
}

func (c *cluster) testSingle(t *testing.T) {
	const values = `
topics: [{name: Orders, queues: 2}]
groups: [{name: Billing, retryMaxTimes: 3}]
broker: {settings: {autoCreateTopicEnable: false}}
console: {secretName: console}
external: {type: NodePort, withoutAuth: true, externalTrafficPolicy: Local, grpc: {enabled: true}}
serviceAccount: {create: true}
`
	r := c.newRelease(t, "single")
	r.createSecret(t, "console", map[string]string{"username": "admin", "password": "hush"})
	r.mustInstall(values)
	l := ledger{gantry: r.inPod("gantry-server-0")}
	l.gantry.prints(t, "admin getConsumerConfig -g Billing", `retryMaxTimes\W+3\b`, 1)
	l.gantry.prints(t, "admin getBrokerConfig -c DefaultCluster", `mappedFileSizeCommitLog\W+16777216`, 1)
	l.send(t)
	l.sendByGRPC(t, nodeIP+":30081")
	r.awaitEndpoints("gantry", "tcp-namesrv", 1)
	r.check(fetch(http.DefaultClient, "http://admin:hush@"+r.awaitEndpoints("gantry-server", "http", 1)[0]+"/topics", "Orders"))

	r.kill("gantry-server-0")
	l.send(t)
	r.replace("gantry-server-0")
	l.send(t)
	l.receiveAll(t)
	if _, err := r.install(values, "mode=replicated"); !strings.Contains(fmt.Sprint(err), "mode is single in this release") {
		t.Errorf("a change of mode: %v", err)
	}
}

func (c *cluster) testFailover(t *testing.T) {
	r := c.newRelease(t, "failover")
	l := ledger{gantry: r.startClient()}
	master := func() string { return strings.Split(l.gantry.master(t), ".")[0] }
	r.mustInstall(replicatedValues)
	r.awaitInSync(3)
	r.awaitEndpoints("gantry", "tcp-namesrv", 2)
	l.send(t)
	for _, addr := range r.awaitEndpoints("gantry", "tcp-grpc", 3) {
		l.sendByGRPC(t, addr)
	}

	// The kubelet restarts a killed master at once. The next one stays down.
	r.kill(master())
	l.send(t)
	r.awaitInSync(3)
	dead := master()
	r.breakDown(dead)
	l.send(t)
	r.awaitEndpoints("gantry", "tcp-grpc", 2)
	successor := master()
	eventually(t, func() error {
		eviction := object{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": object{"name": successor}}
		if err := r.call("POST", r.path("pods/"+successor+"/eviction?dryRun=All"), eviction, nil); !strings.Contains(fmt.Sprint(err), "disruption budget") {
			return fmt.Errorf("evicting %s while %s is down: %v", successor, dead, err)
		}
		return nil
	})
	r.repair(dead)
	r.replace("gantry-namesrv-1", "gantry-controller-0")
	r.replace("gantry-controller-1")
	r.awaitInSync(3)
	l.send(t)

	const change = "broker.settings.fileReservedTime=48"
	r.breakDown("gantry-broker-a-0")
	l.send(t)
	last := r.pod("gantry-broker-a-2").Metadata.UID
	if _, err := r.install(replicatedValues, change); !strings.Contains(fmt.Sprint(err), "would stop gantry-broker-a-2 while gantry-broker-a-0 is not ready") {
		t.Fatalf("an upgrade while the first pod is down: %v", err)
	}
	_, err := r.installWith("--wait=hookOnly", replicatedValues, change, "updateStrategy=OnDelete")
	r.check(err)
	r.repair("gantry-broker-a-0")
	if r.pod("gantry-broker-a-2").Metadata.UID != last {
		t.Error("the upgrade has restarted a pod")
	}
	r.replace("gantry-broker-a-1")
	r.replace("gantry-broker-a-2")
	last = r.pod("gantry-broker-a-2").Metadata.UID
	r.mustInstall(replicatedValues, change, "updateStrategy=RollingUpdate")
	if r.pod("gantry-broker-a-2").Metadata.UID != last {
		t.Error("the return to RollingUpdate has restarted a pod")
	}
	l.gantry.prints(t, "admin getBrokerConfig -c DefaultCluster", `fileReservedTime\W+48`, 3)
	l.send(t)
	l.receiveAll(t)
}

// lastRelease is the commit of the last release.
const lastRelease = "93e358a9"

// earlierChart returns the directory of the last release's chart.
func earlierChart(t *testing.T) string {
	dir := t.TempDir()
	must(t, "git", "-C", repository, "archive", "--output", dir+"/chart.tar", lastRelease, "deploy/chart")
	must(t, "tar", "--extract", "--directory", dir, "--file", dir+"/chart.tar")
	return dir + "/deploy/chart"
}

func (c *cluster) testUpgrade(t *testing.T) {
	r := c.newRelease(t, "upgrade")
	l := ledger{gantry: r.startClient()}
	r.chart, r.warmUp = earlierChart(t), true
	r.mustInstall(replicatedValues)
	r.awaitInSync(3)
	l.send(t)

	r.chart = chart
	if _, err := r.install(undecidedValues); !strings.Contains(fmt.Sprint(err), "Choose before you upgrade") {
		t.Fatalf("an upgrade of an open release: %v", err)
	}

	// The new chart and a changed setting restart every pod.
	r.sendDuring(&l, func() error {
		_, err := r.install(replicatedValues, "broker.settings.fileReservedTime=48")
		return err
	})
	l.gantry.prints(t, "admin getBrokerConfig -c DefaultCluster", `fileReservedTime\W+48`, 3)
	r.wantNoFailedHooks()

	// TLS and users are switched on as the manual says.
	r.createSecret(t, "tls", r.issue(certstest.Write(t)))
	closed := []string{"tls.secretName=tls", "auth.enabled=true"}
	_, err := r.installWith("--no-hooks", replicatedValues, closed...)
	r.check(err)
	// To wait, kubectl lists the pods again. It would wait for ever for one that the upgrade has created meanwhile.
	r.kubectl("delete", "pods", "-l", "app.kubernetes.io/instance=gantry", "--wait=false")
	r.mustInstall(replicatedValues, closed...)
	if err := l.sendOnce(); err == nil {
		t.Error("a message was taken without TLS and a user")
	}
	l.gantry = r.inPod("gantry-namesrv-0", "--tls-ca=/etc/gantry/tls/ca.crt")
	l.send(t)
	l.receiveAll(t)
}

func (c *cluster) testScaling(t *testing.T) {
	const values = replicatedValues + "controller: {replicas: 1}"
	r := c.newRelease(t, "scaling")
	r.warmUp = true
	l := ledger{gantry: r.startClient()}
	scale := func(set ...string) {
		r.sendDuring(&l, func() error {
			_, err := r.install(values, set...)
			return err
		})
	}
	r.mustInstall(values)
	r.awaitInSync(3)
	l.send(t)

	// The brokers find a third name server without a restart.
	scale("nameServer.replicas=3", "broker.replicas=4")
	r.awaitInSync(4)
	for _, addr := range r.awaitEndpoints("gantry", "tcp-namesrv", 3) {
		r.inPod("client", "-n", addr).prints(t, "admin clusterList", "DefaultCluster +broker-a", 4)
	}

	scale()
	r.awaitEndpoints("gantry", "tcp-namesrv", 2)
	r.kubectl("delete", "pvc", "data-gantry-broker-a-3")
	retired := regexp.MustCompile(`brokerId=(\d+), brokerAddress='gantry-broker-a-3\.`)
	state := r.awaitInSync(3)
	id := retired.FindStringSubmatch(state)
	if id == nil {
		t.Fatalf("the controllers do not know the fourth broker: %s", state)
	}
	eventually(t, func() error {
		_, err := r.inPod("gantry-controller-0")(strings.Fields("admin cleanBrokerMetadata -a gantry-controller:9878 -c DefaultCluster -bn broker-a -b " + id[1])...)
		return err
	})
	if state := r.awaitInSync(3); retired.MatchString(state) {
		t.Errorf("the controllers still know the fourth broker: %s", state)
	}

	// A volume is replaced, and its broker copies the log.
	r.kubectl("delete", "pvc", "data-gantry-broker-a-1", "--wait=false")
	r.replace("gantry-broker-a-1")
	r.awaitInSync(3)
	l.send(t)
	l.receiveAll(t)
	r.wantNoFailedHooks()
}

// A second group gets a topic that the values do not name, while a client outside sends through the relay.
func (c *cluster) testGrowing(t *testing.T) {
	const relay = nodeIP + ":30080"
	const values = smallValues + `
broker: {replicas: 2, minInSyncReplicas: 1, spreadToNewGroups: true}
external: {type: NodePort, withoutAuth: true, relay: {enabled: true, host: ` + nodeIP + `}}
`
	r := c.newRelease(t, "growing")
	inside, l := r.startClient(), ledger{gantry: onHost("--namesrv", relay)}
	r.mustInstall(values)
	r.awaitInSync(2)
	inside.prints(t, "topic create Later", "created", 1)
	inside.prints(t, "group create Audit --rate 500", "created", 1)
	l.send(t)

	r.sendDuring(&l, func() error {
		_, err := r.install(values, "broker.groups=2")
		return err
	})
	inside.prints(t, "admin topicRoute -t Later -l", `\b0=gantry-broker-[ab]-\d\.`, 2)
	inside.prints(t, "admin getConsumerConfig -g Audit", `consume\.rate\W+500`, 2)
	l.gantry.prints(t, "admin topicRoute -t Later -l", `\b0=`+relay, 2)
	l.sendTo(t, "broker-b")
	l.sendByGRPC(t, relay)
	l.receiveAll(t)
	r.wantNoFailedHooks()
}

func (c *cluster) testFullDisks(t *testing.T) {
	r := c.newRelease(t, "full")
	l := ledger{gantry: r.startClient()}
	r.mustInstall(smallValues+"groups: [{name: Billing}, {name: Audit}]", "broker.storage.className=small")
	r.awaitInSync(3)
	for range 3 {
		l.send(t)
	}
	for _, name := range smallDisks {
		var disk syscall.Statfs_t
		r.check(syscall.Statfs(c.volumeDir(name), &disk))
		must(t, "fallocate", "--length", fmt.Sprint(int64(disk.Bavail-disk.Blocks/20)*disk.Bsize), c.volumeDir(name)+"/ballast")
	}
	for _, addr := range r.awaitEndpoints("gantry-broker", "http", 3) {
		eventually(t, func() error {
			if err := fetch(http.DefaultClient, "http://"+addr+"/readyz", ""); !strings.Contains(fmt.Sprint(err), "503") {
				return fmt.Errorf("the broker at %s has not noticed its full disk: %v", addr, err)
			}
			return nil
		})
	}
	if err := l.sendOnce(); err == nil {
		t.Error("a full disk has taken a message")
	}

	service := r.kubectl("get", "service", "gantry", "-o=jsonpath={.spec.clusterIP}") + ":8081"
	awaitRouteByGRPC(t, service)

	// Pods may be ready from before. After a restart only a new probe makes them so.
	for i := range 3 {
		r.kill(fmt.Sprint("gantry-broker-a-", i))
	}
	awaitRouteByGRPC(t, service)
	l.receiveAll(t)

	r.awaitEndpoints("gantry", "tcp-grpc", 3)
	l.receiveAllByGRPC(t, service, "Audit")
	if err := l.sendOnce(); err == nil {
		t.Error("a producer has taken the consumers' room")
	}

	for _, name := range smallDisks {
		must(t, "rm", c.volumeDir(name)+"/ballast")
	}
	l.send(t)
}
