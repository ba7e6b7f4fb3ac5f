package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
	"github.com/gantrymq/gantry/message"
)

const (
	threeHosts       = "10.0.0.1,10.0.0.2,10.0.0.3"
	threeNameServers = "10.0.0.1:9876;10.0.0.2:9876;10.0.0.3:9876"
)

// A rack is a network with the three machines of a cluster, and one for its operator.
type rack struct {
	t        *testing.T
	net      *memnet.Net
	three    []*rackMachine
	all      []*rackMachine // with the further ones
	operator *running
	flags    []string // of every server

	operatorFlags []string // of the commands of run and timed
}

// A rackMachine has a disk, and the server that was last started on it.
type rackMachine struct {
	*running
	rack    *rack
	ip      string
	host    *memnet.Host
	process *memnet.Process
	disk    *memfs.FS
}

func inRack(t *testing.T, test func(t *testing.T, s *rack)) {
	inBubble(t, func(t *testing.T) {
		s := &rack{t: t, net: memnet.New(), flags: []string{"--no-auth"}}
		s.net.Latency = func(_, _ *memnet.Host) time.Duration { return time.Millisecond }
		for ip := range strings.SplitSeq(threeHosts, ",") {
			s.three = append(s.three, s.add(ip))
		}
		s.operator = &running{b: newBench(t), at: readyJSON{NameServer: threeNameServers}}
		s.operator.b.network = s.net.Host("10.0.0.100")
		test(t, s)
	})
}

func (s *rack) add(ip string) *rackMachine {
	m := &rackMachine{rack: s, ip: ip, host: s.net.Host(ip), disk: memfs.NewCrashable(1)}
	s.all = append(s.all, m)
	return m
}

func (m *rackMachine) launch(args ...string) {
	m.process = m.host.Start()
	b := &bench{t: m.rack.t, fs: m.disk, network: m.process}
	m.running = b.start(slices.Concat(args, smallSizes, []string{"--data", "/data"})...)
}

// join starts the machine's server. A later --cluster beats the usual one.
func (m *rackMachine) join(args ...string) {
	m.launch(slices.Concat([]string{"serve", "--cluster", threeHosts}, m.rack.flags, args)...)
}

// die ends the server at once, by end, and loses what it has not synced.
func (m *rackMachine) die(end func()) {
	end()
	m.disk = m.disk.CrashClone(memfs.LoseUnsynced)
	m.stop()
}

func (m *rackMachine) wipe() {
	m.die(m.process.Kill)
	m.disk = memfs.NewCrashable(1)
}

func (s *rack) await(what string, holds func() bool) {
	s.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) < 2*patience {
			continue
		}
		for _, m := range s.all {
			if m.running != nil {
				s.t.Logf("%s:\n%s", m.ip, m.stderr)
			}
		}
		s.t.Fatalf("waited in vain for %s", what)
	}
}

func (m *rackMachine) awaitLog(text string) {
	m.rack.t.Helper()
	m.rack.await(m.ip+" to log "+text, func() bool { return strings.Contains(m.stderr.String(), text) })
}

func (m *rackMachine) awaitReady() readyJSON {
	m.rack.t.Helper()
	m.rack.await(m.ip+" to be ready", func() bool { return m.stdout.String() != "" })
	return jsonLines[readyJSON](m.rack.t, m.stdout.String())[0]
}

// wantWaiting checks that the machine says why it waits, and continues waiting.
func (m *rackMachine) wantWaiting(text string) {
	m.rack.t.Helper()
	m.awaitLog(text)
	time.Sleep(15 * time.Second)
	if out := m.stdout.String(); out != "" {
		m.rack.t.Fatalf("%s is ready: %s", m.ip, out)
	}
}

func (s *rack) awaitWhole() {
	s.t.Helper()
	for _, m := range s.three {
		m.awaitLog("all replicas are in sync")
	}
}

func (s *rack) joinAll() {
	s.t.Helper()
	for _, m := range s.three {
		m.join()
	}
	s.awaitWhole()
}

// post sends a message to the topic Orders at the machine's HTTP port, and returns its body.
func (m *rackMachine) post(body string) string {
	t := m.rack.t
	t.Helper()
	resp, err := m.rack.operator.b.httpClient(nil).Post("http://"+m.ip+":5557/topics/Orders/messages", "text/plain", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, err := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s, %s, %v", m.ip, resp.Status, text, err)
	}
	return body
}

