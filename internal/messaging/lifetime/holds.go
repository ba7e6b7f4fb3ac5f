package lifetime

import (
	"slices"
	"sync"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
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

// PrepareDeletion implements store.Options.Limits. It returns the Limits, and saves the offsets on which they rest.
//
// Messages may go seconds after they were consumed, expired ones on any disk. With the older offsets that a crash
// leaves, their group would look forgotten; see wasLeftBehind.
func (k *Keeper) PrepareDeletion() store.Limits {
	l := k.Limits()
	_ = k.env.Offsets.Save() // a full disk may need the space before it can take the file
	return l
}

// Limits sums up what the broker keeps of the log. The store adds its own needs.
func (k *Keeper) Limits() store.Limits {
	holds := k.componentHolds()
	k.warnOfUnread(holds)
	l := k.followMaster(limitsOf(holds), holds)
	l.CoversDelayed = k.goesByMaster()
	if k.env.IsMaster() {
		l.Move = k.env.Due
	}
	return l
}

// limitsOf sums up holds by when they give way.
func limitsOf(holds []Hold) store.Limits {
	from := [...]message.PhysicalOffset{Never: Nothing, WhenCopied: Nothing, WhenShort: Nothing, AtExpiry: Nothing}
	for _, h := range holds {
		yield := h.Kind.Yield()
		from[yield] = min(from[yield], max(h.From, 0))
	}
	return store.Limits{
		Wanted: min(from[Never], from[WhenShort]), Needed: from[Never], Unexpired: min(from[Never], from[AtExpiry]), Movable: from[WhenCopied],
	}
}

// shortage returns that of the fullest disk of the in-sync set.
func (k *Keeper) shortage() store.Shortage {
	worst, _ := k.env.Store.Shortage() // the pass reports a disk that cannot be measured
	k.slaves.mu.Lock()
	defer k.slaves.mu.Unlock()
	for _, r := range k.slaves.reports {
		if time.Since(r.at) < slaveDiskValidity {
			worst = worst.Join(r.Shortage)
		}
	}
	return worst
}

// Holds returns the oldest few holds of each kind with their times, the oldest first, and then those
// on the archive. The caller must not change them.
func (k *Keeper) Holds() []Hold {
	r := &k.report
	r.Lock()
	defer r.Unlock()
	if began := time.Now(); !began.Before(r.validUntil) {
		r.holds = append(k.describeHolds(), k.env.OnArchive()...)
		r.validUntil = time.Now().Add(base.Rest(began, reportReuse))
	}
	return r.holds
}

func (k *Keeper) describeHolds() (shown []Hold) {
	all, timersWaitSince := k.storeHolds()
	all = append(all, k.componentHolds()...)
	slices.SortFunc(all, byPosition)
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
		if expires > 0 && h.Kind.Yield() != AtExpiry {
			h.Overdue = max(now-expires, 0)
		}
		shown = append(shown, h)
	}
	return shown
}

// componentHolds returns all holds but those of the store.
func (k *Keeper) componentHolds() []Hold {
	retries := slices.DeleteFunc(k.RetryHolds(), func(h Hold) bool { return k.isCopied(h.Topic) })
	holds := slices.Concat(retries, k.env.InFlight(), k.restoreHolds())
	for _, source := range k.env.Sources {
		holds = append(holds, source()...)
	}
	if !k.env.IsMaster() {
		return k.slaveHolds(holds)
	}
	return append(holds, k.groupHolds()...)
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
