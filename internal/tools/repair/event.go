package repair

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// Event is one thing that a repair or rebuild found or did. Field names are
// those of the report.
type Event struct {
	// Type is one of
	//   corruption      a range of the log without a valid record
	//   tail        bytes behind the end of the log
	//   lost        a message that has a queue offset and no record
	//   behind      queue offsets whose messages lay behind the end of the log
	//   corrected   a record got back the queue offset that its queue proves
	//   misplaced   a record that cannot have the place that it claims
	//   moved       a log file under a wrong name
	//   leftOut     a file that is not in the copy
	//   unreadable  bytes that cannot be read
	Type            string `json:"type"`
	File            string `json:"file,omitempty"`
	Offset          int64  `json:"offset"`
	CommitLogOffset int64  `json:"commitLogOffset"` // -1: not in the log, or not known
	Length          int64  `json:"length,omitempty"`
	Reason          string `json:"reason,omitempty"`
	Quarantine      string `json:"quarantine,omitempty"`
	Records         int64  `json:"records,omitempty"`
	*EventMessage
	// Became is what a lost message's queue offset became: "gap",
	// "placeholder" or "nothing".
	Became string `json:"became,omitempty"`
}

// EventMessage is the message that an event is about.
type EventMessage struct {
	Topic       string   `json:"topic"`
	QueueID     int32    `json:"queueId"`
	QueueOffset int64    `json:"queueOffset"`
	Count       int64    `json:"count,omitempty"` // queue offsets, from QueueOffset on, if it is not one
	StoreSize   int32    `json:"storeSize,omitempty"`
	Keys        []string `json:"keys,omitempty"`
	MsgID       string   `json:"msgId,omitempty"`
}

// note counts and reports an event. It may be called concurrently.
func (j *job) note(e Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	switch e.Type {
	case "unreadable":
		place := fmt.Sprintf("%s@%d", e.File, e.Offset)
		if j.reported[place] {
			return // files are opened more than once
		}
		if len(j.reported) < maxDetails {
			j.reported[place] = true
		}
		j.sum.Unreadable++
	case "leftOut":
		j.sum.LeftOut++
	case "lost":
		j.sum.LostMessages += max(e.Count, 1)
		j.timersLost = j.timersLost || e.EventMessage != nil && e.Topic == message.TimerTopic
	case "behind":
		j.sum.BehindEnd += e.Count
	}
	if j.event != nil {
		j.event(e)
	}
}

// leftOut reports a file of the source that the new store does not get.
func (j *job) leftOut(path, reason string) {
	j.note(Event{Type: "leftOut", File: relative(j.dir, path), CommitLogOffset: -1, Reason: reason})
}

// unreadable reports bytes of the source that cannot be read. A missing file is
// not reported: it was removed meanwhile, or is a dangling link.
func (j *job) unreadable(path string, off, n int64, err error) {
	if !errors.Is(err, fs.ErrNotExist) {
		j.note(Event{Type: "unreadable", File: relative(j.dir, path), Offset: off, CommitLogOffset: -1, Length: n, Reason: err.Error()})
	}
}

// step begins a step of the work. The function that it returns adds bytes to the
// step's progress, and may be called concurrently.
func (j *job) step(name string, total int64) func(n int64) {
	var done int64
	return func(n int64) {
		j.mu.Lock()
		defer j.mu.Unlock()
		if done += n; j.store.Progress != nil {
			j.store.Progress(store.Progress{Step: name, Done: min(done, total), Total: total, Unit: "bytes"})
		}
	}
}

// reportName is the file of a repaired store that lists the events, one JSON
// object per line.
const reportName = quarantineDir + "/report.ndjson"

// writeReport runs work and writes its events to reportName, if there are any.
func (j *job) writeReport(work func() error) error {
	file := &outFile{dir: j.out, rel: reportName}
	buf := bufio.NewWriterSize(io.NewOffsetWriter(file, 0), 64<<10)
	enc := json.NewEncoder(buf)
	enc.SetEscapeHTML(false)
	event := j.event
	j.event = func(e Event) {
		if event != nil {
			event(e)
		}
		_ = enc.Encode(e) // Flush returns the error
	}
	return cmp.Or(work(), buf.Flush(), file.close())
}
