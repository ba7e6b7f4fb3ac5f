package undo

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/archived"
	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/message"
)

// report says what comes back of the log and the archive together, and what does not.
func (p *plan) report(inArchive []archived.Deleted) (r archivewire.Restored) {
	back := slices.Clone(p.archive.Back)
	var before []archivewire.Part
	for _, id := range slices.Sorted(maps.Keys(p.log.Back)) {
		offsets := p.log.Back[id]
		back = append(back, archivewire.PartOf(id, int64(offsets.From), int64(offsets.To), ""))
		before = append(before, archivewire.PartOf(id, 0, int64(offsets.From), p.why))
	}
	r.Back = joinedParts(back)
	r.Gaps, r.Expired = without(p.archive.Gaps, r.Back), without(p.archive.Expired, r.Back)
	before = slices.DeleteFunc(before, func(part archivewire.Part) bool { // the archive may serve them
		first, _, err := p.env.Archive.QueueRange(p.Topic, part.QueueID)
		return err == nil && p.deletion == nil && int64(first) < part.To
	})
	r.Expired = append(without(before, slices.Concat(r.Back, r.Gaps, r.Expired)), r.Expired...)
	if p.deletion != nil {
		r.DeletedTimestamp = cmp.Or(p.deletion.Time, p.env.Now()) // a guessed deletion may have no time
	}
	r.Changes, r.Notes = p.changes(), p.notes(inArchive)
	return r
}

// changes describes what the restore does besides bringing messages back.
func (p *plan) changes() (list []string) {
	after := p.configFor(p.now)
	if p.deletion != nil && p.now != nil && !p.deletion.IsGuessed {
		list = append(list, "the newer topic keeps its messages, and gets the settings of the deleted one")
	}
	if hours := p.policyOf(&after).Hours; p.now != nil && hours != p.policyOf(p.now).Hours {
		list = append(list, fmt.Sprintf("the retention goes from %s to %s", hoursText(p.policyOf(p.now).Hours), hoursText(hours)))
	}
	if p.record.IsUnfinished {
		list = append(list, "an earlier restore is finished")
	}
	return list
}

func hoursText(hours int64) string {
	switch {
	case hours >= lifetime.ForEver:
		return "forever"
	case hours > 0 && hours%24 == 0:
		return fmt.Sprint(hours/24, "d")
	}
	return fmt.Sprint(hours, "h")
}

// notes describes what does not come back besides the offsets of the report.
func (p *plan) notes(inArchive []archived.Deleted) (list []string) {
	if p.refusal != nil {
		list = append(list, strings.TrimPrefix(p.refusal.Error(), ErrRefused.Error()+": "))
	}
	if p.log.IsDamaged {
		list = append(list, "the log is corrupt, and the messages of its corrupt records do not come back")
	}
	for _, d := range inArchive {
		if p.refusal == nil && d.ID != p.generation {
			list = append(list, fmt.Sprintf("the archive of the topic that was deleted at %s does not come back; gantry archive export --generation %s reads it",
				time.UnixMilli(d.Time).UTC().Format(time.RFC3339), d.ID))
		}
	}
	d := p.deletion
	if d == nil {
		return list
	}
	if d.IsGuessed {
		list = append(list, "the topic's settings and its groups' offsets are not known; set them with gantry topic update and gantry group seek")
	}
	if isLite(&d.Config) {
		list = append(list, "the messages come back in the topic's own queues, but not in its lite topics")
	}
	if d.IsStatic {
		list = append(list, "the mapping of the static topic does not come back")
	}
	if after := p.configFor(p.now); p.policyOf(&after).Hours > p.policyOf(&d.Config).Hours && p.now != nil {
		list = append(list, fmt.Sprintf("the deleted topic's retention of %s does not come back, because it could delete newer messages", hoursText(p.policyOf(&d.Config).Hours)))
	}
	return list
}

// skipped returns the groups that have gone past messages which come back, and that they had not consumed.
// It also counts the newer messages that a group has skipped because the deletion had taken its offsets.
func (p *plan) skipped(ctx context.Context, back []archivewire.Part) (all []archivewire.Skipped) {
	for _, group := range slices.Sorted(maps.Keys(p.record.Unread)) {
		s := archivewire.Skipped{Group: group, HadRetries: slices.Contains(p.record.Retrying, group)}
		missed := slices.Clone(back)
		if d := p.deletion; d != nil {
			for id, began := range d.Began[group] {
				missed = append(missed, archivewire.PartOf(id, int64(d.Ends[id]), began, ""))
			}
		}
		for _, part := range joinedParts(missed) {
			from, isUnread := p.record.Unread[group][part.QueueID]
			now, _ := p.env.Offsets.Query(group, p.Topic, part.QueueID)
			if from = max(from, part.From); !isUnread || from >= min(part.To, now) {
				continue
			}
			if stored := p.storeTime(ctx, part.QueueID, from); s.Messages == 0 || stored < s.FromTimestamp {
				s.FromTimestamp = stored
			}
			s.Messages += min(part.To, now) - from
		}
		if s.Messages > 0 {
			all = append(all, s)
		}
	}
	return all
}

// storeTime returns 0 if the message cannot be read, as in a dry run.
func (p *plan) storeTime(ctx context.Context, queueID int32, offset int64) int64 {
	if p.DryRun {
		return 0
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_ = p.env.Archive.Await(ctx, p.Topic, queueID, message.QueueOffset(offset))
	ms, _ := p.env.Archive.StoreTimeAt(p.Topic, queueID, message.QueueOffset(offset))
	return ms
}

// joinedParts sorts parts, joins those that touch, and drops the empty ones.
func joinedParts(parts []archivewire.Part) (joined []archivewire.Part) {
	slices.SortFunc(parts, func(a, b archivewire.Part) int {
		return cmp.Or(cmp.Compare(a.QueueID, b.QueueID), cmp.Compare(a.From, b.From))
	})
	for _, part := range parts {
		if last := len(joined) - 1; last >= 0 && joined[last].QueueID == part.QueueID && part.From <= joined[last].To {
			joined[last].To = max(joined[last].To, part.To)
		} else if part.From < part.To {
			joined = append(joined, part)
		}
	}
	return joined
}

// without returns the offsets of parts that none of the others has.
func without(parts, others []archivewire.Part) (rest []archivewire.Part) {
	byQueue := make(map[int32][]archivewire.Part)
	for _, o := range joinedParts(slices.Clone(others)) {
		byQueue[o.QueueID] = append(byQueue[o.QueueID], o)
	}
	for _, part := range parts {
		for _, o := range byQueue[part.QueueID] {
			if to := min(o.From, part.To); part.From < to {
				rest = append(rest, archivewire.PartOf(part.QueueID, part.From, to, part.Why))
			}
			part.From = max(part.From, o.To)
		}
		if part.From < part.To {
			rest = append(rest, part)
		}
	}
	return rest
}
