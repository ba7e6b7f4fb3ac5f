package consensus

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/gantrymq/gantry/internal/base"
)

// join gives a member without a file its first one. Such a member may have lost its
// disk, and with it votes and entries that the others count on, so it takes no part
// until it knows their state.
func (n *Node[V]) join(ctx context.Context) error {
	const logEvery = 40 // tries
	for try := 1; ; try++ {
		images, err := n.fetchImages(ctx)
		if im := n.imageToJoinWith(images); im != nil {
			return n.saveOrWait(ctx, im)
		}
		if try%logEvery == 2 {
			n.opts.Log.Warn("this member has no raft log yet and waits for the others", "err", err)
		}
		if !base.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
	}
}

// fetchImages returns the images of the members that answer, and the errors of the rest.
func (n *Node[V]) fetchImages(ctx context.Context) (images []*image, failures error) {
	for _, member := range n.others() {
		var im *image
		data, err := n.call(ctx, member, nil)
		if err == nil {
			im, err = decodeImage(data)
		}
		if err != nil {
			failures = errors.Join(failures, fmt.Errorf("%s: %w", member, err))
			continue
		}
		images = append(images, im)
	}
	return images, failures
}

// imageToJoinWith returns nil if too few members have answered. A majority can found
// a new group. Joining a group with a history takes all other members: their newest
// log holds every entry that this member helped to commit, and their highest term is
// the last in which it can have voted.
func (n *Node[V]) imageToJoinWith(others []*image) *image {
	term := uint64(firstTerm)
	for _, im := range others {
		term = max(term, im.Term)
	}
	present := len(others) + 1
	if term == firstTerm && present > len(n.opts.Members)/2 {
		return firstImage(n.identity())
	}
	if present < len(n.opts.Members) {
		return nil
	}
	im := slices.MaxFunc(others, func(a, b *image) int {
		return cmp.Or(cmp.Compare(a.last().Term, b.last().Term), cmp.Compare(a.last().Index, b.last().Index))
	})
	// The vote for itself keeps the member from voting twice in that term.
	im.Owner, im.Term, im.Vote = n.identity(), term, n.id(n.opts.Self)
	return im
}
