//go:build interop

package cluster

import (
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/interop/artifacts"
)

const (
	deployedTopic = "Deployed"
	// deployLimit only ends a hang. After a failover a client needs up to 30 s for its route, and as long for its heartbeat.
	deployLimit = 150 * time.Second
)

// A deployment is the members of one group for each client, and a producer.
type deployment struct {
	t        *testing.T
	programs []*deployProgram // the first has the producer

	mu      sync.Mutex
	acked   []string                  // bodies
	got     map[string]map[string]int // deliveries by group and body
	last    map[[2]string]string      // the last body by group and member
	ackedAt map[string]time.Time      // by body
	gotAt   map[[2]string]time.Time   // of the first delivery, by group and body
	foreign []string                  // deliveries of b to an old member
}

// A deployProgram is a client that takes the commands of interop.Deploy.
type deployProgram struct {
	*process
	group string
	stdin io.Writer
	done  chan struct{} // gets a value after each command
}

// TestRunningSubscriptionChange replaces two members that want the tag a by two that want a || b,
// with each client. The only new member restarts meanwhile, and at Gantry the master is then killed.
func TestRunningSubscriptionChange(t *testing.T) {
	if !*runRunning {
		t.Skip("needs -running")
	}
	t.Run("gantry", func(t *testing.T) {
		t.Parallel()
		g, _ := startControllers(t, gantry, 1)
		master := g.startBroker(gantry)
		g.exchange(master.broker)
		slave := g.startBroker(gantry)
		g.awaitSet(2, slave.broker)
		d := startDeployment(t, g.namesrv, nil,
			map[string]string{"grpc": master.broker + ";" + slave.broker, "grpc-proxy": startProxy(t, g.namesrv)})
		d.run(func() {
			master.kill(t)
			g.awaitSet(1, master.broker)
		})
		await(t, deployLimit, "all messages", func() (bool, error) {
			lost := d.lost()
			return len(lost) == 0, fmt.Errorf("missing: %v", lost)
		})
		if d.report(); len(d.foreign) > 0 {
			t.Errorf("old members have got %v", d.foreign)
		}
	})
	t.Run("java", func(t *testing.T) {
		t.Parallel()
		p, endpoint := startJavaProxy(t, "local", false)
		d := startDeployment(t, p.namesrv, nil, map[string]string{"grpc": endpoint})
		d.run(func() {})
		if d.report(); len(d.lost()) == 0 {
			t.Error("Java's broker has lost nothing, so this deployment shows nothing")
		}
	})
}

// startDeployment creates topic and groups, and starts the programs. endpoints are those of the gRPC groups.
func startDeployment(t *testing.T, namesrv string, groupFlags []string, endpoints map[string]string) *deployment {
	d := &deployment{t: t, got: make(map[string]map[string]int), last: make(map[[2]string]string)}
	d.ackedAt, d.gotAt = make(map[string]time.Time), make(map[[2]string]time.Time)
	command := func(args ...string) {
		t.Helper()
		await(t, startLimit, fmt.Sprint("gantry ", args), func() (bool, error) { // a busy Java broker responds late
			out, err := exec.Command(gantryBinary(t), append(args, "--namesrv", namesrv)...).CombinedOutput()
			return err == nil, fmt.Errorf("%v: %s", err, out)
		})
	}
	command("topic", "create", deployedTopic, "--queues", "4", "--type", "normal")
	add := func(group string, argv ...string) {
		if groupFlags != nil || endpoints != nil { // otherwise its first member creates it
			command(append([]string{"group", "create", group}, groupFlags...)...)
		}
		p := &deployProgram{group: group, done: make(chan struct{}, 1)}
		log := filepath.Join(t.ArtifactDir(), group+".log")
		var err error
		if p.process, p.stdin, err = start(group+" client", log, argv, nil, func(line string) bool { d.record(p, line); return false }); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			p.kill()
			logTail(t, p.name, log)
		})
		d.programs = append(d.programs, p)
	}
	addJava := func(group, classPath, addr string) {
		add(group, artifacts.SmallJVM(t.TempDir(), "-cp", classPath, "interop.Deploy", addr, deployedTopic, group)...)
	}
	addJava("java", clientClassPath(t, java540.version()), namesrv)
	add("go", append(newGoClient(t, namesrv, "").argv, namesrv, "deploy", deployedTopic)...)
	for _, group := range slices.Sorted(maps.Keys(endpoints)) {
		addJava(group, grpcJavaClassPath(t), endpoints[group])
	}
	return d
}

