package gateway

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/access"
	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

// One user cannot take all the room for clients.
const maxClientsOfUser, maxClients = 1 << 15, 1 << 16

// clientCost is the memory of a client with its session, in bytes.
const clientCost = 3 << 10

// A ClientKey names a client. Client ids are no secret, so the user is part of it.
type ClientKey struct {
	User access.Identity
	ID   string
	// Protocol keeps the clients of the edges apart, since each edge has its own type of Session.
	Protocol string
}

// clients are the clients of a gateway. Its lock is taken before that of a Client.
type clients struct {
	meter *base.Meter // may be nil

	mu     sync.RWMutex
	byKey  map[ClientKey]*Client
	ofUser map[access.Identity]int
	ids    map[string]*Client // by Client.id, those that have one
}

// CountClients counts the clients that the gateway knows.
func (gw *Gateway) CountClients() int {
	gw.clients.mu.RLock()
	defer gw.clients.mu.RUnlock()
	return len(gw.clients.byKey)
}

// Client returns the client that makes a request, which is a sign of life. At the first request it creates the
// client, and calls meet, which may set its language and version, and returns its session.
func (gw *Gateway) Client(key ClientKey, from netip.AddrPort, meet func(*Client) Session) (*Client, error) {
	cs := &gw.clients
	cs.mu.RLock()
	c := cs.byKey[key]
	if c != nil {
		c.called(from) // under the lock, so that c does not expire before the request has begun
	}
	cs.mu.RUnlock()
	if c != nil {
		return c, nil
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c = cs.byKey[key]; c == nil {
		if cs.ofUser[key.User] >= maxClientsOfUser || len(cs.byKey) >= maxClients {
			return nil, Reject(TooManyRequests, "a server has at most %d client ids, and %d of one user", maxClients, maxClientsOfUser)
		}
		if err := cs.meter.Check(clientCost); err != nil {
			return nil, Reject(TooManyRequests, "%v", err)
		}
		c = newClient(gw, key)
		c.session = meet(c)
		cs.addLocked(c)
	}
	c.called(from)
	return c, nil
}

func (c *Client) called(from netip.AddrPort) {
	c.presence.hear()
	if last := c.from.Load(); last == nil || *last != from {
		c.from.Store(new(from))
	}
}

// EachClient visits the clients, each with the groups that it is in.
func (gw *Gateway) EachClient(visit func(remoting.Language, *remoting.Heartbeat)) {
	for _, c := range gw.Clients() {
		visit(c.Language(), new(c.Heartbeat()))
	}
}

// memberID returns the id under which c joins groups. A broker gives a member's place to the
// next client with its id, so an id under which another user has joined is made different. The client also holds
// its messages under this id, since a broker keeps them for as long as their holder is a member.
func (c *Client) memberID() string {
	c.naming.Do(c.chooseID)
	return c.id
}

func (c *Client) chooseID() {
	cs := &c.gateway.clients
	cs.mu.Lock()
	defer cs.mu.Unlock()
	c.id = popwire.HolderID(c.key.ID)
	for n := 2; cs.ids[c.id] != nil; n++ {
		c.id = fmt.Sprintf("%.200s (%.40s, %d)", c.key.ID, c.key.User.Name, n)
	}
	if cs.byKey[c.key] == c {
		cs.ids[c.id] = c
	}
}

func (cs *clients) addLocked(c *Client) {
	if cs.byKey == nil {
		cs.byKey, cs.ofUser, cs.ids = make(map[ClientKey]*Client), make(map[access.Identity]int), make(map[string]*Client)
	}
	cs.byKey[c.key] = c
	cs.ofUser[c.key.User]++
	cs.meter.Add(clientCost)
}

// remove forgets c if should returns true, and reports whether it did. No request of c begins meanwhile.
func (cs *clients) remove(c *Client, should func() bool) bool {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if cs.byKey[c.key] != c || !should() {
		return false
	}
	delete(cs.byKey, c.key)
	delete(cs.ids, c.id)
	cs.ofUser[c.key.User]--
	cs.meter.Add(-clientCost)
	if cs.ofUser[c.key.User] == 0 {
		delete(cs.ofUser, c.key.User)
	}
	return true
}

// FindClient returns the client with a key, or nil. That is no sign of life.
func (gw *Gateway) FindClient(key ClientKey) *Client {
	cs := &gw.clients
	cs.mu.RLock()
	defer cs.mu.RUnlock()
	return cs.byKey[key]
}

// Clients returns the clients that the gateway knows.
func (gw *Gateway) Clients() []*Client {
	gw.clients.mu.RLock()
	defer gw.clients.mu.RUnlock()
	return slices.Collect(maps.Values(gw.clients.byKey))
}
