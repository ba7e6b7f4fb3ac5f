// Package pop implements POP consumption: the broker delivers a message to a consumer group, hides
// it for an invisible time, and redelivers it unless it is acknowledged by then (RocketMQ:
// PopMessageProcessor, PopReviveService, ConsumerOrderInfoManager).
//
// A [Request] is the one type of a pop from the edge to the store. [Tracker.Pop] serves it once, and
// [Tracker.Await] repeats that as a long poll, with a goroutine or parked without one.
//
// # State
//
// A pop advances the consumer offset at once, so the offset does not tell what has been consumed. A
// [Tracker] keeps the rest in memory: for each group and topic, the POP checkpoints (CK) that still
// have messages in flight, that is, delivered and not acknowledged. When the invisible time of a
// checkpoint ends, the tracker copies its unacknowledged messages to the group's retry topic, which
// later pops read too. An ordered pop has no checkpoint. It leaves the consumer offset at its first
// unacknowledged message and blocks the queue instead.
//
// A group that is ordered by key uses checkpoints, and copies nothing to a retry topic. Its messages are first admitted,
// which puts them in flight without a delivery. A gate in memory lines them up by message group, and
// only the first of each line is ready for a pop. The others are waiting. If the group changes to pulls, it
// gets them from their queue; see pull.go.
//
// The log names the consumer of each delivery. An account counts what a consumer holds, which limits its
// pops, and decides whether a delivery counts as an attempt when the consumer vanishes; see custody.go.
//
// The messages in flight of all groups have one bound, which follows from the memory limit; see quota.go.
//
// The state that users see, such as ready or waiting for a retry, is decided in states.go. A [Census] counts by it.
//
// # The revive log
//
// Each change is written to the commit log as a revive record: a message for the revive topic in
// RocketMQ's format. A Java broker reads that topic continuously to find what it must redeliver.
// The tracker decides from memory and reads the topic only in [Tracker.Start], which rebuilds the
// state from the revive records and the saved consumer offsets. The same records let a promoted
// slave or a Java broker take over.
//
// [Tracker.Compact] keeps that recovery short. It rewrites the open checkpoints as timer messages,
// which the store can list without a scan of the revive topic, and moves the revive group's offset
// past the records that are no longer needed.
//
// Writes are ordered so that a crash between two of them may repeat a message but never loses it.
// docs/internals/format/pop.md describes the records and each such crash.
//
// # Long polls
//
// A pop that waits needs no goroutine of its own: the send that wakes it can run it. A goroutine for each
// would double the system calls and the switches of threads for a message. Letting the sender yield to such
// a goroutine does not lower the latency, because the second thread still wakes.
//
// # Concurrency
//
// All methods may be called concurrently. The lock order is Tracker.lifecycleMu, account.turn, the lock
// of one groupTopic, Tracker.mu, accounts.mu, account.mu, longPolls.mu, pulledRanges.mu.
// The lock of a groupTopic is held across puts to the store,
// but never across a wait for a sync. An unordered pop releases it while it reads messages; ordered
// pops, peeks and redeliveries read with the lock held.
package pop
