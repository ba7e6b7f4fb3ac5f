package broker

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry"
	"github.com/gantrymq/gantry/internal/unserved"
	"github.com/gantrymq/gantry/message"
)

// ErrUnservedState is wrapped by the error of Start for a directory in which a
// RocketMQ 5 broker left state that this broker does not serve, such as pending
// timers or popped messages. The directory is unchanged. See
// Config.AcceptUnservedState.
var ErrUnservedState = errors.New("the directory is not taken over")

// maxItemsTold bounds the lines about unserved state at the start.
const maxItemsTold = 50

// admitUnserved looks for unserved state before the store is opened with so. If
// the configuration accepts the state, it is logged and protected from cleaning.
func (b *Broker) admitUnserved(ctx context.Context, so *gantry.Options) error {
	report, err := unserved.Find(ctx, b.opts.Dir, *so)
	if err != nil || len(report.Items) == 0 {
		return err
	}
	var lines []string
	for _, it := range report.Items[:min(len(report.Items), maxItemsTold)] {
		lines = append(lines, it.String())
	}
	if more := len(report.Items) - len(lines); more > 0 {
		lines = append(lines, fmt.Sprintf("%d more, which gantry store info --all lists", more))
	}
	cfg := b.config()
	if !cfg.AcceptUnservedState {
		return fmt.Errorf("%s: %w: %s (%s): %s", b.opts.Dir, ErrUnservedState, report.Summary(), strings.Join(lines, "; "), unserved.Advice)
	}
	b.log.Warn("starting because of "+unserved.Setting, "found", report.Summary())
	for _, line := range lines {
		b.log.Warn("not served", "state", line)
	}
	if !cfg.ExpireUnservedState && report.KeepFrom != unserved.Nowhere {
		b.log.Warn("the commit log is kept beyond its age for the messages that wait; expireUnservedState=true gives them up", "physicalOffset", report.KeepFrom)
		also := so.KeepFrom
		so.KeepFrom = func() message.PhysicalOffset {
			if also != nil {
				return min(report.KeepFrom, also())
			}
			return report.KeepFrom
		}
	}
	return nil
}
