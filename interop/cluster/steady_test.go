//go:build interop && linux

package cluster

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/gantrymq/gantry/interop/artifacts"
)

// flowLimit bounds a wait for messages. Java clients take 30 s for a route, and as long
// for a request to a server that has died.
const flowLimit = 3 * time.Minute

// A stream is a producer and a consumer of the programs interop.Steady, with a topic and a
// group of its name. It carries ten messages a second.
type stream struct {
	name          string
	grpc, ordered bool
	delay         time.Duration
}

var steadyStreams = []stream{
	{name: "plain"},
	{name: "ordered", ordered: true},
	{name: "delayed", delay: time.Second},
	{name: "retried", delay: time.Second},
	{name: "transaction"},
	{name: "grpc-simple", grpc: true},
	{name: "grpc-push", grpc: true},
	{name: "grpc-fifo", grpc: true, ordered: true},
}

// steadyOptions say which clients run, and what they are told.
type steadyOptions struct {
	version   string   // of the remoting client; "": only the gRPC client runs
	namesrv   []string // hosts
	endpoints []string // hosts
	groups    []string // broker names
}

// A steadyLoad is Apache's Java clients at work.
type steadyLoad struct {
	*operator
	steadyOptions
	streams []stream
	inputs  []io.Writer
	began   time.Time // when all streams had begun to flow

	eventsMu sync.Mutex
	events   map[string]ledger
}

func withPort(hosts []string, port string) string { return strings.Join(hosts, port+";") + port }

// startLoad returns when every stream flows.
func (o *operator) startLoad(opts steadyOptions) *steadyLoad {
	o.t.Helper()
	l := &steadyLoad{operator: o, steadyOptions: opts, events: make(map[string]ledger)}
	l.streams = slices.DeleteFunc(slices.Clone(steadyStreams), func(s stream) bool { return !s.grpc && opts.version == "" })
	namesrv := withPort(opts.namesrv, ":9876")
	create := []string{"NAMESRV_ADDR='" + namesrv + "'", "await gantry admin updateTopic -c DefaultCluster -t %RETRY%retried -r 1 -w 1"}
	for _, s := range l.streams {
		create = append(create, "gantry admin updateTopic -c DefaultCluster -r 4 -w 4 -t "+s.name,
			fmt.Sprintf("gantry admin updateSubGroup -c DefaultCluster -g %s -o %t", s.name, s.grpc && s.ordered))
	}
	o.run(create...)
	l.startProgram("grpc", grpcJavaClassPath(o.t), withPort(opts.endpoints, ":8081"))
	if opts.version != "" {
		l.startProgram("remoting", clientClassPath(o.t, opts.version), append([]string{namesrv}, opts.groups...)...)
	}
	l.flow(30)
	l.began = time.Now()
	return l
}

// coldClient is held while a client starts, which takes a whole core.
var coldClient sync.Mutex

// startProgram returns when a program has sent a message. On a busy machine a cold client
// exceeds its own time-outs while it starts, and the program ends; it has sent nothing then.
func (l *steadyLoad) startProgram(name, classPath string, args ...string) {
	l.t.Helper()
	l.startClass(name, classPath, "interop.Steady", l.clientEnv, args...)
}

// startClass is startProgram for any class that prints the same events.
func (l *steadyLoad) startClass(name, classPath, class string, env []string, args ...string) {
	l.t.Helper()
	home := filepath.Join(l.t.ArtifactDir(), name) // the clients write their logs below it
	argv := artifacts.SmallJVM(home, append([]string{"-Djava.io.tmpdir=" + l.t.TempDir(), "-cp", classPath, class}, args...)...)
	coldClient.Lock()
	defer coldClient.Unlock()
	var err error
	for range 3 {
		p, stdin, startErr := start(name+" client", home+".log", argv, env, l.record)
		l.check(startErr)
		l.t.Cleanup(p.kill)
		if _, err = p.waitReady(l.t.Context()); err == nil {
			l.inputs = append(l.inputs, stdin)
			return
		}
		p.kill()
	}
	l.t.Error(err)
	logTail(l.t, name+" client", home+".log")
	l.t.FailNow()
}

// record notes a line of a program, and reports whether it is an acknowledgement.
func (l *steadyLoad) record(line string) bool {
	stream, e, ok := parseEvent(line)
	if ok {
		l.eventsMu.Lock()
		defer l.eventsMu.Unlock()
		l.events[stream] = append(l.events[stream], e)
	}
	return e.kind == "acked"
}

func (l *steadyLoad) ledger(s stream) ledger {
	l.eventsMu.Lock()
	defer l.eventsMu.Unlock()
	return l.events[s.name]
}

// awaitEach waits until missing returns "" for each stream.
func (l *steadyLoad) awaitEach(missing func(ledger) string) {
	l.t.Helper()
	for _, s := range l.streams {
		await(l.t, flowLimit, "the stream "+s.name, func() (bool, error) {
			events := l.ledger(s)
			what := missing(events)
			return what == "", fmt.Errorf("%s; its last events: %v", what, events[max(0, len(events)-5):])
		})
	}
}

// flow waits until each stream has delivered count messages that are sent from now on.
func (l *steadyLoad) flow(count int) {
	l.t.Helper()
	now := time.Now()
	l.awaitEach(func(events ledger) string {
		got, acked := events.numbers("got"), events.numbers("acked")
		maps.DeleteFunc(got, func(n int, _ time.Time) bool { return !acked[n].After(now) })
		if len(got) < count {
			return fmt.Sprintf("%d of %d new messages have come", len(got), count)
		}
		return ""
	})
}

