package main

import "slices"

// A contender is a broker of the step durable, standalone or with three replicas.
type contender struct {
	key, name string // in the flag -brokers, and in the results
	syncs     bool
	// A rival is a peer that syncs. Only those can beat Gantry at equal safety.
	isRival bool
	// setting is what the pages say about its syncs.
	setting           string
	alone, replicated broker
}

const (
	earlierKey  = "earlier"
	withoutSync = ", ASYNC_FLUSH"
)

var (
	rocketMQGroup = broker{protocol: rocketMQ{}, jvm: true, servers: append([]server{nameServer}, members(rocketMQMember)...)}

	// contenders are in the order of their turns and of the tables.
	contenders = []contender{
		{"gantry", ourName, true, false, "`SYNC_FLUSH`, its default", gantryBroker, gantryGroup},
		{earlierKey, "gantry of -earlier", true, false, "`SYNC_FLUSH`", gantryBroker, gantryGroup},
		{"rocketmq", rocketMQBroker.name, true, true, "`SYNC_FLUSH`", rocketMQBroker, rocketMQGroup},
		{
			"kafka", kafkaBroker.name, true, true, "`flush.messages=1`",
			broker{protocol: kafka{syncs: true}, jvm: true, servers: kafkaBroker.servers},
			broker{protocol: kafka{syncs: true, isReplicated: true}, jvm: true, servers: members(kafkaMember)},
		},
		{"nats", natsBroker.name, true, true, "`sync_interval: always`", natsBroker, natsCluster},
		{
			"rabbitmq", "RabbitMQ 4.2.5", true, true, "quorum queues",
			broker{protocol: rabbitMQ{}, servers: []server{erlangPortMapper, rabbitMember(0)}},
			broker{protocol: rabbitMQ{}, servers: append([]server{erlangPortMapper}, members(rabbitMember)...)},
		},
		{"gantry-async", ourName + withoutSync, false, false, "no syncs", gantryBroker, gantryGroup},
		{"rocketmq-async", rocketMQBroker.name + withoutSync, false, false, "no syncs, its default", rocketMQBroker, rocketMQGroup},
	}
)

func contenderKeys() (keys []string) {
	for _, c := range contenders {
		keys = append(keys, c.key)
	}
	return keys
}

// isRival reports whether the results of that name in the step durable are those of a peer that syncs.
func isRival(name string) bool {
	return slices.ContainsFunc(contenders, func(c contender) bool { return c.isRival && c.name == name })
}

// broker returns the contender with so many replicas.
func (c contender) broker(n int) broker {
	b := c.alone
	if n > 1 {
		b = c.replicated
	}
	b.name = c.name
	return b
}

func (c contender) isGantry() bool { return c.alone.name == ourName }
