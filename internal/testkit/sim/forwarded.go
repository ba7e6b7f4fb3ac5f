package sim

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
)

// forwardedSends is the workload that every drawn plan has if its sends wait for slaves.
const forwardedSends = "grpc-forwarded"

// forwarded has no consumer.
var forwarded = reader{Topic: "Forwarded"}

// startForwarded sends by gRPC through the proxy and through each broker, mostly while a member is
// down or impaired. Whoever passes such a send on must also pass on that no slave has it.
func startForwarded(g *group, c *crews) {
	isAiling := func(h *host) bool { return !h.isUp() || h.impaired != [resources]bool{} }
	for i, server := range g.grpcServers() {
		c.producers.start(worker, func(ctx context.Context, _ *client) {
			c := g.newGRPCClient("forwarded-by-" + server.name)
			defer c.close()
			c.current = i
			// It waits for longer than a master waits for its slaves.
			call := func(f grpcCall) error { return f.within(c.sign(ctx), 2*requestTimeout, c.server()) }
			for g.rest(ctx, 6) {
				if server.isUp() && (slices.ContainsFunc(g.brokers, isAiling) || rand.IntN(20) == 0) {
					m := g.newUnordered(forwarded)
					m.Readers = nil
					_, _ = g.sendByGRPC(call, m, &pb.SystemProperties{MessageType: pb.MessageType_NORMAL}) // the ledger has the result
				}
			}
		})
	}
}

var forwarders = need{`"work grpc-forwarded" without async, and "with proxy" or "shape two-groups"`, func(p *Plan) bool {
	return p.works(forwardedSends) && p.isRedundant() && (p.has(WithProxy) || p.Shape == TwoGroups)
}}

// missSlaves takes all slaves away until a forwarded send has its result. The master waits 3 s for them,
// and the proxy another second for a new master. Other outages seldom last so long.
func (n *nemesis) missSlaves(*host) {
	n.group = n.groups[0] // it has the topic
	n.count(n.master)
	for _, h := range n.slavesOf(n.master) {
		// Under controllers a dead slave soon leaves the in-sync set, and the master then stores nothing.
		if n.plan.isControlled() || n.chance(2) {
			n.impair(h, process, h.machine.Freeze)
		} else {
			h.kill()
		}
	}
	time.Sleep(5 * time.Second)
	n.recover()
}
