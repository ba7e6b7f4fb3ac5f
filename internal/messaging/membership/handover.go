package membership

import (
	"cmp"
	"context"
	"errors"
	"net/netip"
	"slices"
	"time"

	"github.com/gantrymq/gantry/remoting"
)

// absenceLimit is how long an inherited consumer stays in its groups without a heartbeat of its
// own. A Java client may need 30 s to learn of the new master, and 30 s more to send one.
const absenceLimit = 70 * time.Second

// A Handover is what the next master must know of the consumers. Without the locks, a second
// orderly consumer could take a queue that the first still consumes. Without the members, a
// master that has just restarted would tell the first consumer to report that all queues are its own.
type Handover struct {
	Consumers []HandedConsumer `json:"consumers,omitempty"`
	Locks     []HandedLock     `json:"locks,omitempty"`
}

// A HandedConsumer is one client with all its groups.
type HandedConsumer struct {
	Client    Client         `json:"client"`
	Addr      netip.AddrPort `json:"addr"`
	Heartbeat []byte         `json:"heartbeat"` // a remoting.Heartbeat
	StaysFor  time.Duration  `json:"staysFor"`
}

// A HandedLock is a queue lock. It has an age, because the clocks of two brokers may differ.
type HandedLock struct {
	Group    string                `json:"group"`
	Queue    remoting.MessageQueue `json:"queue"`
	ClientID string                `json:"clientId"`
	Age      time.Duration         `json:"age"`
}

// Handover returns the consumers and their locks.
func (r *Registry) Handover() *Handover {
	return &Handover{r.Members.handOver(r.opts.now()), r.Locks.handOver()}
}

func (ms *Members) handOver(now time.Time) (all []HandedConsumer) {
	ms.mu.RLock()
	defer ms.mu.RUnlock()
	for conn, h := range ms.mu.holders {
		c := HandedConsumer{Client: h.client, Addr: conn.RemoteAddr(), StaysFor: absenceLimit}
		if a, ok := conn.(*absentConn); ok {
			c.StaysFor = a.until.Sub(now)
		}
		hb := remoting.Heartbeat{ClientID: h.client.ID}
		for name, m := range h.members {
			info := &m.group.info
			data := remoting.ConsumerData{GroupName: name, Type: info.kind, Model: info.model, From: info.from}
			for _, sub := range ms.handedSubsLocked(m) {
				data.Subscriptions = append(data.Subscriptions, sub.Data())
			}
			hb.Consumers = append(hb.Consumers, data)
		}
		if len(hb.Consumers) > 0 {
			c.Heartbeat = remoting.EncodeBody(&hb)
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b HandedConsumer) int {
		return cmp.Or(a.Addr.Compare(b.Addr), cmp.Compare(a.Client.ID, b.Client.ID))
	})
	return all
}

func (l *Locks) handOver() (all []HandedLock) {
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	for group, locks := range l.mu.groups {
		for q, k := range locks {
			all = append(all, HandedLock{group, q, k.clientID, now.Sub(k.at)})
		}
	}
	return all
}

// Inherit takes over the locks of the old master, and adds those of its consumers
// that have not sent this broker a heartbeat.
func (r *Registry) Inherit(h *Handover) error {
	r.Locks.inherit(h.Locks)
	var errs []error
	for _, c := range h.Consumers {
		errs = append(errs, r.inheritConsumer(c))
	}
	return errors.Join(errs...)
}

func (r *Registry) inheritConsumer(c HandedConsumer) error {
	var hb remoting.Heartbeat
	if err := remoting.DecodeBody(c.Heartbeat, &hb); err != nil {
		return err
	}
	missing := hb.Consumers[:0]
	for _, data := range hb.Consumers {
		if _, ok := r.Members.Find(data.GroupName, hb.ClientID); !ok {
			missing = append(missing, data)
		}
	}
	hb.Consumers = missing
	conn := &absentConn{addr: c.Addr, until: r.opts.now().Add(min(c.StaysFor, absenceLimit))}
	_, err := r.HeartbeatOf(conn, c.Client, &hb)
	return err
}

func (l *Locks) inherit(all []HandedLock) {
	now := l.now()
	l.mu.Lock()
	defer l.mu.Unlock()
	clear(l.mu.groups)
	l.mu.bytes = 0
	for _, k := range all {
		if l.mu.groups[k.Group] == nil {
			l.mu.groups[k.Group] = make(map[remoting.MessageQueue]lock)
			l.mu.bytes += lockGroupCost
		}
		l.mu.groups[k.Group][k.Queue] = lock{k.ClientID, now.Add(-k.Age)}
		l.mu.bytes += costOfLock(k.Group, &k.Queue, k.ClientID)
	}
}

// expireAbsent removes the inherited consumers whose time is over.
func (r *Registry) expireAbsent() {
	var over []Conn
	r.Members.mu.RLock()
	for conn := range r.Members.mu.holders {
		if a, ok := conn.(*absentConn); ok && r.opts.now().After(a.until) {
			over = append(over, conn)
		}
	}
	holders := r.Members.mu.holders
	slices.SortFunc(over, func(a, b Conn) int {
		return cmp.Or(a.RemoteAddr().Compare(b.RemoteAddr()), cmp.Compare(holders[a].client.ID, holders[b].client.ID))
	})
	r.Members.mu.RUnlock()
	for _, conn := range over {
		r.tell(r.Members.connClosed(conn))
	}
}

// connOf returns the connection under which a client that has sent a request over conn is in a group.
func (ms *Members) connOf(conn Conn, clientID, group string) Conn {
	if m, ok := ms.Find(group, clientID); ok {
		if a, ok := m.Conn.(*absentConn); ok {
			return a
		}
	}
	return conn
}

// An absentConn stands for the connection of an inherited consumer. The consumer's first
// heartbeat replaces it.
type absentConn struct {
	addr  netip.AddrPort
	until time.Time
}

var errAbsent = errors.New("the client has not connected to this master yet")

func (*absentConn) ID() uint64                           { return 0 }
func (c *absentConn) RemoteAddr() netip.AddrPort         { return c.addr }
func (*absentConn) Context() context.Context             { return context.Background() }
func (*absentConn) Close() error                         { return nil }
func (*absentConn) InvokeOneway(*remoting.Command) error { return errAbsent }

func (*absentConn) Invoke(context.Context, *remoting.Command) (*remoting.Command, error) {
	return nil, errAbsent
}
