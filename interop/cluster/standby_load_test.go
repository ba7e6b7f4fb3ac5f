//go:build interop && linux

package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A siteLoad is applications at work on two sites, and the record of what each phase has cost them.
type siteLoad struct {
	*fleetLoad
	sites  *twoSites
	env    []string        // of a client
	active map[string]span // by stream: from when it flows until its producer is stopped
	phases []sitePhase
}

// A sitePhase lasts until the next begins. No phase may lose or skip a message.
type sitePhase struct {
	name         string
	mayDiverge   bool // what is acknowledged in it may come back only by the import
	mayFail      bool
	mayDuplicate bool
	commands     int // how many the operator has typed
	span
}

// A storedMessage is a line of an export.
type storedMessage struct {
	Topic, Body    string
	StoreTimestamp int64
	Properties     map[string]string
}

// exported returns the messages that a script prints.
func (s *twoSites) exported(format string, args ...any) (all []storedMessage) {
	s.t.Helper()
	for line := range strings.Lines(s.run("{ %s; } 2>export.log || { cat export.log; false; }", fmt.Sprintf(format, args...))) {
		var m storedMessage
		s.check(json.Unmarshal([]byte(line), &m))
		all = append(all, m)
	}
	return all
}

// exportedSoFar returns the messages of a topic on a machine. The export exits with 1 while a timer or a transaction of the topic waits.
func (s *twoSites) exportedSoFar(host, topic string) []storedMessage {
	s.t.Helper()
	return s.exported("%s --topic %s || [ $? = 1 ]", exportAt(host), topic)
}

// newLoad starts no client. Clients log in as the user shop, with the password that the workstation has.
func (s *twoSites) newLoad() *siteLoad {
	l := &siteLoad{sites: s, active: make(map[string]span), fleetLoad: &fleetLoad{
		fleet: s.fleet, password: strings.TrimSpace(s.run("cat shop.password")),
		steadyLoad: &steadyLoad{operator: &operator{machines: &machines{t: s.t}}, events: make(map[string]ledger)},
	}}
	l.env = []string{"RMQ_ACCESS_KEY=shop", "RMQ_SECRET_KEY=" + l.password, "RMQ_TLS=1", "JAVA_TOOL_OPTIONS=-Dtls.enable=true"}
	return l
}

// startRemoting starts one of Java's remoting clients with a single stream.
func (l *siteLoad) startRemoting(name, classPath, namesrv string) {
	l.startClass(name, classPath, "interop.Steady", append(slices.Clip(l.env), "INTEROP_STREAM="+name), namesrv, defaultBroker)
}

// watch adds streams whose clients have been started. What they notice counts from when they flow,
// because a cold JVM on a busy machine exceeds its own timeouts.
func (l *siteLoad) watch(streams ...stream) {
	l.streams = append(l.streams, streams...)
	l.flow(30)
	for _, s := range streams {
		l.active[s.name] = span{time.Now(), never}
	}
}

func (l *siteLoad) begin(p sitePhase) {
	l.endPhase()
	p.span = span{time.Now(), never}
	l.phases = append(l.phases, p)
	l.t.Logf("at %s: %s", p.from.Format(time.TimeOnly), p.name)
}

// endPhase reports failed sends at once, so that a run which ends early still has them.
func (l *siteLoad) endPhase() {
	if len(l.phases) == 0 {
		return
	}
	p := &l.phases[len(l.phases)-1]
	p.to, p.commands, l.sites.typed = time.Now(), l.sites.typed, 0
	for _, s := range l.streams {
		failed := l.ledger(s).costs(p.within(l.active[s.name]), nil).failed
		if len(failed) > 0 && !p.mayFail {
			l.t.Errorf("%s, %s: %d sends have failed, from %v to %v", p.name, s.name, len(failed), failed[0], failed[len(failed)-1])
		}
	}
}

// conclude stops the producers, waits for their messages, and prints and checks what each phase has cost.
// kept returns the messages in the stores.
func (l *siteLoad) conclude(kept func() []storedMessage) {
	l.endPhase()
	l.stopHTTP()
	for _, stdin := range l.inputs {
		fmt.Fprintln(stdin, "stop")
	}
	imported := l.sites.exported("cat lost.ndjson")
	var table string
	var faults []string
	for range 8 { // a retry takes ten seconds, and a message whose receiver is gone returns within a minute
		time.Sleep(10 * time.Second)
		if table, faults = l.judge(kept(), imported); len(faults) == 0 {
			break
		}
	}
	fmt.Print("\n", table)
	for _, fault := range faults {
		l.t.Error(fault)
	}
}

