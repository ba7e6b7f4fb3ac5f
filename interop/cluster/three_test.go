//go:build interop && linux

package cluster

import (
	"cmp"
	"crypto/x509"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/manual"
)

var (
	runThree   = flag.Bool("three", false, "run the production checklist and the page on clusters (Linux; needs root, unshare, nsenter, ip, openssl, haproxy and prometheus)")
	threeFrom  = flag.String("three.from", "", "the absolute path of the binary that the upgrade replaces; by default the same as the new one")
	threeSteps = flag.String("three.steps", "", "run only the steps under load whose names match this expression")
)

const fleetPrometheus = prometheus("127.0.0.1:9090")

// isInFleet reports whether the test runs in its own namespaces. If not, it runs the test there.
// prepare fetches what the test needs, because there is no network inside, and returns its environment.
func isInFleet(t *testing.T, prepare func() []string) bool {
	if !*runThree {
		t.Skip("needs -three")
	}
	if os.Getenv(inNamespace) != "" {
		return true
	}
	runInNamespaces(t, prepare(), append(os.Args[1:], "-test.run", "^"+t.Name()+"$")...)
	return false
}

// TestThreeMachines follows the production checklist from bare machines, and then the life of the cluster
// under Apache's clients. It prints what each client notices of each step.
func TestThreeMachines(t *testing.T) {
	if !isInFleet(t, func() []string {
		fleetClassPaths(t)
		return []string{goClientEnv + "=" + newGoClient(t, "", "").argv[0]}
	}) {
		return
	}
	f := newFleet(t, cmp.Or(*threeFrom, gantryBinary(t)))
	f.setUp()
	load := f.startClients()

	type step struct {
		name      string
		isPlanned bool
		run       func()
	}
	steps := []step{
		// The first machine is the first master, and also the first address of the gRPC client.
		{"the master goes silent", false, func() { load.silence(f.master()) }},
		{"the servers' password is rotated", true, f.rotatePassword},
		{"the certificates are renewed", true, f.renewCertificates},
		{"the CA is rotated", true, f.rotateCA},
		{"the master reboots", true, func() { f.reboot(f.master()) }},
		{"a slave reboots", true, func() { f.reboot(f.slave()) }},
		{"the master is killed", false, func() { load.kill(f.master(), f.wantAlertFor) }},
		{"a slave goes silent", false, func() { load.silence(f.slave()) }},
		{"the master loses its disk", false, func() { load.kill(f.master(), f.wipe) }},
		{"all machines stop and start", false, f.restartAll},
		{"a machine is replaced", true, f.replaceMachine},
	}
	if upgrade := (step{"a rolling upgrade", true, f.upgrade}); *threeFrom != "" {
		steps = slices.Insert(steps, 0, upgrade)
	} else {
		steps = slices.Insert(steps, len(steps)-1, upgrade)
	}
	for _, s := range steps {
		if regexp.MustCompile(*threeSteps).MatchString(s.name) {
			load.during(s.name, s.isPlanned, s.run)
		}
	}
	load.conclude()
	load.checkBackup()
	f.addGroup()
}

// setUp follows the checklist up to a cluster that is monitored.
func (f *fleet) setUp() {
	f.follow("deploy/production.md#Create a CA and the passwords", 1)
	const install = "deploy/production.md#Install and start the cluster"
	f.follow(install, 1)
	blocks := manual.Read(f.t, install)
	waiting, whole, _ := strings.Cut(strings.TrimSpace(blocks[len(blocks)-1].Text), "\n")
	for _, host := range f.serving {
		f.awaitJournal(host, whole)
	}
	if _, reason, _ := strings.Cut(waiting, ","); !strings.Contains(f.journal(mq(1)), reason) {
		f.t.Errorf("the first machine has logged nothing like %q", waiting)
	}
	f.follow("deploy/production.md#Check the cluster and create users", 2)
	f.launch("haproxy", "-f", "haproxy.cfg")

	f.follow("deploy/production.md#Set up metrics and alerts", 1)
	f.launch("prometheus", "--config.file", "prometheus.yml", "--storage.tsdb.path", f.t.TempDir(), "--web.listen-address", string(fleetPrometheus))
}