// awaitRoutes waits until the remoting clients use the present masters.
func (l *steadyLoad) awaitRoutes() {
	l.t.Helper()
	var masters []string
	for _, group := range l.groups {
		masters = append(masters, l.masterOf(group)+":10911")
	}
	l.awaitEach(func(events ledger) string {
		for _, kind := range []string{"sends-to", "reads-at"} {
			if e, ok := events.last(kind); ok && e.rest != strings.Join(masters, " ") {
				return fmt.Sprintf("%v, but the masters are %v", e, masters)
			}
		}
		return ""
	})
}

// A promise is what clients may expect besides this: every acknowledged message is stored at
// each member and delivered, an ordered one first in its order, and none that was rolled back.
type promise struct {
	once       bool              // no message is repeated, and no client stalls
	errorFree  func(stream) bool // its clients see no error while their addresses are up
	alwaysSent func(stream) bool // nor while an address is down
}

// finish ends the load, prints what the clients have noticed, and checks it. It then stops the brokers.
func (l *steadyLoad) finish(p promise) {
	l.t.Helper()
	// Lost locks and offsets show only after the clients have moved, and lost acks after the
	// simple consumer's invisible time.
	l.awaitRoutes()
	l.flow(150)
	l.stopAndAwait(p)
	l.checkStores()
}

// stopAndAwait stops the producers, waits for their messages, and reports.
func (l *steadyLoad) stopAndAwait(p promise) {
	l.t.Helper()
	for _, stdin := range l.inputs {
		fmt.Fprintln(stdin, "stop")
	}
	defer l.report(p) // also when messages are missing
	l.awaitEach(func(events ledger) string {
		_, stopped := events.last("stopped")
		if lost := events.judge(never, 0, nil).lost; !stopped || len(lost) > 0 {
			return fmt.Sprint("acknowledged messages have not come: ", lost)
		}
		return ""
	})
}

func (l *steadyLoad) report(p promise) {
	var table bytes.Buffer
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(w, "stream\tacked\tlost\trepeated\tout of order\terrors, address up\taddress down\tsend stall\tread stall\t")
	for _, s := range l.streams {
		v := l.ledger(s).judge(l.began, s.delay, l.outagesSoFar())
		if !s.ordered {
			v.overtaken = nil
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%.1f s\t%.1f s\t\n", s.name, v.acked, len(v.lost), len(v.repeated), len(v.overtaken),
			len(v.errors), v.excused, v.sendStall.Seconds(), v.readStall.Seconds())
		l.checkVerdict(s, v, p)
	}
	w.Flush()
	l.t.Logf("remoting client %q, gRPC client %s:\n%s", l.version, newestJavaGRPC, &table)
}

func (l *steadyLoad) checkVerdict(s stream, v verdict, p promise) {
	if len(v.lost)+len(v.phantoms)+len(v.overtaken) > 0 {
		l.t.Errorf("%s: lost %v, delivered after a rollback %v, out of order %v", s.name, v.lost, v.phantoms, v.overtaken)
	}
	if p.once && len(v.repeated) > 0 {
		ofFirst := slices.DeleteFunc(slices.Clone(l.ledger(s)), func(e event) bool { return e.rest != strconv.Itoa(v.repeated[0]) })
		l.t.Errorf("%s: repeated %v; the steps began at %s, and the first has these events: %v", s.name, v.repeated, l.began.Format(time.TimeOnly), ofFirst)
	}
	if stall := max(v.sendStall, v.readStall); p.once && *stallLimit > 0 && stall > *stallLimit {
		l.t.Errorf("%s: a stall of %v", s.name, stall)
	}
	if p.errorFree != nil && p.errorFree(s) && len(v.errors) > 0 {
		l.t.Errorf("%s: %d errors, at first:\n%s", s.name, len(v.errors), strings.Join(v.errors[:min(3, len(v.errors))], "\n"))
	}
	if p.alwaysSent != nil && p.alwaysSent(s) && v.excused > 0 {
		l.t.Errorf("%s: %d sends failed while an address was down", s.name, v.excused)
	}
}

// checkStores looks for each acknowledged message on the disks. Consumers that keep up would
// not notice if a member lacked old messages. No two groups have the same message, so each must
// be found as often as a group has members.
func (l *steadyLoad) checkStores() {
	l.t.Helper()
	type message struct{ Topic, Body string }
	hosts, copies := l.brokerHosts(), make(map[message]int)
	for _, host := range hosts {
		l.check(l.stop(service{host, "gantry@broker"}))
		dir := l.on(host, "/var/lib/gantry-broker")
		l.check(artifacts.Run(l.t.Context(), "", gantryBinary(l.t), "store", "verify", dir))
		out, err := exec.Command(gantryBinary(l.t), "store", "export", dir).Output()
		l.check(err)
		held := make(map[message]bool)
		for line := range bytes.Lines(out) {
			var m message
			l.check(json.Unmarshal(line, &m))
			held[m] = true
		}
		for m := range held {
			copies[m]++
		}
	}
	for _, s := range l.streams {
		lacking := slices.DeleteFunc(slices.Sorted(maps.Keys(l.ledger(s).owed())), func(n int) bool {
			return copies[message{s.name, strconv.Itoa(n)}] >= len(hosts)/len(l.groups)
		})
		if len(lacking) > 0 {
			l.t.Errorf("%s: a member lacks %v", s.name, lacking)
		}
	}
}