// judge compares the clients' events with the messages in the stores, and with those that were imported.
func (l *siteLoad) judge(kept, imported []storedMessage) (table string, faults []string) {
	wasImported := make(map[[2]string]bool)
	for _, m := range imported {
		wasImported[[2]string{cmp.Or(m.Properties["REAL_TOPIC"], m.Topic), m.Body}] = true
	}
	table = "| step | commands | stream | acknowledged | failed sends | lost | imported | skipped | duplicates | longest without a send | without a delivery |\n" +
		"|---|--:|---|--:|--:|--:|--:|--:|--:|--:|--:|\n"
	hasImported := make(map[string]bool)
	for _, p := range l.phases {
		for _, s := range l.streams {
			events, active := l.ledger(s), p.within(l.active[s.name])
			c := events.costs(p.span, storeTimes(kept, s.name))
			isImported := func(n int) bool { return wasImported[[2]string{s.name, strconv.Itoa(n)}] }
			var recovered []int
			for n, acked := range events.owed() {
				if p.has(acked) && isImported(n) {
					recovered, hasImported[s.name] = append(recovered, n), true
				}
			}
			if active.length() > 0 {
				table += fmt.Sprintf("| %s | %d | %s | %d | %d | %d | %d | %d | %d | %.1f s | %.1f s |\n", p.name, p.commands, s.name,
					c.acked, len(events.costs(active, nil).failed), len(c.lost), len(recovered), len(c.skipped), len(c.repeated),
					events.longestGap("acked", active).Seconds(), events.longestGap("got", active).Seconds())
			}
			if p.mayDiverge {
				recovered = nil
			}
			if p.mayDuplicate {
				c.repeated = nil
			}
			if s.name == "transaction" { // the import only names a transaction that had not ended
				c.lost = slices.DeleteFunc(c.lost, isImported)
			}
			if len(c.lost)+len(c.skipped)+len(c.repeated)+len(recovered) > 0 {
				faults = append(faults, fmt.Sprintf("%s, %s: lost %v, skipped %v, duplicated %v, not copied %v", p.name, s.name, c.lost, c.skipped, c.repeated, recovered))
			}
		}
	}
	for _, s := range l.streams {
		if !hasImported[s.name] && l.active[s.name].to.Equal(never) {
			faults = append(faults, s.name+": the standby had copied everything, so the run proves too little")
		}
		if phantoms := l.ledger(s).judge(never, 0, nil).phantoms; len(phantoms) > 0 {
			faults = append(faults, fmt.Sprintf("%s: delivered after a rollback: %v", s.name, phantoms))
		}
	}
	return table, faults
}

func storeTimes(all []storedMessage, topic string) map[int]time.Time {
	times := make(map[int]time.Time)
	for _, m := range all {
		if n, err := strconv.Atoi(m.Body); err == nil && m.Topic == topic {
			times[n] = time.UnixMilli(m.StoreTimestamp)
		}
	}
	return times
}

// phaseCosts is what one phase has cost one stream.
type phaseCosts struct {
	acked    int
	failed   []event
	lost     []int // acknowledged in it and not kept, even if the consumer has got them
	repeated []int // delivered again in it
	skipped  []int // stored in it, kept and never delivered
}

func (s span) has(at time.Time) bool { return !at.Before(s.from) && at.Before(s.to) }

func (l ledger) costs(s span, kept map[int]time.Time) (c phaseCosts) {
	owed, seen := l.owed(), make(map[int]bool)
	for _, e := range l {
		n, _ := strconv.Atoi(e.rest) // it is a number where it is used
		switch {
		case e.kind == "got" && !seen[n]:
			seen[n] = true
		case !s.has(e.at):
		case e.kind == "got":
			c.repeated = append(c.repeated, n)
		case e.kind == "send-error":
			c.failed = append(c.failed, e)
		case e.kind == "acked" && !owed[n].IsZero():
			c.acked++
			if kept[n].IsZero() {
				c.lost = append(c.lost, n)
			}
		}
	}
	for n, stored := range kept {
		if s.has(stored) && !seen[n] {
			c.skipped = append(c.skipped, n)
		}
	}
	slices.Sort(c.skipped)
	return c
}

// longestGap returns the longest time within a span that has no event of a kind.
func (l ledger) longestGap(kind string, s span) (longest time.Duration) {
	last := s.from
	for _, e := range l {
		if e.kind == kind && s.has(e.at) {
			longest, last = max(longest, e.at.Sub(last)), e.at
		}
	}
	return max(longest, s.to.Sub(last))
}
