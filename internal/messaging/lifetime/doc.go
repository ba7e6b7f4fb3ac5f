// Package lifetime decides how long a message lives. It answers three questions, each in one place.
//
// What does a topic ask for? [PolicyOf] is the only reader of its retention attributes.
//
// Who still needs the commit log? Each such part of the broker has a [Hold]. The store's retention
// gets the oldest one from [Keeper.KeepFrom], and the metrics, the doctor and the console get them
// by name from [Keeper.Holds]. A part that cannot tell what it needs says [Unknown], which keeps
// the whole log. Only a full disk overrules a hold, and not those of [Keeper.RetryHolds].
//
// May this be deleted now? [Keeper.MayDelete] asks the role, the replicas and the clock.
//
// The Keeper also ends the messages of topics with a short reserve.time, and knows which messages
// the groups with keep.unread have not consumed. It keeps readers from skipping the part of the log
// that a member has left out when it joined ([LeftOut]). All methods may be called concurrently.
package lifetime
