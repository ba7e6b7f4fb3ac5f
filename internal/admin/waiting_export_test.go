package admin

// These use only requests that RocketMQ has, so they work on Gantry too.
var (
	DelayedOnJava      = (*Admin).delayedOnJava
	TransactionsOnJava = (*Admin).transactionsOnJava
)
