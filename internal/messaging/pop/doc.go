// Package pop hands messages out to consumer groups for a limited time, and again
// unless they are acknowledged (RocketMQ: PopMessageProcessor, PopReviveService,
// ConsumerOrderInfoManager).
//
// An [Account] keeps in memory which messages are in flight. Each change is first
// written to the commit log as a note in RocketMQ's form, so the account can be
// restored from the log and the consumer offsets, by a Java broker too.
// docs/format/pop.md has the notes and the argument for crashes.
//
// All methods may be called concurrently. Each pair of group and topic has a lock,
// which is held across puts but not across a wait for a sync. A pop that is not ordered
// releases it while it reads messages.
package pop
