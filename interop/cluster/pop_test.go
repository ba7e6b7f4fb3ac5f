//go:build interop

package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"testing"
	"time"

	gantryclient "github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// TestPopTakeover passes one directory with popped messages from Gantry to Java and
// back. Each broker is stopped, or killed under load. No message is lost. After a stop
// none comes early or after its ack, either. After a kill that holds for the plain group
// at Gantry: Java continues from its saved offsets, and does not log ordered acks.
func TestPopTakeover(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for name, kill := range map[string]bool{"stop": false, "kill": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ns := newNamesrv(t, gantry)
			ns.start(t)
			config := brokerConfig{namesrv: ns.namesrvs, dir: filepath.Join(t.TempDir(), "store"), set: map[string]string{"flushConsumerOffsetInterval": "1000"}}
			var left *popLoad
			var hidden popwire.Handle
			for turn, k := range []kind{gantry, java540, gantry} {
				b := newBroker(t, k, config)
				b.start(t)
				if turn == 0 {
					hidden = hideForAnHour(t, b.broker)
				} else {
					left.drain(b.broker, [2]bool{!kill || k == gantry, !kill})
				}
				if turn == 2 {
					findHidden(t, b.broker, hidden)
					break
				}
				left = newPopLoad(t, b.broker, fmt.Sprint("load", turn))
				left.run(b, kill)
			}
		})
	}
}

// popLoad sends and pops on one topic, with a plain and an ordered group, and keeps account.
type popLoad struct {
	t           *testing.T
	c           *remoting.Client
	addr, topic string
	groups      [2]string // the second is ordered

	mu       sync.Mutex
	messages map[[2]string]*popFate // by group and body
}

// popFate is what is known of a message in a group.
type popFate struct {
	visibleAt int64
	acking    bool // an ack was sent
	acked     bool // and answered in time
}

func newPopLoad(t *testing.T, addr, suffix string) *popLoad {
	setPop(t, &pair{broker: addr}, suffix)
	topic, group := popNames(suffix)
	l := &popLoad{
		t: t, c: remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute}), addr: addr, topic: topic,
		groups: [...]string{group, group + "-ordered"}, messages: make(map[[2]string]*popFate),
	}
	t.Cleanup(func() { l.c.Close() })
	return l
}

func (l *popLoad) fate(group, body string, change func(*popFate)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	key := [2]string{group, body}
	if l.messages[key] == nil {
		l.messages[key] = new(popFate)
	}
	change(l.messages[key])
}

func (l *popLoad) succeeds(req *remoting.Command) bool {
	resp, err := l.c.Invoke(l.t.Context(), l.addr, req)
	return err == nil && gantryclient.DecodeAck(resp) == nil
}

func (l *popLoad) send(i int) {
	req := remoting.NewRequest(remoting.ReqSendMessage, &remoting.SendMessageRequest{ProducerGroup: "P", Topic: l.topic, DefaultTopic: "TBW102", QueueID: int32(i % 4)})
	if req.Body = fmt.Append(nil, i); l.succeeds(req) {
		for _, group := range l.groups {
			l.fate(group, string(req.Body), func(*popFate) {})
		}
	}
}

// pop returns no messages if the broker fails.
func (l *popLoad) pop(group string, n int32, invisible time.Duration) []popwire.Message {
	resp, err := l.c.Invoke(l.t.Context(), l.addr, remoting.NewRequest(remoting.ReqPopMessage, &remoting.PopMessageRequest{
		ConsumerGroup: group, Topic: l.topic, QueueID: -1, MaxMsgNums: n, InvisibleTime: invisible.Milliseconds(), PollTime: 200, Order: group == l.groups[1],
	}))
	if err != nil {
		return nil
	}
	res, _ := gantryclient.DecodePop(resp, defaultBroker, group)
	return res.Messages
}

func (l *popLoad) body(m popwire.Message) string {
	e, _ := m.Decode(l.topic)
	return string(e.Body)
}

func (l *popLoad) ack(group string, m popwire.Message) {
	ok := l.succeeds(gantryclient.AckRequest(group, l.topic, m.Handle)) && time.Now().UnixMilli() < m.Handle.VisibleAt()
	l.fate(group, l.body(m), func(f *popFate) { f.acking, f.acked = true, ok })
}