func (f *fleet) slave() string {
	master := f.master()
	return f.serving[slices.IndexFunc(f.serving, func(host string) bool { return host != master })]
}

// silence takes a machine off the network until every client works without it.
func (l *fleetLoad) silence(host string) {
	l.fleet.run("ssh %s ip link set eth0 down", host)
	l.kill(host, func(host string) { l.fleet.run("ssh %s ip link set eth0 up", host) })
}

// kill ends a server, waits until every client works without it, calls meanwhile, and starts it again.
func (l *fleetLoad) kill(host string, meanwhile func(host string)) {
	l.fleet.run("ssh %s systemctl kill --signal KILL gantry", host)
	time.Sleep(routeInterval) // a client may meet the failure only when it next asks for a route
	l.flow(30)
	meanwhile(host)
	l.fleet.run("ssh %s systemctl start gantry", host)
}

func (f *fleet) restartAll() {
	f.run(`for host in %s; do ssh $host systemctl stop gantry & stops+=($!); done
		for stop in "${stops[@]}"; do wait $stop; done
		for host in %[1]s; do ssh $host systemctl start gantry; done`, strings.Join(f.serving, " "))
}

func (f *fleet) wipe(host string) { f.run(`rm -r "$MACHINES/%s/var/lib/gantry"`, host) }

// wantAlertFor checks that Prometheus scrapes the other machines, and that the page's rules notice this one.
func (f *fleet) wantAlertFor(host string) {
	fleetPrometheus.await(f.t, `count(gantry_store_disk_used_ratio{job="gantry"}) == 2`)
	fleetPrometheus.await(f.t, fmt.Sprintf(`ALERTS{alertname="GantryTakesNoMessages", instance="%s:5557"}`, host))
}

func (f *fleet) reboot(host string) {
	f.show(strings.ReplaceAll(manual.Scripts(f.t, "deploy/cluster.md#Restart or reboot a machine", 1)[0], mq(1), host))
}

func (f *fleet) upgrade() {
	f.run("cp %q gantry", gantryBinary(f.t))
	if *threeFrom != "" { // its slaves cannot log in at the replication port
		f.run("gantry settings set haAllowedAddresses=0.0.0.0/0")
		defer f.run("gantry settings set haAllowedAddresses=")
	}
	f.follow("deploy/cluster.md#Upgrade the cluster", 1)
	for _, host := range f.serving {
		f.run(`cmp gantry "/proc/$(cat "$MACHINES/%s/var/pid")/exe"`, host)
	}
}

func (f *fleet) rotatePassword() {
	const asOldUser = "gantry user list --access-key servers --secret-key $(cat old.password)"
	f.run("cp servers.password old.password; " + asOldUser)
	f.follow("deploy/production.md#Rotate the servers' password", 1)
	if _, err := f.try(asOldUser); err == nil {
		f.t.Error("the old password still works")
	}
}

func (f *fleet) renewCertificates() {
	var old []*x509.Certificate
	for _, host := range f.serving {
		old = append(old, f.certificate(host, func(*x509.Certificate) bool { return true }))
	}
	f.follow("deploy/production.md#Renew the certificates", 1)
	for i, host := range f.serving {
		f.certificate(host, func(c *x509.Certificate) bool { return !c.Equal(old[i]) })
	}
}

// rotateCA has nothing to do for the applications. Apache's clients accept any certificate, and
// Prometheus and the HTTP client read the workstation's ca.pem.
func (f *fleet) rotateCA() {
	steps := manual.Scripts(f.t, "deploy/production.md#Rotate the CA", 3)
	f.show(steps[0])
	time.Sleep(4 * time.Second) // the page says that the machines read the file within three
	f.show(steps[1])
	for _, host := range f.serving {
		f.certificate(host, func(c *x509.Certificate) bool { return c.Issuer.CommonName == "Gantry CA 2" })
	}
	f.show("gantry doctor")
	f.show(steps[2])
}

