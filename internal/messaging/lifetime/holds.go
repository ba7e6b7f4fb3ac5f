package lifetime

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
)

const (
	// shownPerKind bounds the result of Holds. Each popped topic of each group may have a hold.
	shownPerKind = 5
	// A result of Holds is reused for reportReuse times as long as it took to compute. With very many offsets that takes
	// seconds, and each scrape asks for it.
	reportReuse = 10
)

// report is the last result of Holds.
type report struct {
	sync.Mutex // held while the components are asked
	holds      []Hold
	validUntil time.Time
}

// KeepFrom implements store.Options.KeepFrom. The store adds its own needs.
func (k *Keeper) KeepFrom() message.PhysicalOffset {
	holds := k.componentHolds()
	k.warnOfUnread(holds)
	return Oldest(holds)
}

// Holds returns the oldest few holds of each kind with their times, the oldest first, and then those
// on the archive. The caller must not change them.
func (k *Keeper) Holds() []Hold {
	r := &k.report
	r.Lock()
	defer r.Unlock()
	if began := time.Now(); !began.Before(r.validUntil) {
		r.holds = append(k.describeHolds(), k.env.OnArchive()...)
		r.validUntil = time.Now().Add(reportReuse * time.Since(began))
	}
	return r.holds
}

func (k *Keeper) describeHolds() (shown []Hold) {
	all, timersWaitSince := k.storeHolds()
	all = append(all, k.componentHolds()...)
	base.SortFunc(all, func(a, b Hold) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Group, b.Group), cmp.Compare(a.Who, b.Who))
	})
	first, end := k.env.Store.Range()
	ofKind, now := make(map[Kind]int), k.env.Now()
	for _, h := range all {
		ofKind[h.Kind]++
		if ofKind[h.Kind] > shownPerKind || h.From >= end {
			continue
		}
		from := max(h.From, first)
		stored, expires := k.env.Store.TimesAt(from)
		// A timer is copied only when its file is about to be deleted, which may be hours after it
		// has expired, or before that for a full disk.
		if h.Kind == Timers && h.From != Unknown {
			expires = timersWaitSince
		}
		h.Since, h.Bytes = stored, int64(end-from)
		if expires > 0 {
			h.Overdue = max(now-expires, 0)
		}
		shown = append(shown, h)
	}
	return shown
}

// componentHolds returns all holds but those of the store.
func (k *Keeper) componentHolds() []Hold {
	retries := slices.DeleteFunc(k.RetryHolds(), func(h Hold) bool { return k.isCopied(h.Topic) })
	holds := slices.Concat(k.unreadHolds(), retries, k.masterHolds(), k.env.InFlight())
	for _, source := range k.env.Sources {
		holds = append(holds, source()...)
	}
	return holds
}

// isCopied reports whether a topic is copied into the archive. The archive then holds the log until it has the
// messages, and no other hold is needed for them.
func (k *Keeper) isCopied(topic string) bool {
	config, ok := k.env.Topics.Get(topic)
	return ok && k.env.IsCopied(config)
}

// storeHolds names the store's own needs. It also returns store.Needs.TimersWaitSince.
func (k *Keeper) storeHolds() (holds []Hold, timersWaitSince int64) {
	needs, err := k.env.Store.Needs()
	timers := Hold{Kind: Timers, From: needs.Timers}
	if err != nil {
		timers.From, timers.Why = Unknown, err.Error()
	}
	return []Hold{
		timers,
		{Kind: Delayed, From: needs.Delayed},
		{Kind: Replicas, From: needs.Unreplicated},
		{Kind: Dispatch, From: needs.Undispatched},
	}, needs.TimersWaitSince
}
