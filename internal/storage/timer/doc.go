// Package timer delivers messages at a given time (RocketMQ: TimerMessageStore).
//
// # The commit log says what is pending
//
// A timer is a record in queue 0 of message.TimerTopic. When it is due, the [Engine]
// appends a delivery record: the message, in its real topic. A timer that is due beyond
// the roll window is rolled instead: the engine appends a roll record, a copy in the
// timer topic that waits in place of the original. A cancellation is a record of the
// timer topic that names a timer's unique key.
//
// A timer is pending until it is cancelled or the commit log holds its delivery or roll
// record. That record repeats the fields that identify the timer, so the two can be
// matched. This is why a timer is delivered only once after a crash or a failover:
// before it delivers, the engine reads the delivery and roll records that its files do
// not reflect yet, and skips their timers.
//
// # The files are an index
//
// Three files index the pending timers, in the format that a Java broker expects. The
// timer log has a [Unit] for each record of the timer topic. The wheel has a [Slot] for
// each interval of timerPrecisionMs, which heads a linked list of the units in that
// interval. The [Checkpoint] holds the read time: the slot that is being delivered. An
// Engine trusts these files only if an Engine wrote them and their checksums match;
// otherwise it rebuilds them from the commit log. docs/internals/format/timer.md has the layouts
// and the crash argument. Integers are big-endian.
//
// # Slaves
//
// A slave schedules timers as its master does, but appends nothing. It drops a timer when
// the master's delivery or roll record arrives in the replicated log, so it can take over
// without a checkpoint from the master. That includes the early rolls by which the master
// frees old commit log files, so the slave frees the same files.
//
// Times are ms since 1970. The slot at time t holds what is due in (t, t+precision].
package timer
