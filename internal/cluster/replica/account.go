package replica

import (
	"context"
	"slices"
)

// An Account comes with the offsets of a former master that still knows its own groups. It says whose groups those are.
type Account struct {
	// Runs are those of its Lineage, with its own as the last.
	Runs []string `json:"runs"`
	// Epoch is that of its last Step.
	Epoch int32 `json:"epoch,omitempty"`
	// Saves is its own count; see versionContent.
	Saves int64 `json:"saves,omitempty"`
	// Awaits are its own predecessors.
	Awaits []Predecessor `json:"awaits,omitempty"`
}

// account returns nil unless the content is that of a former master.
func (c versionContent) account() *Account {
	if c.Run == "" {
		return c.Account
	}
	a := &Account{Epoch: c.Lineage.last().Epoch, Saves: c.Saves, Awaits: c.Predecessors}
	for _, s := range c.Lineage {
		a.Runs = append(a.Runs, s.Run)
	}
	a.Runs = slices.Compact(a.Runs)
	return a
}

// accountFor is account, but nil for a successor without predecessors.
func (c versionContent) accountFor(successor VersionResponse) *Account {
	if len(successor.Predecessors) == 0 {
		return nil
	}
	return c.account()
}

// keepOwnGroups is called before a starting master takes a slave's tables. If it is a former master, nobody else may
// know the groups that have begun at it. So it keeps them as lost groups, and returns its account of them.
// It would otherwise wait for itself to return.
func (n *Node) keepOwnGroups(ctx context.Context, slave Peer, theirs VersionResponse, common offset) (*Account, error) {
	own := n.version.content().account()
	if own == nil || theirs.Saves == 0 { // a slave that does not count cannot show that this disk has gone back
		return nil, nil
	}
	if fits, err := n.env.Broker.KeepOffsets(ctx, slave, common); !fits {
		return nil, err
	}
	return own, nil
}

// uncovered returns those predecessors of the master with this lineage whose groups the account may lack. A nil one lacks all.
func (a *Account) uncovered(all []Predecessor, master Lineage, mode protocol) []Predecessor {
	return slices.DeleteFunc(slices.Clone(all), func(p Predecessor) bool {
		if p.Run != "" {
			return a.coversRun(p)
		}
		return mode == classic && a.coversMissed(master)
	})
}

// ownRun returns "" if there is none.
func (a *Account) ownRun() string {
	if a == nil || len(a.Runs) == 0 {
		return ""
	}
	return a.Runs[len(a.Runs)-1]
}

// coversRun reports whether the account has all groups of a predecessor that has a Run.
func (a *Account) coversRun(p Predecessor) bool {
	switch a.ownRun() {
	case "":
		return false
	case p.Run: // an older snapshot of that master lacks the groups that have begun since
		return a.Saves >= p.Saves
	}
	// A master that is elected again goes on with its run, of which its earlier successor knows no more.
	return slices.Contains(a.Runs, p.Run) && a.Epoch >= p.Epoch && !slices.ContainsFunc(a.Awaits, p.isSameAs)
}

// coversMissed reports whether the account has the groups of all masters that a classic one has missed. Such
// a master shows itself by its run. It must have heard of all others.
func (a *Account) coversMissed(master Lineage) bool {
	isMissed := func(p Predecessor) bool { return !master.hasRun(p.Run) }
	return a.ownRun() != "" && !master.hasRun(a.ownRun()) && !slices.ContainsFunc(a.Awaits, isMissed)
}
