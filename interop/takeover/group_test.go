//go:build interop && linux

package takeover

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

const (
	loadTopic = "Load"
	queues    = 8
)

var smallFiles = []string{"mappedFileSizeCommitLog=262144", "maxHashSlotNum=5000", "maxIndexNum=20000"}

// newGroup returns the members of a DLedger group, whose stores are dir/n0, dir/n1 and so on.
func newGroup(t *testing.T, version, dir string, size int, settings ...string) (members []*broker) {
	var peers []string
	for i := range size {
		peers = append(peers, fmt.Sprintf("n%d-127.0.0.1:%d", i, newPort()))
	}
	for i := range size {
		id := fmt.Sprint("n", i)
		own := []string{"enableDLegerCommitLog=true", "dLegerGroup=broker-a", "dLegerPeers=" + strings.Join(peers, ";"), "dLegerSelfId=" + id}
		members = append(members, newBroker(t, version, filepath.Join(dir, id), append(own, settings...)...))
	}
	return members
}

// load sends to whichever member accepts messages, and records what was acknowledged.
type load struct {
	mu     sync.Mutex
	acked  map[string]place // by body
	leader *broker
}

type place struct {
	queue  int32
	offset int64
}

func (l *load) run(ctx context.Context, members []*broker, queue int32) {
	for n, at := 0, 0; ctx.Err() == nil; n++ {
		items := make([]message.BatchItem, 1+n%3)
		for i := range items {
			key := fmt.Sprintf("%d-%d-%d", queue, n, i)
			items[i] = message.BatchItem{Body: []byte(key + strings.Repeat(".", n%300)), Properties: message.NewProperties(message.PropKeys, key)}
		}
		offset, err := members[at].send(loadTopic, queue, items...)
		if err != nil {
			at = (at + 1) % len(members)
			time.Sleep(200 * time.Millisecond)
			continue
		}
		l.mu.Lock()
		for i, item := range items {
			l.acked[string(item.Body)] = place{queue, offset + int64(i)}
		}
		l.leader = members[at]
		l.mu.Unlock()
		time.Sleep(10 * time.Millisecond) // leaves the processors to a member that starts
	}
}

// more waits for further acknowledgements, and returns the leader.
func (l *load) more(t *testing.T) (leader *broker) {
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		leader = l.leader
		return len(l.acked)
	}
	// Each acknowledgement begins a new wait, so only a standstill fails, not a slow machine.
	for have, goal := count(), count()+2000; have < goal; have = count() {
		await(t, "acknowledgements", func() error {
			if count() == have {
				return fmt.Errorf("%d of %d", have, goal)
			}
			return nil
		})
	}
	return leader
}

func (l *load) check(t *testing.T, b *broker) {
	served := map[string]place{}
	for queue := range int32(queues) {
		next := b.offset(t, remoting.ReqGetMaxOffset, loadTopic, queue)
		for offset := int64(0); offset < next; {
			for _, m := range b.pull(t, loadTopic, queue, offset) {
				served[string(m.Body)] = place{queue, offset}
				offset++
			}
		}
		if got, err := b.send(loadTopic, queue, message.BatchItem{Body: []byte("new")}); err != nil || got != next {
			t.Errorf("queue %d: a new message got offset %d, want %d: %v", queue, got, next, err)
		}
	}
	for body, want := range l.acked {
		if got, ok := served[body]; !ok || got != want {
			t.Fatalf("%.20s was acknowledged at %v; served: %t, at %v", body, want, ok, got)
		}
	}
	t.Logf("%d messages were acknowledged, %d are served", len(l.acked), len(served))
}

// The first leader is killed and comes back as a follower. Then all members are killed, still under load.
func TestKilledGroup(t *testing.T) {
	for _, version := range []string{java4, java5} {
		t.Run(version, func(t *testing.T) {
			dir := t.TempDir()
			members := newGroup(t, version, dir, 3, smallFiles...)
			// Without a name server, followers do not copy the leader's topics. Nor can a request create
			// the topic: a member rejects it as soon as it has become a follower.
			topics := fmt.Appendf(nil, `{"topicConfigTable":{%[1]q:{"topicName":%[1]q,"readQueueNums":%[2]d,"writeQueueNums":%[2]d,"perm":6}}}`, loadTopic, queues)
			for _, m := range members {
				must(t, os.MkdirAll(filepath.Join(m.store, "config"), 0o700))
				must(t, os.WriteFile(filepath.Join(m.store, "config", "topics.json"), topics, 0o600))
			}
			start(t, members...)
			l := &load{acked: map[string]place{}}
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			var senders sync.WaitGroup
			for queue := range int32(queues) {
				senders.Go(func() { l.run(ctx, members, queue) })
			}
			first := l.more(t)
			if out, err := exec.Command(os.Getenv(binaryEnv), "store", "convert", first.store, "--dry-run").CombinedOutput(); err == nil || !strings.Contains(string(out), "stop the broker") {
				t.Errorf("beside a running broker: %v, %s", err, out)
			}
			end(os.Kill, first)
			l.more(t)
			start(t, first)
			last := l.more(t)
			end(os.Kill, members...)
			stop()
			senders.Wait()

			all := []string{members[0].store, members[1].store, members[2].store}
			followers := slices.DeleteFunc(slices.Clone(all), func(dir string) bool { return dir == last.store })
			for name, sources := range map[string][]string{"all members": all, "the leader is lost": followers} {
				t.Run(name, func(t *testing.T) {
					out := filepath.Join(t.TempDir(), "new")
					convert(t, append([]string{"--config", first.conf, "--out", out}, sources...)...)
					serve(t, out, version, smallFiles, l.check)
				})
			}
		})
	}
}

// Timers and delays that were delivered before the conversion do not come again, and the others come once.
func TestTimersAndDelays(t *testing.T) {
	const wait = 30 // seconds
	settings := append([]string{fmt.Sprintf("messageDelayLevel=1s %ds", wait)}, smallFiles...)
	old := newGroup(t, java5, t.TempDir(), 1, settings...)[0]
	start(t, old)
	send := func(t *testing.T, b *broker, body, property string, value int) {
		await(t, "a send", func() error {
			_, err := b.send(loadTopic, 0, message.BatchItem{Body: []byte(body), Properties: message.NewProperties(property, fmt.Sprint(value), message.PropUniqKey, body)})
			return err
		})
	}
	expect := func(t *testing.T, b *broker, want ...string) {
		await(t, "deliveries", func() error {
			if n := b.offset(t, remoting.ReqGetMaxOffset, loadTopic, 0); n < int64(len(want)) {
				return fmt.Errorf("%d of %q", n, want)
			}
			return nil
		})
		var got []string
		for _, m := range b.pull(t, loadTopic, 0, 0) {
			got = append(got, string(m.Body))
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
	send(t, old, "delay 1", message.PropDelay, 1)
	send(t, old, "timer 1", "TIMER_DELAY_SEC", 2)
	expect(t, old, "delay 1", "timer 1")
	send(t, old, "delay 2", message.PropDelay, 2)
	send(t, old, "timer 2", "TIMER_DELAY_SEC", wait)
	end(syscall.SIGTERM, old)
	out := filepath.Join(t.TempDir(), "new")
	if text, _ := convert(t, old.store, "--config", old.conf, "--out", out); !strings.Contains(text, ": 6 messages") {
		t.Skip("the broker took so long to stop that nothing is pending")
	}
	serve(t, out, java5, settings, func(t *testing.T, b *broker) { expect(t, b, "delay 1", "delay 2", "timer 1", "timer 2") })
}
