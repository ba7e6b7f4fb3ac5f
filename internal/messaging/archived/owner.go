package archived

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/archive"
)

// This file decides whether this broker's replica group owns its archive.
//
// A copy of a directory equals its original, so nothing in it can prove ownership. Instead each master draws a claim
// before its first write, saves it in the ledger, which its slaves copy, and adds it to the archive. It withdraws the
// group's earlier claims. While the archive has a foreign claim, no broker changes anything else there, until an
// operator names the owner.

const (
	// claimCheckInterval is how often a master lists the claims.
	claimCheckInterval = 4 * time.Second
	// gracePeriod is how long a master must see no foreign claim before it deletes anything. A running original needs that
	// long to notice that its copy has withdrawn its claim, and to make a new one.
	gracePeriod = 10 * time.Second
	// disputedPublishTimeout is how long a master in a dispute waits for its slaves to learn of a new claim. Together with
	// claimCheckInterval, it must stay well below the other broker's gracePeriod.
	disputedPublishTimeout = time.Second
	// maxClaims bounds the ledger. The notes of an older claim do not count.
	maxClaims = 1024
)

// ErrDisputed says that another broker uses the archive as its own.
var ErrDisputed = errors.New("the archive has no certain owner")

// An ownership is the result of a master's last check of the claims. It is replaced, and never changed.
type ownership struct {
	promotion uint64 // the value of Store.promotions for which it holds
	checkedAt time.Time
	// claim is this master's. It is in the ledger, and with isInArchive also in the archive.
	claim       string
	isInArchive bool
	// isReplicated reports whether the slaves have the claim, whatever has been changed since.
	isReplicated func(context.Context) bool
	isKnown      bool  // the claims have been listed since the promotion
	dispute      error // why this broker must not change the archive
	failure      error // why the last check is incomplete
	// graceEndsAt is when the grace period ends. It is zero while that has not begun.
	graceEndsAt time.Time
}

// ownership returns the zero value before the first check since the promotion.
func (s *Store) ownership() ownership {
	if st := s.lastOwnership.Load(); st != nil && st.promotion == s.promotions.Load() {
		return *st
	}
	return ownership{promotion: s.promotions.Load()}
}

// dispute returns why this master keeps its log and changes nothing in the archive, or nil.
func (s *Store) dispute() error {
	if !s.env.IsMaster() {
		return nil
	}
	return s.ownership().dispute
}

// mayErase reports whether this broker may delete from the archive for good. A copy of a directory cannot tell at
// first that its original runs, and would delete the original's messages. So a recent check must have found no foreign
// claim, and that check must be from after the grace period.
func (s *Store) mayErase() bool {
	st := s.ownership()
	isOwner := st.dispute == nil && st.failure == nil && time.Since(st.checkedAt) < gracePeriod
	graceIsOver := !st.graceEndsAt.IsZero() && !st.checkedAt.Before(st.graceEndsAt)
	return isOwner && graceIsOver && s.env.MayWrite()
}

// checkOwner returns nil if this master's group owns the archive; the caller also asks Env.MayWrite. It refreshes the
// ownership if the last result is too old.
func (s *Store) checkOwner(ctx context.Context) error {
	if !s.claiming.Acquire(ctx.Done()) {
		return ctx.Err()
	}
	defer s.claiming.Release()
	st := s.ownership()
	interval := time.Since(st.checkedAt)
	isRetryDue := st.failure != nil && interval >= archive.RetryAfter
	if interval >= claimCheckInterval || isRetryDue {
		before := st.dispute
		st.failure = s.refreshOwnership(ctx, &st)
		st.checkedAt = time.Now()
		s.lastOwnership.Store(&st)
		if before != nil && st.dispute == nil {
			s.env.Log.Info("this broker owns its archive again")
			s.viewEpoch.Add(1)
			s.errors.forget(func(_ string, err error) bool { return errors.Is(err, ErrDisputed) })
		}
	}
	return cmp.Or(st.dispute, st.failure)
}

// awaitOwner is checkOwner for an operator's request, which waits for the slaves to have a new claim.
func (s *Store) awaitOwner(ctx context.Context) error {
	for {
		if err := s.checkOwner(ctx); !isDelay(err) || !base.Sleep(ctx, archive.RetryAfter) {
			return err
		}
	}
}

