package failover

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// A home that is cut off from the controllers continues confirming the sends of its own clients, although the standby
// may have been promoted. When the link returns, the clients of the new home can reach the old master before that
// reaches a controller, and their messages would be set aside. So such a master takes the sends of a host only if it
// has asked the controllers in vain after that host's first request. The host is then on its side of the cut.

const (
	// These count from the poll that is overdue. Hosts are examined early, so that a busy client never waits.
	examineAfter = time.Second
	cutOffAfter  = 4 * time.Second
	// examineTimeout is enough for five round trips of 200 ms. A send may wait for it twice; see replica.SwitchTime.
	examineTimeout = 1100 * time.Millisecond
	// hostMemory is how long a silent host stays on this side. The link may have worked just for its request.
	hostMemory = time.Minute
)

// contact is what a broker knows about its side of a cut.
type contact struct {
	due     atomic.Pointer[time.Time] // of the poll after the last one that has given the broker its role
	examine chan struct{}             // signals waiting hosts

	mu         sync.Mutex
	own        map[netip.Addr]time.Time // with their last request
	waiting    map[netip.Addr]time.Time
	isReplaced bool
}

// noteContact is called when the broker has the role that the controller has just named.
func (a *Agent) noteContact() {
	c := &a.contact
	c.mu.Lock()
	defer c.mu.Unlock()
	c.due.Store(new(time.Now().Add(settings.ControllerPoll.Of(a.opts.Settings()))))
	c.isReplaced = false
	clear(c.own)
}

// Admits reports whether the broker, as the master, may store the messages of a client. If not, the caller asks again soon.
func (a *Agent) Admits(client netip.AddrPort) bool {
	c := &a.contact
	due := c.due.Load()
	isOverdue := due != nil && time.Since(*due) >= examineAfter
	if !isOverdue || a.opts.Replica.Layout().Home == "" {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	host, now := client.Addr().Unmap(), time.Now()
	switch {
	case c.isReplaced:
		return false
	case now.Sub(c.own[host]) < hostMemory:
		c.own[host] = now
		return true
	}
	c.waiting[host] = now
	base.Signal(c.examine)
	return now.Sub(*due) < cutOffAfter
}

// examineHosts decides about the hosts that Admits has not known, until ctx ends.
func (a *Agent) examineHosts(ctx context.Context) {
	c := &a.contact
	for {
		select {
		case <-c.examine:
		case <-ctx.Done():
			return
		}
		c.mu.Lock()
		maps.DeleteFunc(c.own, func(_ netip.Addr, last time.Time) bool { return time.Since(last) >= hostMemory })
		maps.DeleteFunc(c.waiting, func(host netip.Addr, _ time.Time) bool { return !c.own[host].IsZero() })
		hosts, due := maps.Clone(c.waiting), c.due.Load()
		clear(c.waiting)
		c.mu.Unlock()

		isReplaced := len(hosts) > 0 && a.findsLaterEpoch(ctx)

		c.mu.Lock()
		if c.due.Load() == due { // otherwise the cut is over
			c.isReplaced = c.isReplaced || isReplaced
			maps.Copy(c.own, hosts)
		}
		c.mu.Unlock()
	}
}

// findsLaterEpoch asks all controllers on new connections, because the old ones may hang for some seconds more.
func (a *Agent) findsLaterEpoch(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	client := remoting.NewClient(a.opts.Client)
	defer client.Close()
	own, _, _ := a.opts.Replica.Position()
	var isFound atomic.Bool
	var asking sync.WaitGroup
	for _, addr := range a.knownControllers() {
		asking.Go(func() {
			var info remoting.MasterInfo
			resp, err := call.Via(client).Call(ctx, addr, remoting.NewRequest(remoting.ReqGetReplicaInfo, &remoting.BrokerNameRequest{BrokerName: a.group.BrokerName}), nil)
			if err == nil && remoting.DecodeHeader(resp.Ext, &info) == nil {
				isFound.CompareAndSwap(false, info.MasterEpoch > own)
				cancel()
			}
		})
	}
	asking.Wait()
	return isFound.Load()
}

// MayBeOfLostSite reports whether the log may have messages that a promoted standby lacks, and that are not set aside yet.
func (a *Agent) MayBeOfLostSite() bool {
	if due := a.contact.due.Load(); due == nil || time.Since(*due) >= cutOffAfter {
		return true
	}
	epoch, _, _ := a.opts.Replica.Position()
	return epoch < a.opts.Replica.Layout().PromotedIn
}