// consume acknowledges most messages of one pop, and leaves or prolongs the others.
// With changeLater no change falls in the millisecond of its pop.
func (l *popLoad) consume(group string, changeLater bool) {
	const invisible = 12 * time.Second
	for _, m := range l.pop(group, 8, invisible) {
		h := m.Handle
		l.fate(group, l.body(m), func(f *popFate) { f.visibleAt = h.VisibleAt() })
		switch {
		case h.Ordered() && (h.QueueID > 1 || h.Offset < 5), !h.Ordered() && h.Offset%8 > 1:
			l.ack(group, m)
		case h.Offset%2 == 0:
			if changeLater {
				time.Sleep(time.Until(time.UnixMilli(h.PopTime + 1)))
			}
			// The time differs, because otherwise the records of pop and change may be equal.
			l.succeeds(gantryclient.ChangeRequest(group, l.topic, h, invisible+time.Millisecond))
		}
	}
}

// run keeps the broker busy for 2.5 s, which spans several savings of its offsets, and ends it.
func (l *popLoad) run(b *server, kill bool) {
	ctx, stop := context.WithCancel(l.t.Context())
	defer stop()
	// Java gives a pop and a change in the same millisecond one id, and loses their messages
	// if it still runs when they are due. Its clean stop can take that long.
	changeLater := b.kind != gantry && !kill
	var wg sync.WaitGroup
	for _, group := range l.groups {
		wg.Go(func() {
			for ctx.Err() == nil {
				l.consume(group, changeLater)
			}
		})
	}
	pace := time.Tick(time.Millisecond)
	for i, began := 0, time.Now(); i < 200 || time.Since(began) < 2500*time.Millisecond; i++ {
		<-pace
		l.send(i)
	}
	if kill {
		b.kill(l.t)
	}
	stop()
	if wg.Wait(); !kill {
		b.stop(l.t)
	}
}

func (l *popLoad) open() (n int) {
	for _, f := range l.messages {
		if !f.acking {
			n++
		}
	}
	return n
}

// drain pops at the next broker until every message has been acknowledged. exact
// says for each group whether a repeated or early message is a failure.
func (l *popLoad) drain(addr string, exact [2]bool) {
	l.addr = addr
	open := l.open()
	var repeated, early [2]int
	await(l.t, 3*time.Minute, "the unacknowledged messages of "+l.topic, func() (bool, error) {
		for i, group := range l.groups {
			for popped := l.pop(group, 32, time.Minute); len(popped) > 0; popped = l.pop(group, 32, time.Minute) {
				for _, m := range popped {
					l.fate(group, l.body(m), func(f *popFate) {
						if f.acked {
							repeated[i]++
						} else if time.Now().UnixMilli() < f.visibleAt {
							early[i]++
						}
					})
					l.ack(group, m)
				}
			}
		}
		return l.open() == 0, fmt.Errorf("%d are missing", l.open())
	})
	l.t.Logf("%s: %d deliveries due, %d of them open and all made; by group %d repeated, %d early", l.topic, len(l.messages), open, repeated, early)
	if open == 0 || exact[0] && repeated[0]+early[0] > 0 || exact[1] && repeated[1]+early[1] > 0 {
		l.t.Fail()
	}
}

func hideForAnHour(t *testing.T, addr string) (h popwire.Handle) {
	l := newPopLoad(t, addr, "hour")
	l.send(0)
	await(t, time.Minute, "the message to hide", func() (bool, error) {
		for _, m := range l.pop(l.groups[0], 1, time.Hour) {
			h = m.Handle
		}
		return h.PopTime != 0, nil
	})
	return h
}

// findHidden checks that the message of hideForAnHour is still in flight under its handle.
func findHidden(t *testing.T, addr string, h popwire.Handle) {
	l := newPopLoad(t, addr, "hour")
	if len(l.pop(l.groups[0], 1, time.Hour)) > 0 || !l.succeeds(gantryclient.ChangeRequest(l.groups[0], l.topic, h, 0)) {
		t.Fatal("the hidden message came early, or its handle is refused")
	}
	await(t, time.Minute, "the hidden message", func() (bool, error) { return len(l.pop(l.groups[0], 1, time.Hour)) == 1, nil })
}
