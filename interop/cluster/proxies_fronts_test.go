//go:build interop && linux

package cluster

import (
	"flag"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/golden"
)

var withProxies = flag.Bool("proxies", false, "run the tests behind nginx and HAProxy, which must be on the path")

func skipWithoutProxies(t *testing.T) {
	if !*withProxies {
		t.Skip("needs -proxies")
	}
}

// A frontKind is a configuration of the manual, perhaps with changes.
type frontKind struct {
	name    string
	program string
	block   int      // which of the program's configurations on the page
	changes []string // pairs of a regular expression and its replacement
	// alone gives both places in the configuration to the broker. Otherwise the second is that
	// of a "gantry proxy".
	alone bool
}

var (
	nginxKept    = frontKind{name: "nginx", program: "nginx"}
	nginxUnkept  = frontKind{name: "nginx without keepalive", program: "nginx", changes: []string{`keepalive \d+;`, ""}, alone: true}
	nginxBare    = frontKind{name: "nginx with its own timeouts", program: "nginx", changes: []string{`\w+_timeout +\w+;`, ""}}
	haproxyKept  = frontKind{name: "HAProxy", program: "haproxy"}
	haproxyNever = frontKind{name: "HAProxy without reuse", program: "haproxy", changes: []string{`http-reuse always`, "http-reuse never"}}
	haproxyTCP   = frontKind{name: "HAProxy in TCP mode", program: "haproxy", block: 1}
)

// A front is a proxy with the servers behind it.
type front struct {
	frontKind
	*pair
	servers     [2]string // their gRPC ports
	plain, tls  string    // the endpoints for clients
	certificate string
	p           *process
}

// startFront starts a broker with these settings, a "gantry proxy" and the proxy before them.
func startFront(t *testing.T, k frontKind, set map[string]string) *front {
	f := &front{frontKind: k, plain: fmt.Sprint("127.0.0.1:", freePort(t)), tls: fmt.Sprint("127.0.0.1:", freePort(t))}
	flags := append(setFlags(set), "--proxy-from", "127.0.0.1/32")
	if set["aclEnable"] == "" {
		flags = append(flags, "--no-auth")
	}
	if k.name == haproxyTCP.name {
		flags, f.tls = append(flags, "--proxy-protocol", "optional"), f.plain
	}
	f.pair, f.servers[0] = startGRPCPair(t, flags...)
	if f.servers[1] = f.servers[0]; !k.alone {
		f.servers[1] = startProxy(t, f.namesrv, flags...)
	}
	f.certificate = filepath.Join(f.dataDir(), "grpc", "cert.pem")
	f.startProgram(t, t.TempDir())
	return f
}

// nginxMain is what surrounds the file of the manual, as Debian's nginx.conf does.
const nginxMain = `daemon off;
pid nginx.pid;
error_log stderr notice;
events { worker_connections 4096; }
http {
access_log off;
client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
%s
}
`

func (f *front) startProgram(t *testing.T, dir string) {
	file, config := filepath.Join(dir, "proxy.conf"), f.configuration(t, dir)
	argv := []string{"haproxy", "-W", "-db", "-n", "2048", "-f", file}
	if f.program == "nginx" {
		argv, config = []string{"nginx", "-e", "stderr", "-p", dir, "-c", file}, fmt.Sprintf(nginxMain, config)
	}
	writeText(t, file, config)
	var err error
	if f.p, _, err = start(f.name, logFile(t, f.program, f.plain), argv, nil, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := f.p.stop(); err != nil { // a kill would leave its workers
			t.Error(err)
		}
		logTail(t, f.name, f.p.log)
	})
	await(t, startLimit, f.name, func() (bool, error) {
		conn, err := net.Dial("tcp", f.plain)
		return err == nil && conn.Close() == nil && f.handlesStop(t), err
	})
}

// handlesStop is false while HAProxy's master executes itself anew, when its worker serves already.
func (f *front) handlesStop(t *testing.T) bool {
	if f.program == "haproxy" && !strings.Contains(readText(t, f.p.log), "Loading success") {
		return false
	}
	_, caught, _ := strings.Cut(readText(t, fmt.Sprintf("/proc/%d/status", f.p.cmd.Process.Pid)), "SigCgt:")
	var signals uint64
	_, err := fmt.Sscanf(caught, "%x", &signals)
	return err == nil && signals&(1<<(syscall.SIGTERM-1)) != 0
}

// configuration returns that of the manual with the addresses and files of the test.
func (f *front) configuration(t *testing.T, dir string) string {
	root, err := golden.Root()
	if err != nil {
		t.Fatal(err)
	}
	page := readText(t, filepath.Join(root, "docs", "deploy", "networking.md"))
	config := regexp.MustCompile("(?s)```"+f.program+"\n(.*?)```").FindAllStringSubmatch(page, -1)[f.block][1]
	for change := range slices.Chunk(f.changes, 2) {
		pattern := regexp.MustCompile(change[0])
		if !pattern.MatchString(config) {
			t.Fatalf("the manual's configuration of %s has no %s", f.program, pattern)
		}
		config = pattern.ReplaceAllString(config, change[1])
	}
	key, both := filepath.Join(filepath.Dir(f.certificate), "key.pem"), filepath.Join(dir, "both.pem")
	writeText(t, both, readText(t, f.certificate)+readText(t, key))
	config = strings.NewReplacer(
		"10.0.0.5:8081", f.plain, "10.0.0.5:8443", f.tls, "10.0.0.11:8081", f.servers[0], "10.0.0.12:8081", f.servers[1],
		"/etc/gantry/cert.pem", f.certificate, "/etc/gantry/key.pem", key, "/etc/gantry/cert-and-key.pem", both,
	).Replace(config)
	if strings.Contains(config, "10.0.") {
		t.Fatalf("the manual has an address that the test does not replace:\n%s", config)
	}
	return config
}

func readText(t *testing.T, name string) string {
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// keepReloading reloads the proxy at intervals. The returned func ends that, and checks in the
// proxy's log that it has reloaded.
func (f *front) keepReloading(t *testing.T) (stop func()) {
	signal, notice := syscall.SIGUSR2, "Reloading HAProxy"
	if f.program == "nginx" {
		signal, notice = syscall.SIGHUP, "reconfiguring"
	}
	done, tick := make(chan struct{}), time.NewTicker(23*time.Second)
	go func() {
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				f.p.cmd.Process.Signal(signal)
			case <-done:
				return
			case <-f.p.done:
				return
			}
		}
	}()
	return func() {
		if close(done); !strings.Contains(readText(t, f.p.log), notice) {
			t.Errorf("%s has not reloaded", f.name)
		}
	}
}
