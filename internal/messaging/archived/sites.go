package archived

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gantrymq/gantry/internal/messaging/lifetime"
	"github.com/gantrymq/gantry/internal/rpc/sitewire"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
	"github.com/gantrymq/gantry/message"
)

// This file has the rules for an archive that two sites share. A promoted standby may lack hours of the log and of the
// tables, and the former home may run on without knowing of the promotion.

const (
	// standbyPatience is how long a deletion waits for the standby before that is shown as a hold.
	standbyPatience = time.Minute
	// probeInterval is how often a member of the standby looks for its master's claim.
	probeInterval = 30 * time.Second
)

// Site returns this broker's siteName.
func (s *Store) Site() string { return settings.BrokerSite.Of(s.env.Settings()) }

// A barrier is the master's state at the moment when a deletion became due. The deletion waits until the standby has
// that log and a later version of the tables. A standby that is away or was promoted acknowledges no later version, so
// its old master deletes nothing.
type barrier struct {
	cause   any // comparable
	epoch   int32
	version int64
	logEnd  message.PhysicalOffset
	since   int64 // ms since 1970
}

// standbyWaits is what the barriers of all queues have in common.
type standbyWaits struct {
	needsVersion atomic.Bool // a barrier waits for a version that the master has not published

	mu     sync.Mutex
	oldest barrier // of those that the standby had not passed when they were last checked
}

// standbyHasPassed reports whether a deletion need not wait for the standby. It sets b at the first call for a cause.
func (s *Store) standbyHasPassed(b *barrier, cause any) bool {
	sites := s.env.Sites()
	if b.cause != cause || b.epoch != sites.Epoch || len(sites.Standbys()) == 0 {
		_, end := s.Store.Range()
		*b = barrier{cause, sites.Epoch, sites.Version + 1, end, s.env.Now()}
	}
	if len(sites.Lacking(b.logEnd, b.version)) == 0 {
		return true
	}
	w := &s.standbyWaits
	if b.version > sites.Version {
		w.needsVersion.Store(true)
		s.idle.noteActivity()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.oldest.epoch != b.epoch || len(sites.Lacking(w.oldest.logEnd, w.oldest.version)) == 0 {
		w.oldest = *b
	}
	return false
}

// passedByStandby returns the deletions that need not wait for the standby. Each has its own barrier, or a steady
// flow of them would keep all waiting. The caller holds s.undoing.
func (s *Store) passedByStandby(due []deletion) (passed []deletion) {
	barriers := make(map[string]barrier)
	for _, d := range due {
		b := s.deletionBarriers[d.ID]
		if s.standbyHasPassed(&b, fmt.Sprint(d.Time, d.Undone)) {
			passed = append(passed, d)
		}
		barriers[d.ID] = b
	}
	s.deletionBarriers = barriers
	return passed
}

// publishForStandby publishes one version of the tables for all new barriers.
func (s *Store) publishForStandby(ctx context.Context) {
	if s.standbyWaits.needsVersion.Swap(false) {
		_ = s.env.Administer(ctx, func() error { return nil }) // a barrier asks again if it has not got its version
	}
}

// StandbyHolds returns a hold while a compaction or a deletion waits for the standby. It keeps nothing of the log.
func (s *Store) StandbyHolds() []lifetime.Hold {
	s.standbyWaits.mu.Lock()
	b := s.standbyWaits.oldest
	s.standbyWaits.mu.Unlock()
	sites, overdue := s.env.Sites(), s.env.Now()-b.since-standbyPatience.Milliseconds()
	var names, members []string
	for _, id := range sites.Lacking(b.logEnd, b.version) {
		names, members = append(names, sites.Sites[id]), append(members, fmt.Sprintf("broker id %d in %s", id, sites.Sites[id]))
	}
	if len(members) == 0 || overdue <= 0 || b.epoch != sites.Epoch || !s.env.IsMaster() {
		return nil
	}
	slices.Sort(names)
	return []lifetime.Hold{{
		Kind: lifetime.Standby, Who: strings.Join(slices.Compact(names), " "), From: b.logEnd, Since: b.since, Overdue: overdue,
		Why: "these replicas have not caught up with the master: " + strings.Join(members, ", "),
	}}
}

// rankClaims compares this master with the unknown masters of other sites, by their epochs. The claim of an earlier one
// becomes obsolete. A later one is returned as the successor.
//
// A home that is cut off still has its in-sync set. Without this rule it would renew its claim, and so stop the
// archiving of the promoted site for as long as it runs. But a master that its controllers still name has no successor.
// The later claim is then that of a copy under other controllers, as in a rehearsal, and is disputed.
func (s *Store) rankClaims(ctx context.Context, register archive.Register, active []string) (successor string, _ error) {
	sites := s.env.Sites()
	if sites.Home == "" {
		return "", nil
	}
	for _, id := range slices.DeleteFunc(slices.Clone(active), s.isGroupClaim) {
		switch c, err := register.Read(ctx, id); {
		case ignoreDamage(err) != nil:
			return "", err
		case err != nil || !sitewire.IsOutside(c.Site, sites.Home):
		case c.Epoch > sites.Epoch && !sites.IsConfirmed:
			return id, nil
		case c.Epoch < sites.Epoch:
			s.ledger.use(func(c *ledgerContent) { c.noteObsolete(id) })
		}
	}
	return "", nil
}

var errMayBeReplaced = errors.New("this master does not reach the controllers, so the standby site may have been promoted; try again when it does")

// checkMayHide rejects a note that hides messages while this master may have been replaced. Its successor trusts the
// note, and may have archived other messages at those offsets.
func (s *Store) checkMayHide(n archive.Note) error {
	if sites := s.env.Sites(); (n.Kind == archive.Purged || n.Kind == archive.Lost) && len(sites.Standbys()) > 0 && !sites.IsConfirmed {
		return errMayBeReplaced
	}
	return nil
}

// probeAsStandby reports an archive that this member could not continue after a promotion. As a rule nobody reads at
// the standby, so nothing else would show that in time. A master saves its claim before it adds it to the archive, so
// only the second failure in a row counts.
func (p *pass) probeAsStandby(ctx context.Context) {
	var err error
	if p.isStandbySite(p.Site()) && p.InUse() {
		err = p.findMastersClaim(ctx)
	}
	if err != nil && p.probeHasFailed {
		p.fail("", err)
	}
	p.probeHasFailed = err != nil
}

func (s *Store) isStandbySite(site string) bool { return sitewire.IsOutside(site, s.env.Sites().Home) }

// findMastersClaim fails unless the archive has the last claim that this member knows, or one that it has missed.
func (s *Store) findMastersClaim(ctx context.Context) error {
	known := s.ledger.IDs()
	if err := s.env.CheckShared(); err != nil || len(known) == 0 {
		return err
	}
	var name string
	s.ledger.use(func(c *ledgerContent) { name = c.registerName() })
	ctx, cancel := context.WithTimeout(ctx, probeInterval)
	defer cancel()
	active, _, err := s.registerOf(name).List(ctx)
	isCurrent := func(id string) bool { return !slices.Contains(known[:len(known)-1], id) }
	if err == nil && !slices.ContainsFunc(active, isCurrent) {
		return fmt.Errorf("%s is missing the master's claim, so it is not the archive that the master writes; set archiveLocation to a place that both sites share", s.env.Objects)
	}
	return err
}
