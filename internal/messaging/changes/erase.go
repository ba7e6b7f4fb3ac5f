package changes

import (
	"context"
	"fmt"
)

// eraseWithCopies calls erase, which erases the messages that a topic has got before a time. It also erases
// those that still wait for the topic, and the retries and dead letters.
//
// Messages keep moving in both directions, so that takes two steps. The first keeps timers and transactions
// from entering the topic after erase. The second ends the copies that groups have made before erase. It leaves
// the messages that were sent since the start, because those stay in the topic.
func (e *Editor) eraseWithCopies(ctx context.Context, topic string, before int64, erase func() error) error {
	began := e.env.Now()
	_ = e.env.EraseCopies(ctx, topic, before) // erase may be what frees the disk, and the second step reports a failure
	if err := erase(); err != nil {
		return err
	}
	if err := e.env.EraseCopies(ctx, topic, min(before, began+1)); err != nil {
		return fmt.Errorf("topic %s is erased, but its delayed messages, transactions, retries and dead letters may remain; "+
			"repeat the purge, or the deletion with gantry admin deleteTopic --erase: %w", topic, err)
	}
	return nil
}
