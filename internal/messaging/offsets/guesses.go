package offsets

import (
	"sync"

	"github.com/gantrymq/gantry/internal/messaging/metadata"
)

// maxGuesses bounds guessedOffsets, because some programs never send a heartbeat.
const maxGuesses = 1 << 16

// guessedOffsets are the first offsets that pulls have stored for groups without a known member.
//
// A pull does not say whether its consumer broadcasts, and after a restart or a failover it may come
// before the heartbeat that does. The broker then takes the group for a clustering one, which could
// lose messages. If the heartbeat proves that wrong, the offsets go, or they would show as lag for ever.
type guessedOffsets struct {
	mu      sync.Mutex
	byGroup map[string][]firstOffset
	count   int
}

func (g *guessedOffsets) note(q metadata.GroupQueue, offset int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.byGroup == nil || g.count == maxGuesses {
		g.byGroup, g.count = make(map[string][]firstOffset), 0
	}
	g.byGroup[q.Group] = append(g.byGroup[q.Group], firstOffset{q, offset})
	g.count++
}

func (g *guessedOffsets) take(group string) []firstOffset {
	g.mu.Lock()
	defer g.mu.Unlock()
	taken := g.byGroup[group]
	delete(g.byGroup, group)
	g.count -= len(taken)
	return taken
}

// ReviewGuesses is called after a heartbeat of a group. An offset that has moved was committed, and stays.
func (k *Keeper) ReviewGuesses(group string) {
	guessed := k.guesses.take(group)
	if len(guessed) == 0 || k.PullsBegin(group) {
		return
	}
	for _, g := range guessed {
		if offset, ok := k.env.Offsets.Query(group, g.Topic, g.ID); ok && offset == g.offset {
			k.env.Offsets.Forget(group, g.Topic, g.ID)
		}
	}
}
