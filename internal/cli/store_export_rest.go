package cli

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/internal/tools/inspect"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// An export reads the commit log, and with --topic only that topic's queues. Consumers also get the messages
// that only the archive has, and those that wait for their time or their commit. This file names them.

// An exportScope is what an export was asked for.
type exportScope struct {
	dir    string
	live   bool
	filter inspect.Filter
	from   int64 // a position of the log
}

// missingFromExport returns a sentence for each kind of message that an export lacks, or may lack.
func (a *app) missingFromExport(ctx context.Context, s *inspect.Store, scope exportScope) []string {
	missing := a.missingArchived(ctx, s.Min(), scope)
	topic := scope.filter.Topic
	if topic == "" || !s.MayHave(message.TimerTopic, message.ScheduleTopic, message.HalfTopic) {
		return missing
	}
	delayed, open, err := a.countWaiting(ctx, scope)
	const remedy = "export again after that, or without --topic"
	if err != nil {
		return append(missing, fmt.Sprintf("any delayed messages and open transactions of topic %s, which cannot be counted: %v; an export without --topic has them", topic, err))
	}
	if delayed > 0 {
		missing = append(missing, fmt.Sprintf("%s that topic %s gets after a delay; %s", plural(delayed, "message"), topic, remedy))
	}
	if open > 0 {
		missing = append(missing, fmt.Sprintf("%s that topic %s gets if a transaction is committed; %s", plural(open, "message"), topic, remedy))
	}
	return missing
}

// missingArchived describes the archived messages before the start of the log, which the export lacks.
func (a *app) missingArchived(ctx context.Context, logStart int64, scope exportScope) (missing []string) {
	if scope.from >= logStart {
		return nil
	}
	ids, err := a.loadArchiveIDs(scope.dir)
	if err != nil {
		return []string{fmt.Sprintf("any archived messages, because it is unknown which topics have an archive: %v", err)}
	}
	for _, topic := range slices.Sorted(maps.Keys(ids)) {
		if scope.filter.Topic != "" && scope.filter.Topic != topic {
			continue
		}
		command := "gantry archive export " + admin.ShellWord(scope.dir) + " --topic " + admin.ShellWord(topic)
		switch hasOlder, err := a.archiveHasOlder(ctx, topic, ids[topic], logStart, scope); {
		case err != nil:
			missing = append(missing, fmt.Sprintf("any older messages of topic %s, whose archive cannot be read: %v; %s writes them", topic, err, command))
		case hasOlder:
			missing = append(missing, fmt.Sprintf("the older messages of topic %s, which only its archive has; %s writes them", topic, command))
		}
	}
	return missing
}

// archiveHasOlder reports whether a topic's archive has a message in the time of an export that has left the log.
// It does not apply the other flags, because that could take reading the whole archive. id is the topic's archive.id.
func (a *app) archiveHasOlder(ctx context.Context, topic, id string, logStart int64, scope exportScope) (hasOlder bool, _ error) {
	location, err := a.archiveLocation(scope.dir)
	if err != nil {
		return false, err
	}
	objects, err := a.openArchive(location)
	if err != nil {
		return false, err
	}
	newestFirst := strings.Split(strings.TrimPrefix(id, ":"), ":")
	generations, err := archive.Survey(ctx, objects, archive.Selection{Topic: topic, IDs: newestFirst})
	if err != nil {
		return false, err
	}
	if len(generations) == 0 {
		return false, fmt.Errorf("%s does not have it; if the broker has an archiveLocation, give its settings with --config", objects)
	}
	slices.SortStableFunc(generations, func(x, y *archive.Surveyed) int {
		return slices.Index(newestFirst, x.ID) - slices.Index(newestFirst, y.ID)
	})
	var damage error
	_, err = inspect.ScanArchive(ctx, inspect.JoinedGenerations(generations), inspect.ArchiveScan{
		Filter: inspect.Filter{From: scope.filter.From, To: scope.filter.To},
		Take: func(v *message.View) error { // it gets the oldest message first
			if int64(v.PhysicalOffset) < scope.from {
				return nil
			}
			hasOlder = int64(v.PhysicalOffset) < logStart
			return inspect.ErrEnough
		},
		Damage:   func(_ inspect.ArchivePart, err error) { damage = err },
		Progress: func(_, _ int64) {},
	})
	if errors.Is(err, inspect.ErrEnough) {
		err = nil
	}
	return hasOlder, errors.Join(err, damage)
}

// countWaiting counts the messages for the topic of an export that fit its other flags, and are delayed or in an open transaction.
func (a *app) countWaiting(ctx context.Context, scope exportScope) (delayed, open int64, err error) {
	s, err := a.openToRead(ctx, scope.dir, scope.live)
	if err != nil {
		return 0, 0, err
	}
	defer s.Close()
	filter := scope.filter
	filter.Topic = ""
	var failure error
	isWanted := func(m *message.Ext) bool {
		if destination, _ := m.Properties.Get(message.PropRealTopic); destination != scope.filter.Topic || int64(m.PhysicalOffset) < scope.from {
			return false
		}
		rec, err := s.RecordAt(m.PhysicalOffset)
		v, checkErr := message.Check(rec, m.PhysicalOffset, message.CheckOptions{})
		if err != nil || checkErr != nil { // it has just been read, so a running broker has removed its file
			return true
		}
		return filter.Matches(&v)
	}
	err = s.PendingTimers(ctx, scope.filter.Topic, func(m *message.Ext) error {
		if isWanted(m) {
			delayed++
		}
		return nil
	})
	levels, _ := s.Delays()
	for _, level := range levels {
		for m := range queuedFrom(ctx, s, message.ScheduleTopic, int32(level.Level-1), level.Next, &failure) {
			if isWanted(m) {
				delayed++
			}
		}
	}
	// The two queues are read in the order of the log, so memory holds only the transactions that were open at one time.
	var transactions openTransactions
	nextOp, stop := iter.Pull(queuedFrom(ctx, s, message.OpHalfTopic, 0, 0, &failure))
	defer stop()
	op, hasOp := nextOp()
	for half := range queuedFrom(ctx, s, message.HalfTopic, 0, 0, &failure) {
		for ; hasOp && op.PhysicalOffset < half.PhysicalOffset; op, hasOp = nextOp() {
			transactions.end(op)
		}
		if isWanted(half) {
			transactions.begin(int(half.QueueOffset)+1, half)
		}
	}
	for ; hasOp; op, hasOp = nextOp() {
		transactions.end(op)
	}
	return delayed, int64(len(transactions.remaining())), errors.Join(err, failure)
}

// queuedFrom yields the messages of a queue from an offset on, and keeps an error that ends them in *failure.
func queuedFrom(ctx context.Context, s *store.Store, topic string, queueID int32, next message.QueueOffset, failure *error) iter.Seq[*message.Ext] {
	return func(yield func(*message.Ext) bool) {
		for {
			got, err := s.Get(topic, queueID, next, store.GetOptions{})
			messages, decodeErr := got.Messages()
			if err := errors.Join(ctx.Err(), err, decodeErr); err != nil {
				*failure = err
				return
			}
			for i := range messages {
				if !yield(&messages[i]) {
					return
				}
			}
			if got.NextOffset <= next {
				return
			}
			next = got.NextOffset
		}
	}
}