// refreshOwnership lists the claims, makes this master's if the archive lacks it, and withdraws those of the group's
// old masters. It updates st: a dispute is a result, and no error. The caller holds s.claiming.
func (s *Store) refreshOwnership(ctx context.Context, st *ownership) error {
	if err := s.env.CheckShared(); err != nil {
		st.isKnown, st.dispute = true, err
		return nil
	}
	register, isNew, err := s.groupRegister(ctx)
	if err != nil {
		return err
	}
	if !s.env.IsShared { // a copy of the directory has a copy of the archive
		st.isKnown, st.dispute, st.graceEndsAt = true, nil, cmp.Or(st.graceEndsAt, time.Now())
		return nil
	}
	active, dismissed, err := register.List(ctx)
	if err != nil {
		return err
	}
	switch successor, err := s.rankClaims(ctx, register, active); {
	case err != nil:
		return err
	case successor != "":
		st.isKnown, st.graceEndsAt = true, time.Time{}
		st.dispute = fmt.Errorf("%w: another site has taken over, with %s. This broker changes nothing in %s, and becomes a slave when it reaches a controller",
			ErrDisputed, s.describeClaims(ctx, register, []string{successor}), s.env.Objects)
		return nil
	}
	if err := s.discardMissedClaims(ctx, register, active); err != nil {
		return err
	}
	st.isKnown, st.dispute = true, nil
	isDismissed := slices.ContainsFunc(dismissed, s.ledger.Has)
	if isDismissed {
		st.dispute, st.graceEndsAt = s.errDisputed("an operator has named another broker as its owner"), time.Time{}
		if slices.Contains(active, st.claim) {
			return register.Withdraw(ctx, st.claim)
		}
		return nil
	}
	foreign := slices.DeleteFunc(slices.Clone(active), s.isGroupClaim)
	if len(foreign) > 0 {
		st.dispute, st.graceEndsAt = s.errDisputed("it is also used by "+s.describeClaims(ctx, register, foreign)), time.Time{}
	}
	if !slices.Contains(active, st.claim) {
		st.graceEndsAt = time.Time{}
		if err := s.makeClaim(ctx, register, st, foreign); err != nil {
			return err
		}
	}
	st.isInArchive = true
	for _, id := range active {
		if id == st.claim || !s.isGroupClaim(id) {
			continue
		}
		// The broker of that claim may still run, and notices this one only when its claim is gone. If the withdrawal fails,
		// copies continue, but the grace period does not begin.
		if err := register.Withdraw(ctx, id); err != nil {
			if ctx.Err() != context.Canceled { // a stop is no failure of the archive
				s.fail("", err)
			}
			return nil
		}
	}
	if st.dispute == nil && st.graceEndsAt.IsZero() {
		st.graceEndsAt = time.Now()
		if !isNew { // no other directory can know a new group
			st.graceEndsAt = st.graceEndsAt.Add(gracePeriod)
		}
	}
	return nil
}

// isGroupClaim reports whether a claim is this master's or one of its predecessors'.
func (s *Store) isGroupClaim(claim string) (is bool) {
	s.ledger.use(func(c *ledgerContent) { is = slices.Contains(c.Claims, claim) || c.Member.Obsolete[claim] != "" })
	return is
}

func (s *Store) errDisputed(why string) error {
	return fmt.Errorf("%w: %s. This broker keeps its log, and changes nothing in %s. If a copy runs, stop it. Run gantry admin ownArchive -b ADDRESS for the broker that stays",
		ErrDisputed, why, s.env.Objects)
}

// describeClaims names the brokers for an operator, as far as their claims can be read.
func (s *Store) describeClaims(ctx context.Context, register archive.Register, ids []string) string {
	var names []string
	for _, id := range ids[:min(len(ids), 3)] {
		name := "the broker with the claim " + id
		if c, err := register.Read(ctx, id); err == nil {
			name = fmt.Sprintf("the broker at %s with the directory %s, since %s", c.Address, c.Dir, time.UnixMilli(c.Time).UTC().Format(time.RFC3339))
			if c.Address == s.env.Address && c.Dir == s.Dir() {
				name += " (probably this broker, before a snapshot was put back)"
			}
		}
		names = append(names, name)
	}
	return strings.Join(names, ", and ")
}

// registerName returns the name of the directory with the group's claims. A restored broker has a group of its own.
func (g *groupLedger) registerName() string {
	if g.RestoredAt == 0 {
		return g.Group
	}
	return fmt.Sprint(g.Group, "-", g.RestoredAt)
}

func (s *Store) registerOf(name string) archive.Register {
	return archive.Register{Objects: s.env.Objects, Broker: settings.BrokerName.Of(s.env.Settings()), Group: name}
}

// groupRegister returns the register of the group's claims, and gives the group a name if it has none. isNew says that
// no other directory can have that name.
func (s *Store) groupRegister(ctx context.Context) (_ archive.Register, isNew bool, err error) {
	restoredAt, err := s.RestoredAt()
	if err != nil {
		return archive.Register{}, false, err
	}
	var name string
	s.ledger.use(func(c *ledgerContent) {
		if c.Group != "" && c.RestoredAt == restoredAt {
			name = c.registerName()
		}
	})
	if name != "" {
		return s.registerOf(name), false, nil
	}
	group, isNew, err := s.chooseGroup(ctx, restoredAt)
	if err != nil {
		return archive.Register{}, false, err
	}
	s.ledger.use(func(c *ledgerContent) {
		c.Group, c.RestoredAt, c.Claims = group, restoredAt, nil
		name = c.registerName()
	})
	return s.registerOf(name), isNew, nil
}

