//go:build interop && linux

package faults

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A pageLoad is four senders and a consumer group on the cluster of the page.
type pageLoad struct {
	t     *testing.T
	opts  client.Options
	stop  func()
	group map[string]int // how often the group has got each body; mu guards it

	mu      sync.Mutex
	events  []*loadEvent
	lastAck time.Time
}

// A loadEvent has the sends that ended during one fault and the recovery from it.
type loadEvent struct {
	name   string
	acked  []string
	failed int
	stall  time.Duration // the longest time without an acknowledgement
}

func startPageLoad(t *testing.T, files string) *pageLoad {
	password, err := os.ReadFile(filepath.Join(files, "root.password"))
	must(t, err)
	authority, err := os.ReadFile(filepath.Join(files, "ca.pem"))
	must(t, err)
	l := &pageLoad{t: t, lastAck: time.Now(), opts: client.Options{
		NameServers: []string{"10.0.0.1:9876;10.0.0.2:9876;10.0.0.3:9876"}, TLS: &tls.Config{RootCAs: x509.NewCertPool()},
		Credentials: client.Credentials{AccessKey: "root", SecretKey: strings.TrimSpace(string(password))},
	}}
	l.opts.TLS.RootCAs.AppendCertsFromPEM(authority)
	l.begin("no fault")
	l.group = l.consume("billing")
	p, err := client.NewProducer(l.connect(), client.ProducerOptions{Group: "shop"})
	must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	l.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(l.stop)
	for sender := range 4 {
		wg.Go(func() {
			for n := 0; base.Sleep(ctx, 20*time.Millisecond); n++ {
				body := fmt.Sprint(sender, "-", n)
				res, err := p.Send(t.Context(), &message.Message{Topic: "Orders", Body: []byte(body)})
				l.record(body, err == nil && res.Status == client.SendOK)
			}
		})
	}
	l.flow()
	return l
}

func (l *pageLoad) connect() *client.Client {
	c, err := client.New(l.opts)
	must(l.t, err)
	l.t.Cleanup(func() { c.Close() })
	return c
}

// consume starts a group, and returns the map in which it counts its deliveries.
func (l *pageLoad) consume(group string) map[string]int {
	got := make(map[string]int)
	_, err := client.NewConsumer(l.t.Context(), l.connect(), client.ConsumerOptions{
		Group: group, Subscriptions: map[string]client.Expression{"Orders": {}}, From: remoting.FromFirstOffset,
		Handler: func(_ context.Context, m message.Ext) client.Result {
			l.mu.Lock()
			defer l.mu.Unlock()
			got[string(m.Body)]++
			return client.Consumed()
		},
	})
	must(l.t, err)
	return got
}

func (l *pageLoad) begin(event string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.events = append(l.events, &loadEvent{name: event})
}

func (l *pageLoad) record(body string, acked bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	e := l.events[len(l.events)-1]
	if !acked {
		e.failed++
		return
	}
	e.acked, e.stall, l.lastAck = append(e.acked, body), max(e.stall, time.Since(l.lastAck)), time.Now()
}

// flow waits until more messages are acknowledged.
func (l *pageLoad) flow() {
	l.t.Helper()
	count := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.events[len(l.events)-1].acked)
	}
	before := count()
	await(l.t, "sends", func() bool { return count() >= before+300 })
}

// report ends the load and prints its table. An acknowledged message is lost unless both the group
// that ran all along and a new one get it.
func (l *pageLoad) report() {
	l.stop()
	audit := l.consume("audit")
	table, lost := l.table(audit)
	for began := time.Now(); lost > 0 && time.Since(began) < time.Minute; table, lost = l.table(audit) {
		time.Sleep(time.Second)
	}
	fmt.Print(table)
	if lost > 0 {
		l.t.Errorf("%d acknowledged messages are lost", lost)
	}
}

func (l *pageLoad) table(audit map[string]int) (text string, allLost int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	text = "| event | acknowledged | lost | repeated | failed sends | until sends work again |\n|---|---|---|---|---|---|\n"
	for _, e := range l.events {
		var lost, repeated int
		for _, body := range e.acked {
			if audit[body] == 0 || l.group[body] == 0 {
				lost++
			}
			repeated += max(l.group[body]-1, 0)
		}
		text += fmt.Sprintf("| %s | %d | %d | %d | %d | %.1f s |\n", e.name, len(e.acked), lost, repeated, e.failed, e.stall.Seconds())
		allLost += lost
	}
	return text, allLost
}
