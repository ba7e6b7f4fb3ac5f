package changes

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/message"
)

// eraseWithCopies calls erase, which erases the messages that a topic has got before a time. It also erases
// those that still wait for the topic, and the retries and dead letters.
//
// Messages keep moving in both directions, so that takes two steps. The first keeps timers and transactions
// from entering the topic after erase. The second covers what has come up to the call of noteEnded. erase makes
// that call when the messages have ended, and before the topic can be created again.
func (e *Editor) eraseWithCopies(ctx context.Context, topic string, before int64, erase func(noteEnded func()) error) error {
	finish := e.env.BeginErasure(ctx, topic, before)
	var logEnd message.PhysicalOffset
	if err := erase(func() { logEnd = e.env.LogEnd() }); err != nil {
		return err
	}
	if err := finish(logEnd); err != nil {
		return fmt.Errorf("topic %s is erased, but its delayed messages, transactions, retries and dead letters may remain; "+
			"repeat the purge, or the deletion with gantry admin deleteTopic --erase: %w", topic, err)
	}
	return nil
}
