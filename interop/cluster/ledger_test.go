//go:build interop && linux

package cluster

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// steadyKeys is the number of keys of an ordered stream. Message n has the key n % steadyKeys.
const steadyKeys = 8

// pullPause is how long a remoting consumer waits after a pull has failed.
const pullPause = 3 * time.Second

// never is the end of a span that has not ended.
var never = time.Unix(1<<33, 0)

type span struct{ from, to time.Time }

func (s span) within(limits span) span {
	if s.from.Before(limits.from) {
		s.from = limits.from
	}
	if s.to.After(limits.to) {
		s.to = limits.to
	}
	return s
}

func (s span) length() time.Duration { return max(s.to.Sub(s.from), 0) }

// An event is a line that a program interop.Steady prints about a stream:
//
//	acked N, send-error TEXT   the result of a send
//	doubtful N                 the send has returned normally, but not with SEND_OK; a send-error follows
//	withdrawn N                the transaction will be rolled back
//	stopped                    the producer has ended
//	got N, read-error TEXT     what the consumer's application sees
//	sends-to ADDR…             the masters in the producer's route, if it is a remoting client
//	reads-at ADDR…             the same for the consumer
type event struct {
	at         time.Time
	kind, rest string
}

func parseEvent(line string) (stream string, e event, ok bool) {
	words := strings.SplitN(line, " ", 4)
	millis, err := strconv.ParseInt(words[0], 10, 64)
	if err != nil || len(words) < 4 {
		return "", e, false
	}
	return words[1], event{time.UnixMilli(millis), words[2], words[3]}, true
}

// A ledger is the events of one stream, oldest first.
type ledger []event

// numbers returns when each message first had an event of a kind.
func (l ledger) numbers(kind string) map[int]time.Time {
	first := make(map[int]time.Time)
	for _, e := range slices.Backward(l) {
		if n, err := strconv.Atoi(e.rest); err == nil && e.kind == kind {
			first[n] = e.at
		}
	}
	return first
}

// owed returns the messages that the consumer must get, and when they were acknowledged.
func (l ledger) owed() map[int]time.Time {
	acked := l.numbers("acked")
	for n := range l.numbers("withdrawn") {
		delete(acked, n)
	}
	return acked
}

// last returns the latest event of a kind.
func (l ledger) last(kind string) (event, bool) {
	for _, e := range slices.Backward(l) {
		if e.kind == kind {
			return e, true
		}
	}
	return event{}, false
}

// downtime returns for how much of a span an address was down that a client had in its
// route. routeKind is the kind of the events with that client's routes.
func (l ledger) downtime(routeKind string, s span, outages []outage) (sum time.Duration) {
	until := never
	for _, e := range slices.Backward(l) {
		if e.kind != routeKind {
			continue
		}
		for _, o := range outages {
			if slices.Contains(strings.Fields(e.rest), o.addr) {
				sum += o.within(span{e.at, until}).within(s).length()
			}
		}
		until = e.at
	}
	return sum
}

// A verdict is what the clients of a stream have noticed.
type verdict struct {
	acked     int
	lost      []int    // acknowledged and not delivered
	phantoms  []int    // rolled back and delivered
	repeated  []int    // once for each further delivery
	overtaken []int    // acknowledged, and first delivered after a later message of its key
	errors    []string // while the client's addresses were up
	excused   int      // errors while one of them was down

	// The longest time between two acknowledgements, and from the time when a message is due to
	// its delivery. Neither counts the time in which an address of that client was down. Nor does
	// the second count the pullPause after that, or a message whose send met such a time: the
	// commit of a transaction is then lost, and waits for a check.
	sendStall, readStall time.Duration
}

// judge counts errors and stalls from since on, and the rest from the beginning. A message
// is due delay after its acknowledgement.
func (l ledger) judge(since time.Time, delay time.Duration, outages []outage) verdict {
	owed := l.owed()
	v := verdict{acked: len(owed)}
	interrupted := l.judgeSends(&v, since, outages)
	outages = slices.Clone(outages)
	for i := range outages {
		outages[i].to = outages[i].to.Add(pullPause)
	}
	withdrawn, seen, newest := l.numbers("withdrawn"), make(map[int]bool), make(map[int]int)
	for _, e := range l {
		if e.kind == "read-error" && e.at.After(since) {
			v.errors = append(v.errors, e.String())
		}
		n, err := strconv.Atoi(e.rest)
		if e.kind != "got" || err != nil {
			continue
		}
		acked, isOwed := owed[n]
		_, isWithdrawn := withdrawn[n]
		switch {
		case isWithdrawn:
			v.phantoms = append(v.phantoms, n)
		case seen[n]:
			v.repeated = append(v.repeated, n)
		case isOwed:
			if n < newest[n%steadyKeys] {
				v.overtaken = append(v.overtaken, n)
			}
			newest[n%steadyKeys] = max(n, newest[n%steadyKeys])
			if wait := (span{acked.Add(delay), e.at}).within(span{since, never}); !interrupted[e.rest] {
				v.readStall = max(v.readStall, wait.length()-l.downtime("reads-at", wait, outages))
			}
		}
		seen[n] = true
	}
	v.lost = slices.DeleteFunc(slices.Sorted(maps.Keys(owed)), func(n int) bool { return seen[n] })
	return v
}

// judgeSends returns the acknowledged messages during whose send an address was down.
func (l ledger) judgeSends(v *verdict, since time.Time, outages []outage) (interrupted map[string]bool) {
	interrupted = make(map[string]bool)
	lastAck, lastResult := since, since
	for _, e := range l {
		switch {
		case e.at.Before(since):
		case e.kind == "acked", e.kind == "stopped":
			wait := span{lastAck, e.at}
			v.sendStall = max(v.sendStall, wait.length()-l.downtime("sends-to", wait, outages))
			interrupted[e.rest] = l.downtime("sends-to", span{lastResult, e.at}, outages) > 0
			lastAck, lastResult = e.at, e.at
		case e.kind == "send-error" && l.downtime("sends-to", span{lastResult, e.at}, outages) > 0:
			v.excused++
			lastResult = e.at
		case e.kind == "send-error":
			v.errors = append(v.errors, e.String())
			lastResult = e.at
		}
	}
	return interrupted
}

func (e event) String() string {
	return fmt.Sprintf("%s %s %.400s", e.at.Format("15:04:05.000"), e.kind, e.rest)
}

func TestLedgerNoticesEachFault(t *testing.T) {
	var l ledger
	for line := range strings.Lines(`0 s sends-to a
0 s reads-at b
100 s acked 0
200 s acked 8
300 s acked 1
310 s withdrawn 4
320 s acked 4
400 s got 8
500 s got 0
600 s got 8
700 s got 4
800 s send-error refused
1500 s send-error closed
6000 s acked 2
6100 s sends-to b
7000 s acked 3
10000 s got 3
19000 s got 2
`) {
		_, e, _ := parseEvent(strings.TrimSpace(line))
		l = append(l, e)
	}
	outages := []outage{{"a", span{time.UnixMilli(1000), time.UnixMilli(5000)}}, {"a", span{time.UnixMilli(6200), never}}}
	want := verdict{
		acked: 5, lost: []int{1}, phantoms: []int{4}, repeated: []int{8}, overtaken: []int{0}, errors: []string{l[11].String()}, excused: 1,
		sendStall: 1680 * time.Millisecond, readStall: 2 * time.Second,
	}
	if got := l.judge(time.UnixMilli(0), time.Second, outages); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
