// Package deadletters lists, counts, exports, resends and purges the dead letters of a group.
package deadletters

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/catalog"
	"github.com/gantrymq/gantry/internal/admin/reading"
	"github.com/gantrymq/gantry/internal/messaging/metadata"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/internal/rpc/sharding"
	"github.com/gantrymq/gantry/internal/tools/msgtext"
	"github.com/gantrymq/gantry/message"
)

// A DeadLetter is a message that a group has given up on.
type DeadLetter struct {
	message.Ext
	Queue admin.QueueRef
	// Resent is when it was last resent, in ms, or 0, or ResentUnknown. Only Each sets it.
	Resent int64
}

// ResentUnknown says that a broker has not told whether a dead letter was resent.
const ResentUnknown = -1

// MessageGroup returns the message group of a dead letter, or "".
func MessageGroup(m *message.Ext) string { return sharding.GroupOf(m.Properties) }

// Reason returns why the consumer of a dead letter has failed, or "" if it has not told.
func Reason(m *message.Ext) string {
	reason, _ := m.Properties.Get(popwire.PropReason)
	return reason
}

// AppendTo appends d as a line of an export, in JSON or CSV.
func (d DeadLetter) AppendTo(dst []byte, isCSV bool) []byte {
	if isCSV {
		return AppendCSV(dst, d)
	}
	return append(msgtext.AppendJSON(dst, &d.Ext, false), '\n')
}

// List yields the dead letters that a group has when the sequence starts, resent or not,
// queue by queue. After the error of one broker it continues with the others.
func List(ctx context.Context, a *admin.Admin, group string, f reading.Filter) iter.Seq2[DeadLetter, error] {
	return listPart(ctx, a, group, f, func(q admin.Queue) admin.Queue { return q })
}

// listPart is List for a part of each queue.
func listPart(ctx context.Context, a *admin.Admin, group string, f reading.Filter, part func(admin.Queue) admin.Queue) iter.Seq2[DeadLetter, error] {
	return func(yield func(DeadLetter, error) bool) {
		queues, err := a.Queues(ctx, metadata.DLQTopic(group))
		if admin.IgnoreNotFound(err) != nil && !yield(DeadLetter{}, err) {
			return
		}
		for _, q := range queues {
			for m, err := range readLetters(ctx, a, part(q), f) {
				if !yield(DeadLetter{Ext: m, Queue: q.QueueRef}, err) {
					return
				}
			}
		}
	}
}

// readLetters is Read for a queue of dead letters. It yields each once, also if the broker copies them to the
// end of the queue meanwhile, or has both originals and copies after a crash.
func readLetters(ctx context.Context, a *admin.Admin, q admin.Queue, f reading.Filter) iter.Seq2[message.Ext, error] {
	return func(yield func(message.Ext, error) bool) {
		seen, lastDeath := make(map[message.PhysicalOffset]bool), int64(math.MaxInt64)
		for {
			for m, err := range reading.Read(ctx, a, q, f) {
				if err == nil && (seen[m.PhysicalOffset] || m.StoreTimestamp > lastDeath) {
					continue
				}
				seen[m.PhysicalOffset] = true
				if !yield(m, err) || err != nil {
					return
				}
			}
			now, err := a.QueuesAt(ctx, q.Addr, q.Topic)
			if admin.IgnoreNotFound(err) != nil {
				yield(message.Ext{}, err)
				return
			}
			i := slices.IndexFunc(now, func(n admin.Queue) bool { return n.QueueID == q.QueueID })
			mayBeMoved := i >= 0 && q.MinOffset < q.MaxOffset && now[i].MinOffset >= q.MaxOffset
			if !mayBeMoved {
				return
			}
			lastDeath = min(lastDeath, cmp.Or(q.LastTimestamp, lastDeath))
			q.MinOffset, q.MaxOffset = now[i].MinOffset, now[i].MaxOffset
		}
	}
}

// ByID returns the dead letter of a group with an offset id or a MessageID, or the dead letter
// of the message or retry with that offset id. Of several, it returns the newest.
func ByID(ctx context.Context, a *admin.Admin, group, id string) (DeadLetter, error) {
	shared := id
	switch m, err := reading.MessageByID(ctx, a, metadata.DLQTopic(group), id); {
	case err != nil:
	case m.Topic != metadata.DLQTopic(group): // a Java consumer that prints a message shows this offset id
		shared = admin.MessageID(&m)
	default:
		if q, err := reading.Locate(ctx, a, &m); err == nil {
			return DeadLetter{Ext: m, Queue: q}, nil
		}
	}
	// The id may name a broker that has moved or was replaced by its slave.
	var errs []error
	var newest DeadLetter
	var withheld int64
	for d, err := range List(ctx, a, group, reading.Filter{Withheld: &withheld}) {
		switch {
		case err != nil:
			errs = append(errs, err)
		case strings.EqualFold(d.MsgID(), id):
			return d, nil
		case admin.MessageID(&d.Ext) == shared && d.StoreTimestamp >= newest.StoreTimestamp:
			newest = d
		}
	}
	if newest.Topic != "" {
		return newest, nil
	}
	missing := admin.NotFoundf("group %q has no dead letter with id %q", group, id)
	if withheld > 0 {
		missing = admin.NotFoundf("group %q has no dead letter with id %q that this user may read; some are of a topic that is denied to the user", group, id)
	}
	return DeadLetter{}, cmp.Or(errors.Join(errs...), missing)
}

// CheckGroup is for a group without dead letters. It fails if all brokers say that they do not
// have the group. People name the topic in its place, and would believe that all is well.
func CheckGroup(ctx context.Context, a *admin.Admin, group string) error {
	copies, err := catalog.GroupCopies(ctx, a, group)
	if err == nil && len(catalog.Existing(copies)) == 0 {
		return admin.NotFoundf(`group %q does not exist, and has no such dead letters; "gantry deadletter list" names the groups that have some`, group)
	}
	return nil
}