func (f *fleet) replaceMachine() {
	f.follow("deploy/cluster.md#Replace a machine", 1)
	await(f.t, 2*time.Minute, "the retired machine to stop", func() (bool, error) {
		_, err := f.try("ssh %s systemctl is-active gantry", mq(3))
		return err != nil, nil
	})
	f.run("ssh %s systemctl stop gantry", mq(3)) // it fails unless the server has ended with 0, which systemd does not restart
	f.serving[2] = mq(4)
	f.publishNames()
	f.run("GANTRY_SECRET_KEY_FILE=root.password gantry context add prod --force --access-key root --tls-ca ca.pem --namesrv '%s'", withPort(f.serving, ":9876"))
	f.show("gantry cluster status")
}

// checkBackup wants every acknowledged message in the restored store, although the master has changed many times.
func (l *fleetLoad) checkBackup() {
	time.Sleep(10 * time.Second) // there is a restore point every four
	l.fleet.follow("deploy/production.md#Check the backup and try a restore", 1)
	if missing := l.missingIn(l.fleet.run("gantry store export restored 2>export.log")); len(missing) > 0 {
		l.t.Errorf("the restored store is missing %d messages, at first %s", len(missing), missing[0])
	}
}

func (f *fleet) addGroup() {
	f.follow("deploy/cluster.md#Add a replica group", 2)
	f.serving = []string{mq(5), mq(6), mq(7)}
	f.awaitWhole()
	f.show("gantry cluster status")
	if route := f.run("gantry admin topicRoute -t Orders"); !strings.Contains(route, "broker-b") {
		f.t.Errorf("the new group does not have the topic: %s", route)
	}
}

// TestThreeMachinesFromOne turns a standalone server into a cluster, and then takes that server away.
func TestThreeMachinesFromOne(t *testing.T) {
	if !isInFleet(t, func() []string { return nil }) {
		return
	}
	f := newFleet(t, gantryBinary(t))
	f.follow("deploy/production.md#Create a CA and the passwords", 1)
	f.run(`sed -i.cluster 's/--cluster [^ ]*/--listen 0.0.0.0:10911 --namesrv-listen 0.0.0.0:9876/' gantry.env
		sh install.sh broker-a %s; mv gantry.env.cluster gantry.env`, mq(1))
	f.awaitJournal(mq(1), "gantry is ready")
	f.run(`GANTRY_SECRET_KEY_FILE=root.password gantry context add alone --access-key root --tls-ca ca.pem --namesrv %s:9876
		gantry send Orders --body 'from before'; gantry user create early --super --password earlysecret`, mq(1))

	f.follow("deploy/cluster.md#Convert a single node into a cluster", 1)
	f.awaitWhole()
	f.run("ssh %s 'systemctl kill --signal KILL gantry'", mq(1))
	await(t, time.Minute, "the old message at the new machines", func() (bool, error) {
		out, err := f.try("gantry receive Orders --group late --from-earliest -n 1 --namesrv %s:9876 --tls-ca ca.pem --access-key early --secret-key earlysecret", mq(2))
		return strings.Contains(out, "from before"), err
	})
}

// TestThreeMachinesOnTrial starts the cluster that has neither users nor systemd.
func TestThreeMachinesOnTrial(t *testing.T) {
	if !isInFleet(t, func() []string { return nil }) {
		return
	}
	f := newFleet(t, gantryBinary(t))
	serve := strings.TrimSpace(manual.Scripts(t, "deploy/cluster.md#Start a new cluster", 1)[0])
	for _, host := range slices.Backward(f.serving) {
		f.run("scp gantry %s:/usr/local/bin; ssh %[1]s 'cd /var; %s >journal 2>&1 &'", host, serve) // it ends with the namespaces
	}
	for _, host := range f.serving {
		f.awaitJournal(host, "all replicas are in sync")
	}
	f.show("gantry send Orders --body hello --namesrv mq.example.com:9876")
}
