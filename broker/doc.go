// Package broker is RocketMQ's message broker on a store.Store: it answers the
// requests of producers, consumers and tools, registers its topics with name
// servers, and keeps topics, groups and consumer offsets in upstream's files
// beside the messages.
//
//	b, err := broker.Start(ctx, broker.Options{Dir: "data", Config: cfg})
//	…
//	err = b.Shutdown(ctx)
//
// This package only wires the parts together, and starts and stops them in order.
// ARCHITECTURE.md shows where each part lives.
//
// A Broker may be used by any number of goroutines.
//
// Upstream: BrokerController.
package broker