// chooseGroup returns the name of the group for a directory whose ledger has none. That may be a copy of
// another. The name comes from its generations, so that all directories which share a generation see each
// other's claims.
func (s *Store) chooseGroup(ctx context.Context, restoredAt int64) (group string, isNew bool, _ error) {
	var all, unnamed []archive.Generation
	for _, t := range s.archivedTopics() {
		if archive.IsID(t.generation.ID) {
			all = append(all, t.generation)
		}
	}
	for _, d := range s.deletions() {
		all = append(all, s.generationOf(d.Topic, d.ID))
	}
	slices.SortFunc(all, func(a, b archive.Generation) int { return strings.Compare(a.ID, b.ID) })
	for _, g := range all {
		d, err := g.Describe(ctx)
		isOfOriginal := err == nil && d.Created < restoredAt
		if archive.IsDamage(err) || isOfOriginal {
			continue
		}
		if err == nil && d.Group == "" && s.env.IsShared {
			if d.Group, err = g.Adopt(ctx, ""); d.Group == "" {
				unnamed = append(unnamed, g)
			}
		}
		if err != nil {
			return "", false, err
		}
		if group == "" && archive.IsID(d.Group) {
			group = d.Group
		}
	}
	isNew = group == "" && len(unnamed) == 0
	group = cmp.Or(group, archive.NewID())
	// Of two directories that do this at once, the later one takes the other's name at their first common generation.
	for _, g := range unnamed {
		named, err := g.Adopt(ctx, group)
		if err != nil {
			return "", false, err
		}
		group = cmp.Or(named, group)
	}
	return group, isNew, nil
}

// group returns the name of the group, once a master has checked the claims.
func (s *Store) group() (name string) {
	s.ledger.use(func(c *ledgerContent) { name = c.Group })
	return name
}

// makeClaim saves a claim in the ledger, and then adds it to the archive. If this master's claim has gone from there,
// another broker knows it as one of its own and has withdrawn it. The master then draws a new one.
func (s *Store) makeClaim(ctx context.Context, register archive.Register, st *ownership, foreign []string) error {
	if st.claim == "" || st.isInArchive {
		id, wait := archive.NewID(), requestTimeout
		if len(foreign) > 0 {
			wait = disputedPublishTimeout
		}
		publishing, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		if err := s.publishLedger(publishing, func(c *ledgerContent) {
			c.Claims = append(slices.Clone(c.Claims[max(len(c.Claims)+1-maxClaims, 0):]), id)
			c.Writer = s.writer()
		}); err != nil {
			s.ledger.use(func(c *ledgerContent) {
				c.Claims = slices.DeleteFunc(c.Claims, func(other string) bool { return other == id })
			})
			return err
		}
		st.claim, st.isInArchive, st.isReplicated = id, false, s.env.MarkChanges()
	}
	// A master that the controller has replaced, and that does not know it yet, must not dispute its successor's archive.
	// Such a master cannot get the acks of the in-sync set, so the claim waits for them. But a broker without controllers
	// is no successor, and begins to erase unless it sees this claim soon.
	isControlled := settings.ControllerMode.Of(s.env.Settings())
	mayBeReplaced := isControlled && !st.isReplicated(ctx) && !areUncontrolled(ctx, register, foreign)
	if mayBeReplaced {
		return errAwaitsSlaves
	}
	c := archive.Claim{ID: st.claim, Address: s.env.Address, Dir: s.Dir(), Time: s.env.Now(), Uncontrolled: !isControlled}
	if sites := s.env.Sites(); sites.Home != "" && len(foreign) == 0 { // no epoch may outrank a claim that disputes
		c.Site, c.Epoch = sites.Home, sites.Epoch
	}
	s.ledger.use(func(l *ledgerContent) { c.Earlier = slices.Clone(l.Claims[:max(slices.Index(l.Claims, st.claim), 0)]) })
	return register.Add(ctx, c)
}

// areUncontrolled reports whether there are claims, and each is known to be of a master without controllers.
func areUncontrolled(ctx context.Context, register archive.Register, ids []string) bool {
	return len(ids) > 0 && !slices.ContainsFunc(ids, func(id string) bool {
		c, err := register.Read(ctx, id)
		return err != nil || !c.Uncontrolled
	})
}

// errAwaitsSlaves delays the first write of a master. It is no failure of the archive.
var errAwaitsSlaves = errors.New("the archive is not written until the slaves know this master's claim; try again")