// A rackLoad sends numbered messages to the topic Orders.
type rackLoad struct {
	rack *rack
	stop func()

	mu       sync.Mutex
	acked    []string
	failures []error
}

func (s *rack) client() *client.Client {
	c, err := client.New(client.Options{NameServers: []string{s.operator.at.NameServer}, Network: s.operator.b.network})
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { c.Close() })
	return c
}

func (s *rack) startLoad() *rackLoad {
	s.operator.must(exitOK, "topic", "create", "Orders")
	p, err := client.NewProducer(s.client(), client.ProducerOptions{Group: "load"})
	if err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	l := &rackLoad{rack: s, stop: func() { cancel(); wg.Wait() }}
	s.t.Cleanup(l.stop)
	wg.Go(func() {
		for n := 0; base.Sleep(ctx, 50*time.Millisecond); n++ {
			res, err := p.Send(context.Background(), &message.Message{Topic: "Orders", Body: fmt.Append(nil, n)})
			l.mu.Lock()
			if err == nil && res.Status == client.SendOK {
				l.acked = append(l.acked, fmt.Sprint(n))
			} else {
				l.failures = append(l.failures, fmt.Errorf("%v, %w", res.Status, err))
			}
			l.mu.Unlock()
		}
	})
	l.flow()
	return l
}

// flow waits until more messages are acknowledged.
func (l *rackLoad) flow() {
	l.rack.t.Helper()
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.acked)
	}
	before := count()
	l.rack.await("sends", func() bool { return count() >= before+10 })
}

// wantAll ends the load, and checks that the master has every acknowledged message.
func (l *rackLoad) wantAll() {
	l.rack.t.Helper()
	l.flow()
	l.stop()
	l.rack.wantStored(l.acked...)
}

func (s *rack) wantStored(bodies ...string) {
	s.t.Helper()
	c, stored := s.client(), make(map[string]bool)
	route, err := c.Route(s.t.Context(), "Orders")
	if err != nil {
		s.t.Fatal(err)
	}
	for _, q := range route.ReadQueues() {
		for got := (client.PullResult{Max: 1}); got.Next < got.Max; {
			if got, err = c.Pull(s.t.Context(), client.PullRequest{Group: "check", Queue: q, Offset: got.Next}); err != nil {
				s.t.Fatal(err)
			}
			for _, m := range got.Messages {
				stored[string(m.Body)] = true
			}
		}
	}
	if lost := slices.DeleteFunc(slices.Clone(bodies), func(b string) bool { return stored[b] }); len(lost) > 0 {
		s.t.Errorf("lost %v", lost)
	}
}

func (s *rack) inSync(group string) (hosts []string) {
	for line := range strings.Lines(s.operator.must(exitOK, "admin", "getSyncStateSet", "-a", "10.0.0.2:9878", "-b", group)) {
		for _, m := range s.all {
			if strings.HasPrefix(line, "InSyncReplica") && strings.Contains(line, m.ip+":") {
				hosts = append(hosts, m.ip)
			}
		}
	}
	slices.Sort(hosts)
	return hosts
}

func (s *rack) awaitInSync(hosts string) {
	s.t.Helper()
	s.await(hosts+" to be the in-sync set", func() bool { return strings.Join(s.inSync("broker-a"), ",") == hosts })
}

// nameMachines makes the machines known as mq-1 and so on, and starts the first three.
func (s *rack) nameMachines() {
	s.flags = append(s.flags, "--cluster", "mq-1,mq-2,mq-3")
	for i := 1; i <= 6; i++ {
		s.net.SetName(fmt.Sprint("mq-", i), fmt.Sprint("10.0.0.", i))
	}
	s.joinAll()
}

func (s *rack) master() *rackMachine {
	s.t.Helper()
	state := s.operator.must(exitOK, "admin", "getSyncStateSet", "-a", "10.0.0.2:9878", "-b", "broker-a")
	return s.all[slices.IndexFunc(s.all, func(m *rackMachine) bool { return strings.Contains(state, "MasterAddr\t"+m.ip+":") })]
}
