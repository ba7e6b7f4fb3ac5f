// Package broker is RocketMQ's message broker on a store.Store: it answers the
// requests of producers, consumers and tools, registers its topics with name
// servers, and keeps topics, groups and consumer offsets in upstream's files
// beside the messages.
//
//	b, err := broker.Start(ctx, broker.Options{Dir: "data", Config: cfg})
//	…
//	err = b.Shutdown(ctx)
//
// The handlers, listed in handlers.go, translate between the wire protocol and the
// operations of internal/messaging/ops.
//
// A Broker may be used by any number of goroutines.
//
// Upstream: BrokerController and the processors of its broker module.
package broker
