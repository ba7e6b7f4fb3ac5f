// Package store is a message store that keeps its data in the files of Apache
// RocketMQ: one commit log that all topics share, consume queues that say
// where each message of a queue lies, and a key index. A Java broker can open
// what it wrote, and it opens what a Java broker wrote.
//
//	st, err := store.Open(ctx, "orders", nil)
//	…
//	res, err := st.Put(ctx, &message.Message{
//		Topic:      "Orders",
//		Body:       []byte("4711"),
//		Properties: message.NewProperties("KEYS", "order-4711", "TAGS", "new"),
//	})
//	…
//	got, err := st.Get("Orders", 0, res.QueueOffset, store.GetOptions{})
//	hits, err := st.Query(ctx, "Orders", "order-4711", store.QueryOptions{})
//
// What a store directory holds:
//
//	commitlog/      messages of all topics, in the order they came
//	consumequeue/   per topic and queue id: position, size, tag hash of each message
//	index/          hash of topic and key: positions of the messages
//	checkpoint      up to where everything above is on stable storage
//	abort           exists while the store is open: the last stop was a crash
//	lock            held while the store is open
//
// Put returns when its message is on stable storage. Puts from several goroutines
// share one sync, and so do the messages of PutBatch; see [FlushMode].
//
// The store deletes no message unless [Options.Reserved] or [Options.CleanForcibly] is set.
// It rejects puts when the disk is nearly full.
//
// A message becomes readable by queue and key a moment after Put returned: a
// single goroutine, the dispatcher, carries records from the log to queues and
// index in order. WaitReadable waits for it.
//
// A Store may be used by any number of goroutines. docs/internals/crash-safety.md states the
// guarantees in a crash; ARCHITECTURE.md describes the code.
package store