func (d *deployment) record(p *deployProgram, line string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch words := strings.Fields(line); {
	case line == "done":
		p.done <- struct{}{}
	case len(words) == 2 && words[0] == "acked":
		d.acked, d.ackedAt[words[1]] = append(d.acked, words[1]), time.Now()
	case len(words) == 4 && words[0] == "got":
		group, member, body := words[1], words[2], words[3]
		if d.got[group] == nil {
			d.got[group] = make(map[string]int)
		}
		if d.got[group][body] == 0 {
			d.gotAt[[2]string{group, body}] = time.Now()
		}
		d.got[group][body]++
		d.last[[2]string{group, member}] = body
		if strings.HasPrefix(member, "old") && !strings.HasPrefix(body, "a") {
			d.foreign = append(d.foreign, line)
		}
	}
}

// tell gives programs a command, and waits until they have carried it out.
func (d *deployment) tell(command string, programs ...*deployProgram) {
	d.t.Helper()
	d.t.Log(time.Now().Format(time.TimeOnly), command)
	for _, p := range programs {
		if _, err := fmt.Fprintln(p.stdin, command); err != nil {
			d.t.Fatalf("%s: %v", p.name, err)
		}
	}
	for _, p := range programs {
		select {
		case <-p.done:
		case <-p.process.done:
			d.t.Fatalf("%s has ended: %v", p.name, p.err)
		case <-time.After(deployLimit):
			d.t.Fatalf("%s hangs at %q", p.name, command)
		}
	}
}

func (d *deployment) until(what string, ok func() bool) {
	d.t.Helper()
	await(d.t, deployLimit, what, func() (bool, error) {
		d.mu.Lock()
		defer d.mu.Unlock()
		return ok(), fmt.Errorf("%d are acknowledged; the members' last ones: %v", len(d.acked), d.last)
	})
}

// inAllGroups reports whether a condition holds for each group.
func (d *deployment) inAllGroups(holds func(group string) bool) bool {
	return !slices.ContainsFunc(d.programs, func(p *deployProgram) bool { return !holds(p.group) })
}

// flow waits until n more messages are acknowledged.
func (d *deployment) flow(n int) {
	d.t.Helper()
	d.mu.Lock()
	n += len(d.acked)
	d.mu.Unlock()
	d.until("more messages", func() bool { return len(d.acked) >= n })
}

// awaitMessageAt waits until the member with a name has got a message in each group.
func (d *deployment) awaitMessageAt(member string) {
	d.t.Helper()
	d.until("a message at "+member, func() bool {
		return d.inAllGroups(func(group string) bool { return d.last[[2]string{group, member}] != "" })
	})
}

// run rolls the new version out. fault happens while an old and a new member run.
func (d *deployment) run(fault func()) {
	all, producer := d.programs, d.programs[0]
	d.tell("start old1 a", all...)
	d.tell("start old2 a", all...)
	d.tell("send a", producer)
	d.awaitMessageAt("old2")
	d.tell("start new1 a||b", all...)
	d.tell("stop old1", all...)
	d.awaitMessageAt("new1")
	d.tell("send a b", producer)
	d.flow(250)
	d.tell("stop new1", all...)
	d.flow(150)
	d.tell("start new2 a||b", all...)
	d.flow(150)
	fault()
	d.flow(400)
	d.tell("start new3 a||b", all...)
	d.tell("stop old2", all...)
	d.flow(100)

	// A group that has got the last messages has passed the earlier ones of all four queues.
	const closing = 8
	d.tell("send a", producer)
	d.flow(50)
	d.tell("send", producer)
	d.until("the last messages", func() bool {
		return d.inAllGroups(func(group string) bool {
			return !slices.ContainsFunc(d.acked[len(d.acked)-closing:], func(body string) bool { return d.got[group][body] == 0 })
		})
	})
}

// lost counts the acknowledged messages that no member has got, by group and tag.
func (d *deployment) lost() map[string]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	lost := make(map[string]int)
	for _, p := range d.programs {
		for _, body := range d.acked {
			if d.got[p.group][body] == 0 {
				lost[p.group+" "+body[:1]]++
			}
		}
	}
	return lost
}

// report ends the programs, and logs the figures.
func (d *deployment) report() {
	for _, p := range d.programs {
		p.kill()
	}
	lost, sent := d.lost(), make(map[byte]int)
	for _, body := range d.acked {
		sent[body[0]]++
	}
	for _, p := range d.programs {
		repeats := 0
		for _, n := range d.got[p.group] {
			repeats += n - 1
		}
		d.t.Logf("%s: lost %d of %d with tag a, and %d of %d with tag b; %d repeats", p.group, lost[p.group+" a"], sent['a'], lost[p.group+" b"], sent['b'], repeats)
	}
}
