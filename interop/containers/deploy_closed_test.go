//go:build interop

package containers

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/gantrymq/gantry/internal/base/certs/certstest"
)

const closedValues = `
mode: replicated
topics: [{name: Orders, queues: 2}, {name: Salaries}]
groups: [{name: Billing}]
tls: {secretName: tls, clients: mutual}
auth:
  secretName: passwords
  users: [{name: worker, policies: [{resources: ["Topic:Orders", "Group:Billing"], actions: [Pub, Sub, Get]}]}]
metrics: {serviceMonitor: {enabled: true}, alerts: {enabled: true}}
external: {type: NodePort, remoting: {enabled: true, host: ` + nodeIP + `}}
`

// The clients are outside the cluster, and have a certificate and a user.
func (c *cluster) testClosed(t *testing.T) {
	r := c.newRelease(t, "closed")
	ca, caKey := certstest.Write(t)
	r.createSecret(t, "tls", r.issue(ca, caKey))
	r.createSecret(t, "passwords", map[string]string{"root": `a"b\c`, "servers": "of-servers\n", "worker": "of-worker", "metrics": "of-metrics"})
	r.mustInstall(closedValues)
	inside := []string{"--tls-ca=/etc/gantry/tls/ca.crt", "--tls-cert=/etc/gantry/tls/tls.crt", "--tls-key=/etc/gantry/tls/tls.key"}
	r.awaitInSync(3, inside...)
	as := func(user, password string) command {
		return onHost("--namesrv", nodeIP+":30900", "--tls-ca", ca, "--tls-cert", ca, "--tls-key", caKey, "--access-key", user, "--secret-key", password)
	}
	l := ledger{gantry: as("worker", "of-worker")}
	l.send(t)
	for what, send := range map[string]command{
		"without TLS":      onHost("Orders", "--namesrv", nodeIP+":30900", "--access-key=worker", "--secret-key=of-worker"),
		"a wrong password": func(args ...string) (string, error) { return as("worker", "x")(append(args, "Orders")...) },
		"another topic":    func(args ...string) (string, error) { return l.gantry(append(args, "Salaries")...) },
	} {
		if _, err := send("send", "--body", "x"); err == nil {
			t.Errorf("%s: the message was taken", what)
		}
	}
	r.checkMonitoring(ca, caKey)

	// A server accepts its own certificate under any name. From now on new pods have another.
	r.check(r.call("PATCH", r.path("secrets/tls"), object{"stringData": r.issue(ca, caKey)}, nil))

	port := strings.TrimPrefix(as("root", `a"b\c`).master(t), nodeIP+":")
	master := fmt.Sprint("gantry-broker-a-", slices.Index([]string{"30901", "30902", "30903"}, port))
	r.breakDown(master)
	l.send(t)
	r.repair(master)
	r.awaitInSync(3, inside...)
	r.replace("gantry-broker-a-0", "gantry-controller-0") // their hooks need the certificate and a user
	l.send(t)
	l.receiveAll(t)
	r.wantNoFailedHooks()

	// An upgrade gives users their new passwords, at the name servers too.
	r.check(r.call("PATCH", r.path("secrets/passwords"), object{"stringData": object{"root": "new-root", "worker": "new-worker"}}, nil))
	r.mustInstall(closedValues)
	as("worker", "new-worker").prints(t, "send Orders --body x", "Orders", 1)
	as("root", "new-root").prints(t, "admin deleteTopic -c DefaultCluster -t Salaries", "success", 2)
}

// issue returns the data of a secret with a new certificate, for the names that the manual lists and more.
func (r *release) issue(ca, caKey string, more ...string) map[string]string {
	authority, err := tls.LoadX509KeyPair(ca, caKey)
	public, private, keyErr := ed25519.GenerateKey(nil)
	if err := errors.Join(err, keyErr); err != nil {
		r.t.Fatal(err)
	}
	template := &x509.Certificate{NotBefore: authority.Leaf.NotBefore, NotAfter: authority.Leaf.NotAfter, IPAddresses: []net.IP{net.ParseIP(nodeIP)}}
	for _, name := range append(more, "gantry", "gantry-namesrv", "*.gantry-controller", "*.gantry-broker") {
		template.DNSNames = append(template.DNSNames, name+"."+r.name+".svc.cluster.local")
	}
	cert, err := x509.CreateCertificate(rand.Reader, template, authority.Leaf, public, authority.PrivateKey)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	r.check(errors.Join(err, keyErr))
	return map[string]string{
		"ca.crt":  must(r.t, "cat", ca),
		"tls.crt": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})),
		"tls.key": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})),
	}
}

// checkMonitoring scrapes every pod as the ServiceMonitor says, and compares the alerts with their file.
func (r *release) checkMonitoring(cert, key string) {
	t, path := r.t, "/apis/monitoring.coreos.com/v1/namespaces/"+r.name
	type secretKey struct{ Name, Key string }
	var monitor struct {
		Spec struct {
			Selector  struct{ MatchLabels map[string]string }
			Endpoints []struct {
				Port, Scheme string
				TLSConfig    struct{ ServerName string }
				BasicAuth    struct{ Username, Password secretKey }
			}
		}
	}
	r.check(r.call("GET", path+"/servicemonitors/gantry", nil, &monitor))
	var labels []string
	for label, value := range monitor.Spec.Selector.MatchLabels {
		labels = append(labels, label+"="+value)
	}
	var services struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	r.check(r.call("GET", r.path("services?labelSelector="+strings.Join(labels, ",")), nil, &services))
	secret := func(ref secretKey) string {
		var secret struct{ Data map[string][]byte }
		r.check(r.call("GET", r.path("secrets/"+ref.Name), nil, &secret))
		return string(secret.Data[ref.Key])
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	r.check(err)
	roots := x509.NewCertPool()
	roots.AddCert(pair.Leaf)
	e, scraped := monitor.Spec.Endpoints[0], 0
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: e.TLSConfig.ServerName}}}
	for _, s := range services.Items {
		addrs, err := r.endpoints(s.Metadata.Name, e.Port)
		r.check(err)
		for _, addr := range addrs {
			r.check(fetch(client, fmt.Sprintf("%s://%s:%s@%s/metrics", e.Scheme, secret(e.BasicAuth.Username), secret(e.BasicAuth.Password), addr), "go_goroutines"))
			scraped++
		}
	}
	if scraped != 8 {
		t.Errorf("%d pods were scraped, want 8", scraped)
	}

	var rule struct{ Spec any }
	var want any
	alerts, err := os.ReadFile(repository + "/deploy/alerts.yml")
	r.check(err)
	r.check(yaml.Unmarshal(alerts, &want))
	r.check(r.call("GET", path+"/prometheusrules/gantry", nil, &rule))
	if !reflect.DeepEqual(rule.Spec, want) {
		t.Errorf("the alerts are %v, want %v", rule.Spec, want)
	}
}
