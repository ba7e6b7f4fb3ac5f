package membership

import (
	"net/netip"
	"time"
	"unique"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/remoting"
)

// Producers are the producer groups (upstream: ProducerManager).
type Producers struct {
	lockedRoster

	// byClient has the connection over which a client last sent a
	// heartbeat with producers. mu guards it.
	byClient map[string]*holder

	now     func() time.Time
	awaited awaitedSenders // its lock is taken after mu
}

func newProducers(opts *Options) *Producers {
	ps := &Producers{now: opts.now}
	ps.awaited.dropped, ps.awaited.nameless = make(map[string]time.Time), make(map[netip.AddrPort]namelessConn)
	ps.mu.roster = newRoster(Producer, opts)
	ps.byClient = make(map[string]*holder)
	ps.mu.left = ps.leftLocked
	return ps
}

// leftLocked forgets where a client is when its last membership ends there.
func (ps *Producers) leftLocked(m *member) {
	h := m.holder
	if len(h.members) == 0 && ps.byClient[h.client.ID] == h {
		delete(ps.byClient, h.client.ID)
	}
}

func (ps *Producers) check(conn Conn, hb *remoting.Heartbeat) error {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	return ps.checkLocked(conn, &Client{ID: hb.ClientID}, hb.Producers)
}

func (ps *Producers) checkLocked(conn Conn, c *Client, producers []remoting.ProducerData) error {
	var groups int
	var more int64
	for i := range producers {
		if cost, ok := ps.mu.newcomer(conn, c, producers[i].GroupName); ok {
			groups++
			more += cost
		}
	}
	if groups == 0 {
		return nil
	}
	return ps.mu.room(conn, "producerDataSet", groups, more)
}

// heartbeat takes in what a client says of its producers. The errors are those
// of Members.heartbeat.
func (ps *Producers) heartbeat(conn Conn, c Client, producers []remoting.ProducerData, now time.Time) (changes []Change, err error) {
	if len(producers) == 0 {
		return nil, nil
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if closed(conn) {
		return nil, base.ErrClosed
	}
	if err := ps.checkLocked(conn, &c, producers); err != nil {
		return nil, err
	}
	if h := ps.mu.holders[conn]; h != nil && h.client.ID != c.ID && ps.byClient[h.client.ID] == h {
		delete(ps.byClient, h.client.ID)
	}
	for i := range producers {
		m, isNew, before := ps.mu.join(conn, c, producers[i].GroupName, now)
		if before != "" {
			changes = append(changes, Change{Role: Producer, Kind: Left, Group: m.group.name, ClientID: before})
		}
		if isNew {
			changes = append(changes, Change{Role: Producer, Kind: Joined, Group: m.group.name, ClientID: c.ID})
		}
		ps.byClient[c.ID] = m.holder
	}
	return changes, nil
}

// Client returns the connection of a client that has producers: where a reply
// goes (326).
func (ps *Producers) Client(clientID string) (Conn, bool) {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	h := ps.byClient[clientID]
	if h == nil || closed(h.conn) {
		return nil, false
	}
	return h.conn, true
}

// Pick returns a member of a group whose connection is open, another one each
// time. It gets the checks of transactions whose sender has gone.
// It skips the connections that fits, unless nil, rejects.
func (ps *Producers) Pick(groupName string, fits func(Conn) bool) (Member, bool) {
	return ps.pick(groupName, func(m *member) bool { return fits == nil || fits(m.Conn) })
}

// PickOfUser is Pick among the gRPC clients of one user.
func (ps *Producers) PickOfUser(groupName, user string, fits func(Conn) bool) (Member, bool) {
	wanted := unique.Make(user)
	return ps.pick(groupName, func(m *member) bool { return m.user == wanted && fits(m.Conn) })
}

func (ps *Producers) pick(groupName string, fits func(*member) bool) (Member, bool) {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	g := ps.mu.groups[groupName]
	if g == nil {
		return Member{}, false
	}
	n := uint32(len(g.members))
	first := g.next.Add(1) - 1
	for i := range n {
		if m := g.members[(first%n+i)%n]; !closed(m.Conn) && fits(m) {
			return m.Member, true
		}
	}
	return Member{}, false
}

// Connections returns the body of 204, or nil if no member is online.
func (ps *Producers) Connections(groupName string) *remoting.ProducerConnection {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	g := ps.mu.groups[groupName]
	if g == nil {
		return nil
	}
	b := &remoting.ProducerConnection{Connections: make([]remoting.Connection, len(g.members))}
	for i, m := range g.members {
		b.Connections[i] = m.connection()
	}
	return b
}

// Table returns all producers, the answer to GET_ALL_PRODUCER_INFO.
func (ps *Producers) Table() *remoting.ProducerTable {
	ps.mu.RLock()
	defer ps.mu.RUnlock()
	b := &remoting.ProducerTable{Data: make(map[string][]remoting.ProducerInfo, len(ps.mu.groups))}
	for name, g := range ps.mu.groups {
		infos := make([]remoting.ProducerInfo, len(g.members))
		for i, m := range g.members {
			infos[i] = remoting.ProducerInfo{
				ClientID: m.ID, RemoteIP: "/" + m.addr(), // as Java prints a socket address
				Language: m.Language, Version: m.Version, LastUpdateTimestamp: m.LastSeen.UnixMilli(), Library: m.library(),
			}
		}
		b.Data[name] = infos
	}
	return b
}
