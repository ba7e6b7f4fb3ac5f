// Package undo takes back a purge, a deletion and a shortened retention of a topic.
//
// The messages are still in the log or the archive, and store.RestorePlan and archived.Store.Undo make
// them readable again. What neither of those knows is in a record for each topic, in config/undo.json:
// the settings and offsets of a deleted topic, an earlier retention, and what an operator has erased.
// Slaves copy the records, and follow the positions of the topics that were restored.
//
// # What stays ended
//
//   - What was erased. The bytes stay in the log, so only the record keeps them from coming back.
//   - What is older than the topic's retention after the restore.
//   - What has ended without a record, as when the file was lost, and may have been erased. It
//     comes back only if the topic's archive tells that it was not, or the operator insists.
//   - A deleted topic whose offsets a newer topic has given to other messages.
//
// # Crashes
//
// A restore has several steps, each of which only brings messages back and can be repeated. The record
// says that one has begun, and loses the deletion only after the last step. So after a crash, an
// error or a failover, a second restore does the rest.
package undo
