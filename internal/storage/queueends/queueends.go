// Package queueends reads and writes config/queueEnds.json, which has the end of each
// queue that has no message in the commit log:
//
//	{"queueEnds":[{"topic":"T","queueId":0,"offset":30},{"topic":"B","queueId":1,"offset":8,"batch":true}]}
//
// The next message of queue 0 of topic T gets the offset 30. The log cannot tell that, so a
// replica that never had the expired messages knows it only from this file. An entry counts
// only for a queue without units.
package queueends

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/consumequeue"
	"github.com/gantrymq/gantry/internal/storage/removals"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
	"github.com/gantrymq/gantry/message"
)

// End is the offset that the next message of a queue gets.
type End struct {
	Topic   string              `json:"topic"`
	QueueID int32               `json:"queueId"`
	Offset  message.QueueOffset `json:"offset"`
	Batch   bool                `json:"batch,omitempty"`
	// Removal is the position of the topic's removal when the end was saved, or 0.
	Removal message.PhysicalOffset `json:"removal,omitempty"`
}

// IsVoid reports whether the end is that of a topic which has been removed since. A crash may come
// between a removal and the next save. If the removal lies within the log, so do all records of
// a new topic of that name.
//
// But a follower that undoes a removal moves it only to where its leader's log begins, which may
// be within its own. The ends that it gets afterwards count.
func (e End) IsVoid(removed removals.Table, logStart message.PhysicalOffset) bool {
	base.ReachedIf(base.Asserting() && removed.Covers(e.Topic, logStart) && e.Removal == removed[e.Topic], "queue-end-outlasts-removal")
	return removed.Covers(e.Topic, logStart) && e.Removal != removed[e.Topic]
}

// Check returns an error unless a store can have the queue and its end.
func (e End) Check() error {
	if e.Offset <= 0 || e.Offset > removals.MaxOffset {
		return fmt.Errorf("queue %q/%d cannot end at %d", e.Topic, e.QueueID, e.Offset)
	}
	return consumequeue.CheckTopic(e.Topic)
}

// Compare orders ends by topic and queue id.
func Compare(a, b End) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.QueueID, b.QueueID))
}

type content struct {
	Ends []End `json:"queueEnds"`
}

// Load reads the file, or its .bak, of a store. The ends are valid, also beside an
// error, which says what could not be read.
func Load(f *statefile.File) (ends []End, err error) {
	var invalid error
	err = statefile.Load(f, nil, func(c content) {
		for _, e := range c.Ends {
			if err := e.Check(); err != nil {
				invalid = fmt.Errorf("%s: %w", statefile.QueueEnds.Rel(), err)
				continue
			}
			ends = append(ends, e)
		}
	})
	f.Damaged = f.Damaged || invalid != nil
	return ends, errors.Join(err, invalid)
}

// Encode returns the content of the file.
func Encode(ends []End) []byte {
	data, _ := json.Marshal(content{append([]End{}, ends...)}) // it has only numbers and text
	return append(data, '\n')
}
