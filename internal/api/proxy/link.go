package proxy

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

const (
	// watchInterval is how often the name servers are asked while requests wait at a master.
	watchInterval = 250 * time.Millisecond
	// probeInterval is how long a master may be silent before it is probed, and how long
	// it may take to respond to a probe.
	probeInterval = 2 * time.Second
)

// A link is a connection to a master. It is closed when the broker has another master or
// when this one has stopped responding. That fails the requests that wait on it, held
// pops among them, and their callers try again.
type link struct {
	conn         *remoting.Conn
	broker, addr string
	serial       uint64 // orders the links, whose keys are addresses in memory

	waiting    atomic.Int32 // requests whose callers wait
	unanswered atomic.Bool  // a caller has given up since the last response
	heard      atomic.Bool  // a response has come since the last round of watchLinks
	probing    atomic.Bool

	// watchLinks owns the rest.
	silence  time.Duration // for which a response has been missed
	replaced bool          // the last round saw another master
}

// linkOf returns the link of a connection to b.
func (c *Cluster) linkOf(conn *remoting.Conn, b remote) *link {
	l, ok := c.links.Load(conn)
	if !ok {
		l, _ = c.links.LoadOrStore(conn, &link{conn: conn, broker: b.name, addr: b.addr, serial: c.linked.Add(1)})
		c.watching.Do(func() { c.spawn(c.watchLinks) })
	}
	return l.(*link)
}

func (l *link) invoke(ctx context.Context, req *remoting.Command) (*remoting.Command, error) {
	l.waiting.Add(1)
	defer l.waiting.Add(-1)
	resp, err := l.conn.Invoke(ctx, req)
	l.unanswered.Store(err != nil)
	if err == nil {
		l.heard.Store(true)
	}
	return resp, err
}

// watchLinks checks all links at intervals until ctx ends.
func (c *Cluster) watchLinks(ctx context.Context) {
	base.Every(ctx.Done(), watchInterval, func() {
		var links []*link
		for _, l := range c.links.Range {
			links = append(links, l.(*link))
		}
		slices.SortFunc(links, func(a, b *link) int { return cmp.Compare(a.serial, b.serial) })
		for _, l := range links {
			c.watch(l)
		}
	})
}

func (c *Cluster) watch(l *link) {
	if l.conn.Context().Err() != nil {
		c.links.Delete(l.conn)
		return
	}
	waiting := l.waiting.Load() > 0
	// An old master gets one round to respond, or requests of known outcome would be repeated.
	replaced := waiting && c.isReplaced(l.broker, l.addr)
	if replaced && l.replaced {
		l.conn.Close()
		return
	}
	l.replaced = replaced
	l.silence += watchInterval
	if l.heard.Swap(false) || !waiting && !l.unanswered.Load() {
		l.silence = 0
	}
	if l.silence >= probeInterval && l.probing.CompareAndSwap(false, true) {
		c.spawn(l.probe)
	}
}

// probe sends requests of its own until one gets any response or the watchdog has closed
// the connection. The requests of clients cannot tell: a client chooses its deadline, and
// others share the connection.
func (l *link) probe(ctx context.Context) {
	defer l.probing.Store(false)
	var watchdog call.Watchdog
	for ctx.Err() == nil && l.conn.Context().Err() == nil {
		within, cancel := context.WithTimeout(ctx, probeInterval)
		_, _, err := watchdog.Invoke(ctx, within, l.conn, topicConfigRequest(l.broker))
		cancel()
		if err == nil {
			l.unanswered.Store(false)
			l.heard.Store(true)
		}
		if !remoting.IsTimeout(err) {
			return
		}
	}
}

// isReplaced reports whether a broker is known to have another master than addr. It does
// not wait for the name servers, but has them asked for its next call.
func (c *Cluster) isReplaced(broker, addr string) bool {
	if followed := c.followedMaster(broker); followed != "" {
		return followed != addr
	}
	c.masters.renew("")
	now := c.masters.last("")[broker]
	return now != "" && now != addr || c.isLocal(broker)
}
