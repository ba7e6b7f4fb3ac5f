// Package timer delivers messages at a given time (RocketMQ: TimerMessageStore).
//
// A timer is a record in queue 0 of message.TimerTopic. It is finished when a later
// record of the commit log is its outcome: its delivery, or a rolled copy that
// waits in its place. The commit log alone therefore says what is pending.
//
// Three files index the pending timers, as a Java broker expects them: the timer
// log has a [Unit] for each record, the wheel has a [Slot] for each step of time,
// and the [Checkpoint] says how far delivery has come. An [Engine] trusts them only
// if it wrote them itself and their checksums hold; otherwise it makes them again
// from the commit log. Integers are big-endian. docs/format/timer.md has the
// layouts and the crash argument.
//
// Times are ms since 1970. The slot at time t holds what is due in (t, t+precision].
package timer
