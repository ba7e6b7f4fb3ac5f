package convert

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/gantrymq/gantry/internal/base"
	"github.com/gantrymq/gantry/internal/tools/dledger"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// member is a source, and the end of its DLedger log.
type member struct {
	*source
	last     dledger.Entry
	lastFile int // the file that holds last
	votes    int
}

// choose returns the source to convert. Among the members of a group it is the one that Raft
// would elect: if a majority is given, that one has every committed entry.
func choose(ctx context.Context, sources []*source) (*source, error) {
	if len(sources) == 1 {
		judgeMajority(sources[0], 1)
		return sources[0], nil
	}
	report := sources[0].report
	var members []member
	for i, s := range sources {
		if !s.isDLedger() {
			return nil, fmt.Errorf("%s has no DLedger log; several sources must be replicas of one DLedger group", s.dir)
		}
		if twin := slices.IndexFunc(members, func(m member) bool { return m.id() == s.id() }); twin >= 0 {
			return nil, fmt.Errorf("%s and %s are both replica %s; name each replica of one group once", members[twin].dir, s.dir, s.id())
		}
		s.store.Progress(store.Progress{Step: "comparing the replicas", Done: int64(i), Total: int64(len(sources)), Unit: "replicas"})
		m, err := readMember(ctx, s)
		if err != nil {
			return nil, adviseOtherMember(err)
		}
		m.countVotes(sources)
		members = append(members, m)
		report.Members = append(report.Members, Member{s.dir, s.id(), m.last.Term, m.last.Index, s.state.Committed})
	}
	// Among equal logs the leader is best, because the others have only copies of its offsets.
	slices.SortStableFunc(members, func(a, b member) int {
		return cmp.Or(cmp.Compare(b.last.Term, a.last.Term), cmp.Compare(b.last.Index, a.last.Index),
			cmp.Compare(b.votes, a.votes), cmp.Compare(b.state.Committed, a.state.Committed))
	})
	best := members[0]
	report.Choice = best.advantage(members[1])
	for _, m := range members[1:] {
		if err := best.compare(ctx, m); err != nil {
			return nil, err
		}
		best.state.Committed = max(best.state.Committed, m.state.Committed)
	}
	judgeMajority(best.source, len(members))
	return best.source, nil
}

// adviseOtherMember adds the way out to an error about a corrupt DLedger log.
func adviseOtherMember(err error) error {
	if errors.Is(err, base.ErrCorrupt) {
		return fmt.Errorf("%w; leave this replica out, and convert the others of its group", err)
	}
	return err
}

// readMember finds the last entry. It reads only the last file that has entries.
func readMember(ctx context.Context, s *source) (member, error) {
	r := s.entryReader()
	defer r.Close()
	for i := range slices.Backward(s.entries.files) {
		tail, err := r.Walk(ctx, i, func(dledger.Entry, *message.View) error { return nil })
		if err != nil || tail.Last != dledger.None {
			return member{source: s, last: tail.Last, lastFile: i}, err
		}
	}
	return member{source: s, last: dledger.None}, nil
}

// countVotes counts the other members that voted for m in the term of its last entry, or later.
// Its own vote says nothing: a member that starts votes for itself before it finds the leader.
func (m *member) countVotes(all []*source) {
	for _, s := range all {
		if s != m.source && s.state.VotedFor == m.id() && s.state.Term >= m.last.Term {
			m.votes++
		}
	}
}

// advantage says why m comes before the second best member.
func (m member) advantage(next member) string {
	switch {
	case m.last.Term > next.last.Term:
		return fmt.Sprintf("its last entry has the highest term, %d", m.last.Term)
	case m.last.Index > next.last.Index:
		return fmt.Sprintf("its last entry has the highest index, %d, of the highest term, %d", m.last.Index, m.last.Term)
	case m.votes > next.votes:
		return "no replica has a later entry, and it was voted leader"
	case m.state.Committed > next.state.Committed:
		return "no replica has a later entry, and it knows of the latest commit"
	}
	return "no replica has a later entry, and it was named first"
}

// compare checks the entries in the last file of other against m's. Raft lets two logs differ
// only in uncommitted entries, and never in entries of the same index and term.
func (m member) compare(ctx context.Context, other member) error {
	if other.last == dledger.None {
		return nil
	}
	ours, theirs := m.entryReader(), other.entryReader()
	defer ours.Close()
	defer theirs.Close()
	dropped := 0
	_, err := theirs.Walk(ctx, other.lastFile, func(e dledger.Entry, v *message.View) error {
		if e.Position < m.entries.files[0].Start { // expired at m
			return nil
		}
		own, ownView, err := ours.At(e.Position)
		switch {
		case err != nil:
			return err
		case own == e && (e.Empty() || bytes.Equal(v.Record(), ownView.Record())):
			return nil
		case e.Index <= other.state.Committed || e.Term == m.last.Term || own.Index == e.Index && own.Term == e.Term:
			return other.corruptf(e.Position, "the replicas disagree: entry %d of term %d differs from %s; they are not of one group, or one is corrupt; check each alone with --dry-run",
				e.Index, e.Term, m.place(e.Position))
		}
		dropped++
		return nil
	})
	if dropped > 0 {
		m.report.note("Entries that only %s has are left out (%d): a later leader replaced them, so they were never acknowledged.", other.dir, dropped)
	}
	return err
}

// judgeMajority reports what may be missing because s was chosen among only so many members.
func judgeMajority(s *source, given int) {
	if !s.isDLedger() {
		return
	}
	peers, _ := s.setting(settingPeers)
	size := len(strings.FieldsFunc(peers, func(r rune) bool { return r == ';' }))
	follower := s.state.VotedFor != "" && s.state.VotedFor != s.id()
	switch {
	case follower && given == 1:
		s.report.obstacle(obstacleMinority, "%s was a follower (it voted for %s), and may be missing acknowledged messages; name the other replicas too", s.dir, s.state.VotedFor)
	case (s.crashed || follower) && given <= size/2:
		s.report.obstacle(obstacleMinority, "%d of %d replicas are no majority, and the others may have acknowledged messages that %s is missing; name them too", given, size, s.dir)
	case s.crashed && given == 1 && size == 0:
		s.report.obstacle(obstacleMinority, "%s has crashed, and other replicas may have acknowledged messages that it is missing; name them too, or show with --config that it was alone", s.dir)
	case given == 1 && size != 1:
		s.mayLag = true
		s.report.note("Only one replica was read. Unless it was the last leader, name a majority of its group.")
	}
	if follower {
		s.report.note("%s was a follower: its topics, groups and offsets are copies that lag by some seconds, so consumers may get messages again. Create the newest topics and groups again if they are missing.", s.dir)
	}
}
