// Package archivewire has the JSON bodies of the responses to an administrator's requests about
// the archive. RocketMQ has no such requests.
package archivewire

import "github.com/gantrymq/gantry/internal/base"

// A Part is a range of offsets in one queue of a topic.
type Part struct {
	QueueID int32 `json:"queueId"`
	base.Range[int64]
	Why string `json:"why,omitempty"`
}

// PartOf returns the offsets of a queue from one to before another.
func PartOf(queueID int32, from, to int64, why string) Part {
	return Part{queueID, base.Range[int64]{From: from, To: to}, why}
}

// Restored is the response to 60301 GANTRY_RESTORE_TOPIC.
type Restored struct {
	// DeletedTimestamp is the time of the deletion that is undone, or 0 if the topic exists.
	DeletedTimestamp int64 `json:"deletedTimestamp,omitempty"`
	// Back can be read again. Gaps are among those, and were lost. Expired are older, and stay ended.
	Back    []Part `json:"back"`
	Gaps    []Part `json:"gaps"`
	Expired []Part `json:"expired"`
	// Changes says what else comes back, and Notes what else does not.
	Changes []string  `json:"changes,omitempty"`
	Notes   []string  `json:"notes,omitempty"`
	Skipped []Skipped `json:"skipped,omitempty"`
}

// Skipped is a group that has gone past messages which come back, and that it had not consumed.
type Skipped struct {
	Group    string `json:"group"`
	Messages int64  `json:"messages"`
	// FromTimestamp is the store time of the first of them, or 0 if that is not known.
	FromTimestamp int64 `json:"fromTimestamp,omitempty"`
	// HadRetries says that a purge has ended the retries of some of them. The group may have finished the others.
	HadRetries bool `json:"hadRetries,omitempty"`
}

// Lacking is the response to 60302 GANTRY_GIVE_UP_ARCHIVE. A part without offsets stands for a
// missing object that has no messages.
type Lacking struct {
	Ranges []Part `json:"ranges"`
	// Complete is false while the broker has not looked at every segment. The next request continues.
	Complete bool `json:"complete"`
}

// Owned is the response to 60303 GANTRY_OWN_ARCHIVE.
type Owned struct {
	// Dismissed describes the other brokers that have used the archive, or is empty.
	Dismissed string `json:"dismissed"`
}
