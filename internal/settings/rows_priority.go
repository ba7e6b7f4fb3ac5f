package settings

// Settings of priority topics.
var (
	PriorityAscending = ofBroker("priorityOrderAsc", boolean, true, live,
		"In a `PRIORITY` topic the higher number is delivered first; with `false` the lower.")
	PriorityRetriesFirst = ofBroker("popFromRetryProbabilityForPriority", number[int](0, 100).in("%"), 0, live,
		"The share of pops by priority that take retries before new messages.")
	SeparateRetryQueues = ofBroker("useSeparateRetryQueue", boolean, false, live,
		"A popped message keeps its queue id in the retry topic, and so its priority among the retries.")
)
