// Package storetime knows how old records are whose store times are wrong.
//
// The commit log gives a record the clock's time, but never an earlier one than its last record has.
// That protects messages from a clock that is behind, which would make them expire early. Its price
// is that a clock which was ahead leaves the store times ahead, for as long as it was wrong by. A
// store cannot tell the two cases apart, so it does two things that are safe in both.
//
// # Sightings
//
// While the store times are ahead of the clock, a [Keeper] notes from time to time where the log
// ends. The records before a sighting are at least as old as the sighting, so they can expire.
// Each member of a replica group has its own sightings, and only expiry uses them.
//
// # Corrections
//
// An operator who knows that the clock is right lets the store times fall back to it. The first
// record with the true time is a correction, in the topic [Topic]. Its body has the sightings as
// [Bounds], by which the earlier records count as older than it. So the times that searches
// see never fall, although those in the records do.
//
// Slaves, restores and recoveries find a correction in the log. The archive outlives the log, so each
// member also keeps the bounds in config/storeTimes.json, and a master repeats them when their record has
// expired. A member that lacks a bound takes records for younger than they are: it keeps them
// longer, and a search for the first message of a time may return an earlier one.
package storetime
