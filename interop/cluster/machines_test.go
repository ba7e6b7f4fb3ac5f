//go:build interop && linux

package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// machineDirs are the directories that each machine has of its own. A path that begins
// with one of them is moved below the machine's root.
var machineDirs = []string{"/etc/gantry", "/etc/default", "/var/lib/gantry", "/usr/local/bin"}

// smallAndQuick is added to each broker's command line. It changes no time-out of
// replication or of the controllers.
var smallAndQuick = setFlags(map[string]string{
	"mappedFileSizeCommitLog": "1048576", "maxMessageSize": "65536", "mappedFileSizeConsumeQueue": "20000", "maxHashSlotNum": "1000", "maxIndexNum": "40000",
	"messageDelayLevel": "1s" + strings.Repeat(" 1s", 17), "transactionCheckInterval": "3000",
})

// machines stands in for the manual's machines and their systemd. The machine 10.0.0.N is
// a loopback address that ends in N, with a directory. Its services are real processes,
// started as the unit files in deploy say.
type machines struct {
	t       *testing.T
	network string // takes the place of "10.0.0."
	dir     string
	lingers bool // a stop is a SIGTERM, on which an old master forwards for 33 s

	mu      sync.Mutex
	running map[service]*process
	outages []*outage
}

type service struct{ host, unit string }

func (s service) isBroker() bool { return s.unit == "gantry" || s.unit == "gantry@broker" }

// An outage is a time in which a broker's address took no connections.
type outage struct {
	addr string
	span
}

func newMachines(t *testing.T) *machines {
	m := &machines{t: t, network: fmt.Sprintf("127.%d.%d.", 1+rand.IntN(250), rand.IntN(256)), dir: t.TempDir(), running: map[service]*process{}}
	for n := 1; n <= 7; n++ {
		for _, dir := range []string{"etc/gantry", "etc/default", "var/lib", "usr/local/bin"} {
			m.check(os.MkdirAll(filepath.Join(m.dir, m.host(n), dir), 0o700))
		}
	}
	logs := t.ArtifactDir()
	t.Cleanup(func() {
		for _, p := range m.running {
			p.kill()
		}
		names, _ := filepath.Glob(filepath.Join(logs, "gantry*.log")) // the pattern is valid
		for _, name := range names {
			logTail(t, filepath.Base(name), name)
		}
	})
	return m
}

func (m *machines) check(err error) {
	m.t.Helper()
	if err != nil {
		m.t.Fatal(err)
	}
}

func (m *machines) host(n int) string { return fmt.Sprint(m.network, n) }

// on returns text with the paths that it has on a machine.
func (m *machines) on(host, text string) string {
	for _, dir := range machineDirs {
		text = strings.ReplaceAll(text, dir, filepath.Join(m.dir, host, dir))
	}
	return text
}

// systemctl does what that command does on a machine.
func (m *machines) systemctl(host, verb string, units []string) error {
	for _, unit := range units {
		var err error
		switch s := (service{host, unit}); {
		case unit == "--now":
		case verb == "start", verb == "enable":
			err = m.start(s)
		case verb == "stop", verb == "disable":
			err = m.stop(s)
		case verb == "restart":
			err = errors.Join(m.stop(s), m.start(s))
		case verb == "reload" && m.running[s] != nil:
			err = m.running[s].cmd.Process.Signal(syscall.SIGHUP)
		default:
			err = fmt.Errorf("cannot %s %s", verb, unit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

var (
	execStart       = regexp.MustCompile(`(?m)^ExecStart=(.*)$`)
	environmentFile = regexp.MustCompile(`(?m)^EnvironmentFile=-(.*)$`)
)

// readEnvironment returns the variables in a unit's file, which may be missing, and the value of OPTIONS.
func readEnvironment(file string) (env []string, options string) {
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		value = strings.Trim(value, `'"`)
		env = append(env, name+"="+value)
		if name == "OPTIONS" {
			options = value
		}
	}
	return env, options
}

// start returns as soon as the process exists, as systemd does.
func (m *machines) start(s service) error {
	if m.running[s] != nil {
		return nil
	}
	_, instance, _ := strings.Cut(s.unit, "@")
	unit, err := os.ReadFile("../../deploy/" + strings.TrimSuffix(s.unit, instance) + ".service")
	if err != nil {
		return err
	}
	text := strings.ReplaceAll(string(unit), "%i", instance)
	env, options := readEnvironment(m.on(s.host, environmentFile.FindStringSubmatch(text)[1]))
	command := strings.ReplaceAll(execStart.FindStringSubmatch(text)[1], "$OPTIONS", options)
	argv := strings.Fields(m.on(s.host, "/usr/local/bin/"+command))
	if instance == "" { // the standalone broker, opened to the network
		argv = append(argv, "--listen", s.host+":10911", "--namesrv-listen", s.host+":9876", "--http", s.host+":5557")
	}
	if s.isBroker() {
		argv = append(argv, smallAndQuick...)
	}
	name := s.unit + "-" + s.host
	p, _, err := start(name, filepath.Join(m.t.ArtifactDir(), name+".log"), argv, env, func(string) bool {
		if s.isBroker() {
			m.noteUp(s.host + ":10911")
		}
		return true
	})
	if err == nil {
		m.running[s] = p
	}
	return err
}

// stop stops a service cleanly and waits. It is an error if the service has ended by itself.
func (m *machines) stop(s service) error {
	p := m.running[s]
	if p == nil {
		return nil
	}
	delete(m.running, s)
	signal := skipsLinger
	if m.lingers {
		signal = syscall.SIGTERM
	}
	stopped := make(chan error)
	go func() { stopped <- p.stopBy(signal) }()
	if s.isBroker() {
		// A master that hands over is still up, so the outage begins when the port closes.
		addr, lastUp := s.host+":10911", time.Now()
		for range time.Tick(20 * time.Millisecond) {
			now := time.Now()
			conn, err := net.Dial("tcp", addr)
			if err != nil {
				break
			}
			conn.Close()
			lastUp = now
		}
		m.noteDown(addr, lastUp)
	}
	return <-stopped
}

func (m *machines) killBroker(host string) {
	s := service{host, "gantry@broker"}
	m.noteDown(host+":10911", time.Now())
	m.running[s].kill()
	delete(m.running, s)
}

func (m *machines) noteDown(addr string, since time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outages = append(m.outages, &outage{addr, span{since, never}})
}

func (m *machines) noteUp(addr string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, o := range m.outages {
		if o.addr == addr && o.to.Equal(never) {
			o.to = time.Now()
		}
	}
}

func (m *machines) outagesSoFar() (all []outage) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, o := range m.outages {
		all = append(all, *o)
	}
	return all
}

// brokerHosts returns the machines on which a member of a group runs.
func (m *machines) brokerHosts() (hosts []string) {
	for s := range m.running {
		if s.unit == "gantry@broker" {
			hosts = append(hosts, s.host)
		}
	}
	slices.Sort(hosts)
	return hosts
}
