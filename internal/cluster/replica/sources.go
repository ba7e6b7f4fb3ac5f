package replica

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/remoting"
)

// silenceTimeout is how long a member that did not respond is not asked for records. A consumer
// would otherwise wait for it at every corrupt record.
const silenceTimeout = 10 * time.Second

// RecordSources returns a reader for the log of each other member of the group that is known.
// The store replaces corrupt records with theirs; see store.Replication.RestoreFrom.
func (n *Node) RecordSources(ctx context.Context) (sources []func(context.Context, offset) []byte) {
	addrs := slices.Collect(maps.Values(n.group.known(ctx).Members))
	if master := n.upstream.master(); master != "" {
		addrs = append(addrs, master)
	}
	for _, p := range n.env.others(slices.Values(addrs)) {
		sources = append(sources, func(ctx context.Context, at offset) []byte { return n.askRecord(ctx, p, at) })
	}
	return sources
}

// SourcesAtStartup returns RecordSources for the time in which the store is opened, and there is no
// node yet. Its first call asks the name servers. env needs only the fields for that and for requests.
func SourcesAtStartup(env Env) func(context.Context) []func(context.Context, offset) []byte {
	n := &Node{env: env}
	var once sync.Once
	return func(ctx context.Context) []func(context.Context, offset) []byte {
		once.Do(func() {
			n.group = openGroup(&n.env)
			n.group.lookup(ctx)
		})
		return n.RecordSources(ctx)
	}
}

// UnansweredAsks counts how often a member that may have a record has not said whether it has.
// addr is that of the last such member.
func (n *Node) UnansweredAsks() (count uint64, addr string) {
	if count = n.unansweredAsks.Load(); count > 0 {
		addr = *n.lastUnanswered.Load()
	}
	return count, addr
}

func (n *Node) noteUnanswered(addr string) {
	n.lastUnanswered.Store(&addr)
	n.unansweredAsks.Add(1)
}

func (n *Node) askRecord(ctx context.Context, p Peer, at offset) []byte {
	if since, ok := n.silentSince.Load(p.Addr); ok && time.Since(since.(time.Time)) < silenceTimeout {
		n.noteUnanswered(p.Addr)
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	resp, err := p.Ask(asking, remoting.ReqViewMessageByID, &remoting.ViewMessageRequest{Offset: int64(at), ForReplica: true}, nil)
	if err == nil {
		return resp.Body
	}
	code := call.Code(err)
	// A member with the same corruption responds with the same code as one that is starting or stopping.
	isUnavailable := code == remoting.CodeServiceNotAvailable && !strings.Contains(err.Error(), base.CorruptAt)
	if code == call.NoResponse || code == remoting.CodeSystemBusy || isUnavailable {
		n.noteUnanswered(p.Addr)
	}
	if code == call.NoResponse && asking.Err() != nil && ctx.Err() == nil {
		n.silentSince.Store(p.Addr, time.Now())
	}
	return nil
}

// known returns the view of the last lookup.
func (g *group) known(ctx context.Context) view {
	if !g.asking.Acquire(ctx.Done()) {
		return view{}
	}
	defer g.asking.Release()
	return g.view
}
