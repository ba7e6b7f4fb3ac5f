package archive

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/storage/objects"
	"github.com/gantrymq/gantry/message"
)

// This file has what a backup needs to take messages out of an archive, and to put them into another.

// A Holding says what the archive has of a topic.
type Holding struct {
	Topic    string
	IDs      string // the attribute archive.id
	Lineage  Lineage
	Compacts bool
	Grows    bool // the messages of the log are going to be archived
	Queues   []HeldQueue
}

// A HeldQueue is the extent of a queue in the log and in the archive.
type HeldQueue struct {
	ID int32
	// InLog and LogEnd are the range in the log. It is read first, because a purge changes it last.
	InLog, LogEnd message.QueueOffset
	// Known says that First and End are the range in the archive.
	Known      bool
	First, End message.QueueOffset
	// Restored is the offset before which no purge of the log hides archived messages, or 0.
	Restored message.QueueOffset
	// Departed are the offsets that the broker has seen leave its log, and that the archive may lack.
	Departed []Departed
}

// Departed is a range of offsets that has left a log without a known copy.
type Departed struct {
	From message.QueueOffset `json:"from"`
	To   message.QueueOffset `json:"to"`
	// Settled says that a rule has ended the messages, or that their loss has been reported.
	Settled bool `json:"settled,omitempty"`
}

// Listing returns the segments of a queue. While it stays the same, the queue is not compacted.
func (l Lineage) Listing(ctx context.Context, queueID int32) (names []string, err error) {
	for _, g := range l {
		for name, err := range g.Queue(queueID).namesFrom(ctx, highestOffset) {
			if err != nil {
				return nil, err
			}
			names = append(names, g.ID+name.String())
		}
	}
	return names, nil
}

// Read passes the records of a range of offsets to take, and what is corrupt or missing to gap, in their order.
func (s Source) Read(ctx context.Context, from, to message.QueueOffset, take func(Record) error, gap func(Gap) error) error {
	for _, p := range s.history.Within(from, to) {
		if err := p.Read(ctx, take, gap); err != nil {
			return err
		}
	}
	return nil
}

// Read is that of Source.
func (p Part) Read(ctx context.Context, take func(Record) error, gap func(Gap) error) error {
	if err := p.absent(); err != nil {
		return gap(Gap{p.From, p.To, err})
	}
	e := Extent{Queue: p.Queue}
	for name, err := range p.Queue.coveringNames(ctx, p.To-1) {
		if err != nil {
			return err
		}
		e.listed = append(e.listed, listedSegment{segmentName: name})
		if name.start <= p.From {
			break
		}
	}
	slices.Reverse(e.listed)
	// Extent.Read would take an error of the receiver's own objects for corruption of these.
	var failure error
	stopAt := func(err error) error {
		failure = err
		if err != nil {
			return errStopped
		}
		return nil
	}
	err := e.Read(ctx, Reading{
		From: p.From, To: p.To, Span: scanSize, Wants: func(BlockInfo) bool { return true },
		Take: func(r Record) error { return stopAt(take(r)) },
		Gap: func(g Gap) error {
			if g.From >= p.To {
				return nil
			}
			return stopAt(gap(Gap{g.From, min(g.To, p.To), g.Err}))
		},
	})
	if failure != nil {
		return failure
	}
	return err
}

var errStopped = errors.New("the receiver has failed")

// QueueAt returns a queue of segments in any folder, which needs no generation and no mark.
func QueueAt(place objects.Store, folder string) Queue {
	return Queue{objects: place, folder: folder, place: checksum([]byte(folder))}
}

// Append adds a record, and writes the segment if it is full. The writer's first record may be
// a batch that begins before the writer's state ends.
func (w *Writer) Append(ctx context.Context, r Record) error {
	w.state.End = min(w.state.End, r.Offset)
	if full, err := w.Add(r); err != nil || !full {
		return err
	}
	return w.Flush(ctx, r.Next())
}

// FindBroker returns the broker under whose name a place has a generation, or ErrMissing.
func FindBroker(ctx context.Context, place objects.Store, topic, id string) (string, error) {
	folders, err := subfolders(ctx, place, []string{""}, func(string) bool { return true })
	if err != nil {
		return "", err
	}
	for _, folder := range folders {
		broker, _ := objects.Unescape(folder[:len(folder)-1]) // a stranger's folder has no generation
		if _, err := (Generation{Objects: place, Broker: broker, Topic: topic, ID: id}).Describe(ctx); !errors.Is(err, ErrMissing) {
			return broker, err
		}
	}
	return "", fmt.Errorf("%w: %s does not have the generation %s", ErrMissing, place, id)
}
