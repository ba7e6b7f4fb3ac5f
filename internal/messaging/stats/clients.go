package stats

import (
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/membership"
	"github.com/gantrymq/gantry/remoting"
)

// Values of the label protocol_type.
const (
	protocolRemoting = "remoting"
	protocolGRPC     = "grpc"
)

// connections counts the members of groups.
func (c collector) connections() {
	n, counted := make(clientCounts), make(map[membership.Conn]bool)
	for _, group := range c.Clients.Producers.Groups() {
		for _, m := range c.Clients.Producers.Of(group) {
			if !counted[m.Conn] {
				n.addProducer(m.Client)
			}
			if m.GRPC { // it has a group for each of its topics
				counted[m.Conn] = true
			}
		}
	}
	for _, group := range c.Clients.Members.Groups() {
		g, _ := c.Clients.Members.Group(group)
		for _, m := range c.Clients.Members.Of(group) {
			n.addConsumer(m.Client, group, g.Type)
		}
	}
	n.send(c)
}

// A clientKind has the labels of a client. A producer has no group and no mode.
type clientKind struct{ language, version, protocol, group, mode string }

func kindOf(c membership.Client) clientKind {
	if c.GRPC { // it tells no version of RocketMQ
		return clientKind{language: strings.ToLower(c.Language.String()), version: versionLabel(remoting.Version5_0_0), protocol: protocolGRPC}
	}
	return clientKind{language: strings.ToLower(c.Language.String()), version: versionLabel(c.Version), protocol: protocolRemoting}
}

type clientCounts map[clientKind]int

func (n clientCounts) addProducer(c membership.Client) { n[kindOf(c)]++ }

func (n clientCounts) addConsumer(c membership.Client, group string, t remoting.ConsumeType) {
	k := kindOf(c)
	k.group, k.mode = group, consumeMode(t)
	n[k]++
}

func (n clientCounts) send(c collector) {
	for k, count := range n {
		if k.mode == "" {
			c.gauge(descProducers, float64(count), k.language, k.version, k.protocol)
		} else {
			c.gauge(descConsumers, float64(count), k.group, k.language, k.version, k.mode, k.protocol, yes(isSystemGroup(k.group)))
		}
	}
}

// versionLabel names the version number of a client (upstream: MQVersion). The set
// of names is bounded, whatever numbers clients send.
func versionLabel(v int32) string {
	const v310, v331, v400, above = 46, 86, 212, 612 // the snapshots before those releases
	name := ""
	switch n := (v &^ 1); {
	case v >= above:
		return "higher_version"
	case n >= v400:
		n = (n - v400) / 2
		name = fmt.Sprintf("v%d_%d_%d", 4+n/100, n/10%10, n%10)
	case n >= v331: // their last digit begins at 1
		n = (n - v331) / 2
		name = fmt.Sprintf("v3_%d_%d", 3+n/9, 1+n%9)
	case n >= v310:
		n = (n - v310) / 2
		name = fmt.Sprintf("v3_%d_%d", 1+n/10, n%10)
	default:
		return "v3_0"
	}
	if v%2 == 0 {
		name += "_snapshot"
	}
	return name
}

func consumeMode(t remoting.ConsumeType) string {
	if t == remoting.ConsumePassively {
		return "push"
	}
	return "pull"
}
