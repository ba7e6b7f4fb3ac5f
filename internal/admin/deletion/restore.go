package deletion

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/rpc/archivewire"
	"github.com/gantrymq/gantry/internal/rpc/ownreq"
	"github.com/gantrymq/gantry/remoting"
)

// RestoreTopic takes back a purge, a deletion or a shortened retention at one master. If there is
// nothing to bring back, the error is ErrNotFound.
func RestoreTopic(ctx context.Context, a *admin.Admin, addr string, req remoting.ArchiveRequest) (archivewire.Restored, error) {
	return ownreq.RestoreTopic.Call(ctx, a.InvokePatiently, addr, req)
}

// A Restoration is what comes back at one broker.
type Restoration struct {
	Broker admin.Broker
	archivewire.Restored
	// Nothing, unless it is nil, says why that is nothing.
	Nothing error
}

// RestoreEverywhere is RestoreTopic at the masters of some brokers. It asks all of them first, and changes
// nothing if one rejects or does not respond. If none has anything to bring back, the error is ErrNotFound.
//
// A broker that cannot restore any topic, such as RocketMQ, keeps the others from nothing. Its error
// comes with their results.
func RestoreEverywhere(ctx context.Context, a *admin.Admin, brokers []admin.Broker, req remoting.ArchiveRequest) ([]Restoration, error) {
	if err := admin.RequireMasters(brokers); err != nil {
		return nil, err
	}
	brokers = admin.Leaders(brokers)
	if len(brokers) > 1 && !req.DryRun {
		preview := req
		preview.DryRun = true
		if _, _, err := restoreAt(ctx, a, brokers, preview); err != nil {
			return nil, fmt.Errorf("no broker has changed anything; name the others to restore only those: %v", err) // not wrapped: there is no partial result
		}
	}
	all, unable, err := restoreAt(ctx, a, brokers, req)
	if err = errors.Join(err, unable); slices.ContainsFunc(all, func(r Restoration) bool { return r.Nothing == nil }) {
		return all, err
	}
	if err == nil {
		err = cmp.Or(admin.JoinDistinct(admin.Map(all, func(r Restoration) error { return r.Nothing })...), admin.NotFoundf("no broker is registered"))
	}
	return nil, err
}

// restoreAt returns the errors of the brokers that do not know the request apart from the others.
func restoreAt(ctx context.Context, a *admin.Admin, masters []admin.Broker, req remoting.ArchiveRequest) (all []Restoration, unable, err error) {
	asked, _ := admin.Gather(masters, func(b admin.Broker) ([]Restoration, error) {
		r, err := RestoreTopic(ctx, a, b.Addr, req)
		if err == nil && len(r.Back)+len(r.Changes) == 0 && r.DeletedTimestamp == 0 {
			err = admin.NotFoundf("no message of %s can be brought back", req.Topic)
		}
		return []Restoration{{b, r, err}}, nil
	})
	for _, r := range asked {
		switch {
		case r.Nothing == nil, errors.Is(r.Nothing, admin.ErrNotFound): // the topic may never have been on this broker
			all = append(all, r)
		case ownreq.IsUnknown(r.Nothing):
			unable = errors.Join(unable, r.Nothing)
		default:
			err = errors.Join(err, fmt.Errorf("broker %s: %w", cmp.Or(r.Broker.Name, r.Broker.Addr), r.Nothing))
		}
	}
	return all, unable, err
}

// RestoreCommand returns the command that takes back what was just done to a topic.
func RestoreCommand(topic string) string { return "gantry topic restore " + admin.ShellWord(topic) }

// SkippedIn sums up the groups that have gone past restored messages at any broker. They are sorted by name.
func SkippedIn(all []Restoration) (groups []archivewire.Skipped) {
	for _, r := range all {
		for _, s := range r.Skipped {
			i, found := slices.BinarySearchFunc(groups, s.Group, func(g archivewire.Skipped, name string) int { return cmp.Compare(g.Group, name) })
			if !found {
				groups = slices.Insert(groups, i, s)
				continue
			}
			groups[i].Messages, groups[i].FromTimestamp = groups[i].Messages+s.Messages, min(groups[i].FromTimestamp, s.FromTimestamp)
			groups[i].HadRetries = groups[i].HadRetries || s.HadRetries
		}
	}
	return groups
}

// SeekCommand returns the command with which a group reads the messages of a topic that it has skipped.
func SeekCommand(topic string, s archivewire.Skipped) string {
	to := "earliest"
	if s.FromTimestamp > 0 {
		to = time.UnixMilli(s.FromTimestamp).UTC().Format("2006-01-02T15:04:05.000Z")
	}
	return fmt.Sprintf("gantry group seek %s --topic %s --to %s", admin.ShellWord(s.Group), admin.ShellWord(topic), to)
}
