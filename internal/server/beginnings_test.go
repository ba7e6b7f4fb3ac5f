package server

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// A beginningsLog has the groups that are logged as beginning T/0 at offset 2.
type beginningsLog struct {
	mu     sync.Mutex
	groups []string
}

var beginningLine = regexp.MustCompile(`begins a queue.* group=(\S+) topic=T queueID=0 offset=2\n`)

func (l *beginningsLog) Write(line []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := beginningLine.FindSubmatch(line); m != nil {
		l.groups = append(l.groups, string(m[1]))
	}
	return len(line), nil
}

// The consumers sign their requests, reach only a proxy, and choose their start themselves. The
// broker has a memory limit.
func TestEveryGroupThatBeginsAtTheEndIsLogged(t *testing.T) {
	withSite(t, func(s *site) {
		var log beginningsLog
		s.changeProxy = func(o *Options) { o.Access, o.Credentials = s.accounts(), servers }
		s.startProxy()
		o := s.brokerOptions("10.0.0.3", "a")
		o.Access, o.Memory, o.Broker.Logger = s.accounts(), base.NewBudget(2<<20), slog.New(slog.NewTextHandler(&log, nil))
		s.start("10.0.0.3", o)
		s.createTopic("10.0.0.3")
		p := s.producer(s.client(outsideIP, ann))
		send := func() {
			_, err := p.SendTo(s.t.Context(), text("m"), queueAt("a"))
			s.must(err)
		}
		send()
		send()
		synctest.Wait() // for the dispatch

		consume := func(group string, from remoting.ConsumeFrom) {
			_, err := client.NewConsumer(s.t.Context(), s.client(outsideIP, ann), client.ConsumerOptions{
				Group: group, Subscriptions: map[string]client.Expression{"T": {}}, From: from, FromStrict: true,
				Handler: func(context.Context, message.Ext) client.Result { return client.Consumed() },
			})
			s.must(err)
		}
		var want []string
		for i := range 15 {
			want = append(want, fmt.Sprintf("Late%02d", i))
			consume(want[i], remoting.FromLastOffset)
		}
		consume("Early", remoting.FromFirstOffset)
		time.Sleep(10 * time.Second)
		send()
		time.Sleep(time.Minute)

		log.mu.Lock()
		defer log.mu.Unlock()
		if slices.Sort(log.groups); !slices.Equal(log.groups, want) {
			s.t.Errorf("logged are %v", log.groups)
		}
	})
}
