package ops

import "github.com/gantrymq/gantry/internal/base"

// lightQueueCost is the memory of an LMQ or a lite topic, with the offset of one group.
const lightQueueCost = 2048

// pullCost is the memory of a held pull with its request.
const pullCost = 1024

// chargeQuota counts the broker's tables against the quota of the process. The parts count their own state.
func (b *Broker) chargeQuota() {
	quota := b.env.Memory.Quota()
	b.env.Topics.Charge(quota)
	b.env.Groups.Charge(quota)
	b.env.Offsets.Charge(quota)
	b.env.Filters.Charge(quota)
	b.lightQueues = quota.Meter(base.ForTopics, "LMQs")
	b.countLightQueues()
	b.holds.most = quota.RoomFor(base.WaitingPulls) / pullCost
}

// countLightQueues returns the number of LMQs, and brings their meter up to date. The store creates and removes them.
func (b *Broker) countLightQueues() int {
	n := b.env.Store.LightQueueCount()
	b.lightQueues.Set(int64(n) * lightQueueCost)
	return n
}
