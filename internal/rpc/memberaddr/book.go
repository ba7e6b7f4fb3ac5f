package memberaddr

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"

	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/vnet"
	"github.com/gantrymq/gantry/remoting"
)

// A Book has the addresses of the other members of one group. The zero value is an empty book.
type Book struct {
	// Client has the options of connections to members. Its Dial connects to a plain address.
	Client remoting.ClientOptions

	mu      sync.Mutex
	entries map[string]*entry // by Member.Addr
	added   int64
}

type entry struct {
	Member
	reachedAt string // the host of the last connection
	added     int64  // Book.added at the last Add
}

// Add records the addresses that m has, and keeps the others. A full book forgets the member of
// which it has not heard for longest.
func (b *Book) Add(m Member) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.entries == nil {
		b.entries = make(map[string]*entry)
	}
	e := b.entries[m.Addr]
	if e == nil {
		if len(b.entries) == MaxMembers {
			oldest := slices.MinFunc(slices.Collect(maps.Values(b.entries)), func(x, y *entry) int { return cmp.Compare(x.added, y.added) })
			delete(b.entries, oldest.Addr)
		}
		e = new(entry)
		b.entries[m.Addr] = e
	}
	b.added++
	e.added = b.added
	e.Member = Member{m.Addr, cmp.Or(m.HAAddr, e.HAAddr), cmp.Or(m.From, e.From), cmp.Or(m.RegisteredFrom, e.RegisteredFrom)}
}

// Get returns what is known of the member with the address addr.
func (b *Book) Get(addr string) Member {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[addr]; e != nil {
		return e.Member
	}
	return Member{Addr: addr}
}

// ReachedAt returns the host at which Dial has last reached a member.
func (b *Book) ReachedAt(addr string) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[addr]; e != nil && e.reachedAt != "" {
		return e.reachedAt
	}
	return Host(addr)
}

// Dial connects to the request port of the server with the address addr, on any of its hosts. It
// is the Dial of a remoting client.
func (b *Book) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	hosts := b.Get(addr).Hosts()
	if len(hosts) <= 1 {
		return b.dial(ctx, network, addr)
	}
	conn, i, err := First(ctx, len(hosts), func(ctx context.Context, i int) (net.Conn, error) {
		if hosts[i] == Host(addr) {
			return b.dial(ctx, network, addr)
		}
		other := OnHost(hosts[i], addr)
		if err := b.identify(ctx, other, addr); err != nil {
			return nil, err
		}
		return b.dial(ctx, network, other)
	})
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[addr]; e != nil && err == nil {
		e.reachedAt = hosts[i]
	}
	return conn, err
}

func (b *Book) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if b.Client.Dial == nil {
		return vnet.OrOS(b.Client.Network).Dial(ctx, network, addr)
	}
	return b.Client.Dial(ctx, network, addr)
}

// identify returns an error unless the server at other is the member with the address addr. The
// member need not listen on that host, and a gateway may forward the port to another broker, whose
// log and tables must not be taken for the member's. TLS checks the host name of addr.
func (b *Book) identify(ctx context.Context, other, addr string) error {
	opts := b.Client
	opts.Dial = func(ctx context.Context, network, _ string) (net.Conn, error) { return b.dial(ctx, network, other) }
	client := remoting.NewClient(opts)
	defer client.Close()
	resp, err := call.Via(client).Call(ctx, addr, remoting.NewRequest(remoting.ReqGetBrokerConfig, nil), nil)
	if err != nil {
		return fmt.Errorf("at %s: %v", other, err) // a rejection there is no response of the member
	}
	if found := AddrOf(Settings(resp)); found != addr {
		return fmt.Errorf("at %s is another broker, %.300s", other, found)
	}
	return nil
}
