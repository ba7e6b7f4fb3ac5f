package topics

import (
	"context"
	"errors"
	"maps"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/storage/commitlog"
	"github.com/gantrymq/gantry/internal/storage/derive"
	"github.com/gantrymq/gantry/message"
)

// unitsInPart bounds the units that a restore has in memory.
const unitsInPart = 1 << 16

// A survey has what the log has of a removed topic.
type survey struct {
	from      message.PhysicalOffset // earlier records stay ended
	runs      map[int32]unitRun      // by queue id
	parts     []base.Range[message.PhysicalOffset]
	isDamaged bool
}

// A unitRun is the records of one queue from survey.from on. Their offsets rise.
type unitRun struct{ first, last derive.Unit }

// surveyRemoved reads a part of the log. ends, unless it is empty, is where the removed queues ended.
//
// The log may also have records of an earlier topic of that name, whose offsets the removed one has not
// continued. Those show in a queue that begins again, or goes beyond its end, and they stay ended.
func (e *Env) surveyRemoved(ctx context.Context, t Restore, part base.Range[message.PhysicalOffset], ends map[int32]message.QueueOffset) (survey, error) {
	found, count := survey{from: part.From, runs: make(map[int32]unitRun)}, 0
	times := make([]TimeOf, len(t.Stays))
	for i, stay := range t.Stays {
		times[i] = e.Times(stay.ByAge)
	}
	var err error
	found.isDamaged, err = e.scanTopic(ctx, t.Topic, part, func(id int32, u derive.Unit) error {
		if u.Count > 1 {
			return ErrBatchQueues
		}
		for i, stay := range t.Stays {
			if times[i](u.Physical, u.StoreTime) < stay.Before {
				found.from, found.parts, count = u.End(), nil, 0
				clear(found.runs)
				return nil
			}
		}
		run, isBegun := found.runs[id]
		if isBegun && u.Base < run.last.Next() {
			found.leaveOut(run)
			isBegun = false
		}
		if !isBegun {
			run.first = u
		}
		run.last = u
		found.runs[id] = run
		if count%unitsInPart == 0 {
			found.parts = append(found.parts, base.Range[message.PhysicalOffset]{From: u.Physical})
		}
		found.parts[len(found.parts)-1].To = u.End()
		count++
		return nil
	})
	for id, run := range found.runs {
		if len(ends) > 0 && run.last.Next() > ends[id] {
			found.leaveOut(run)
		}
	}
	return found, err
}

// leaveOut ends the run of an earlier topic, and with it all runs that have begun before its end.
func (f *survey) leaveOut(earlier unitRun) {
	f.from = max(f.from, earlier.last.End())
	for before := message.PhysicalOffset(-1); before != f.from; {
		before = f.from
		maps.DeleteFunc(f.runs, func(_ int32, run unitRun) bool {
			isEarlier := run.first.Physical < f.from
			if isEarlier {
				f.from = max(f.from, run.last.End())
			}
			return isEarlier
		})
	}
}

// scanTopic calls f with the unit of each record of a topic in a part of the log. It skips what
// is corrupt or expires meanwhile.
func (e *Env) scanTopic(ctx context.Context, topic string, part base.Range[message.PhysicalOffset], f func(id int32, u derive.Unit) error) (isDamaged bool, err error) {
	for from := max(part.From, e.Log.Min()); from < part.To; from = max(from, e.Log.Min()) {
		end, err := e.Log.Scan(ctx, from, part.To, commitlog.ForUnits, func(v *message.View) error {
			if string(v.TopicBytes()) != topic {
				return nil
			}
			if u := derive.UnitOf(v, e.Delays, e.IsBatch); u.Count > 0 {
				return f(v.QueueID, u)
			}
			return nil
		})
		switch {
		case errors.Is(err, base.ErrNotFound) && max(from, end) < e.Log.Min(): // retention has overtaken the scan
		case errors.Is(err, base.ErrCorrupt):
			e.Damage(err)
			isDamaged = true
			if from, err = e.Log.NextRecord(end, part.To); err != nil {
				return true, err
			}
		default:
			return isDamaged, err
		}
	}
	return isDamaged, nil
}