// isDelay reports whether an error only delays a write, which a later pass repeats.
func isDelay(err error) bool {
	return errors.Is(err, errAwaitsSlaves) || errors.Is(err, archive.ErrUnlisted)
}

// publishLedger changes and saves the ledger on a master. It waits for the slaves, but succeeds without their acks.
func (s *Store) publishLedger(ctx context.Context, change func(*ledgerContent)) error {
	saved := false
	err := s.env.Administer(ctx, func() error {
		err := s.ledger.change(change)
		saved = err == nil
		return err
	})
	if saved {
		return nil
	}
	return err
}

// discardMissedClaims is for a promoted slave, which may have missed the last claims of its master. If one claim in
// the archive lists all others as earlier, a single master has made them. There is then no dispute, and the unknown
// claims are withdrawn. Their notes never count: they are changes that the failover has lost, or those of a copy.
func (s *Store) discardMissedClaims(ctx context.Context, register archive.Register, active []string) error {
	followed := false
	s.ledger.use(func(c *ledgerContent) { followed = c.Member.Followed })
	if !followed {
		return nil
	}
	unknown, isOneChain := slices.DeleteFunc(slices.Clone(active), s.ledger.Has), false
	for _, id := range unknown {
		c, err := register.Read(ctx, id)
		if err != nil && !archive.IsDamage(err) {
			return err
		}
		isOutsideChain := func(other string) bool { return other != id && !slices.Contains(c.Earlier, other) }
		followsAllOthers := err == nil && !slices.ContainsFunc(active, isOutsideChain)
		isOneChain = isOneChain || followsAllOthers
	}
	s.ledger.use(func(c *ledgerContent) { // the claim that follows saves it, or withdrawObsolete
		for _, id := range unknown {
			if isOneChain {
				c.noteObsolete(id)
			}
		}
		c.Member.Followed = false
	})
	return nil
}

// watchClaims checks the claims while a pass takes long, so that a copy is noticed within its grace period.
func (s *Store) watchClaims(ctx context.Context) {
	if s.ownership().isKnown && s.env.MayWrite() && (s.InUse() || len(s.deletions()) > 0) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		_ = s.checkOwner(ctx) // the next pass reports it
	}
}

// withdrawObsolete withdraws the claims in memberLedger.Obsolete. The present master would take them for foreign.
// So would a check that has listed one just before it is withdrawn and forgotten, which is why none may run meanwhile.
func (s *Store) withdrawObsolete(ctx context.Context) error {
	var obsolete map[string]string
	s.ledger.use(func(c *ledgerContent) { obsolete = maps.Clone(c.Member.Obsolete) })
	if len(obsolete) == 0 {
		return nil
	}
	if !s.claiming.Acquire(ctx.Done()) {
		return ctx.Err()
	}
	defer s.claiming.Release()
	for _, id := range slices.Sorted(maps.Keys(obsolete)) {
		if !s.ledger.Has(id) {
			if err := s.registerOf(obsolete[id]).Withdraw(ctx, id); err != nil {
				return err
			}
		}
		if err := s.ledger.change(func(c *ledgerContent) { delete(c.Member.Obsolete, id) }); err != nil {
			return err
		}
	}
	return nil
}

// Own names this master's group as the owner of its archive, and describes the brokers that are
// dismissed. They stay so after a restart.
func (s *Store) Own(ctx context.Context) (dismissed string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if dismissed, err = s.dismissForeignClaims(ctx); err != nil {
		return "", err
	}
	defer s.TopicsChanged()
	if err := s.awaitOwner(ctx); err != nil {
		return dismissed, err
	}
	return dismissed, s.removeForeignNotes(ctx)
}

// dismissForeignClaims dismisses the foreign claims, and readmits those of this group.
func (s *Store) dismissForeignClaims(ctx context.Context) (names string, err error) {
	if !s.claiming.Acquire(ctx.Done()) {
		return "", ctx.Err()
	}
	defer s.claiming.Release()
	st := s.ownership()
	st.checkedAt = time.Time{}
	s.lastOwnership.Store(&st)
	register, _, err := s.groupRegister(ctx)
	if err != nil {
		return "", err
	}
	active, dismissed, err := register.List(ctx)
	foreign := slices.DeleteFunc(active, s.ledger.Has)
	for _, id := range foreign {
		err = cmp.Or(err, register.Dismiss(ctx, id))
	}
	for _, id := range dismissed {
		if err == nil && s.ledger.Has(id) {
			err = register.Readmit(ctx, id)
		}
	}
	if err != nil || len(foreign) == 0 {
		return "", err
	}
	names = s.describeClaims(ctx, register, foreign)
	s.env.Log.Warn("an operator has named this broker as the owner of its archive", "dismissed", names)
	return names, nil
}
