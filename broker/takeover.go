package broker

import (
	"errors"
	"fmt"
	"strings"

	"github.com/gantrymq/gantry/internal/messaging/unserved"
)

// ErrUnservedState is wrapped by the error of Start for a directory in which a
// RocketMQ 5 broker left state that this broker does not serve, such as tiered
// storage or data in RocksDB. The directory is unchanged. See
// Config.AcceptUnservedState.
var ErrUnservedState = errors.New("the directory is not taken over")

// maxItemsTold bounds the lines about unserved state at the start.
const maxItemsTold = 50

// admitUnserved looks for unserved state before the store is opened. If the
// configuration accepts the state, it is logged.
func (b *Broker) admitUnserved() error {
	report := unserved.Find(b.opts.FS, b.opts.Dir)
	if len(report.Items) == 0 {
		return nil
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
		return fmt.Errorf("%s: %w: %s (%s): %s", b.opts.Dir, ErrUnservedState, report.Summary(), strings.Join(lines, "; "), report.Advice())
	}
	b.log.Warn("starting because of "+unserved.Setting, "found", report.Summary())
	for _, line := range lines {
		b.log.Warn("not served", "state", line)
	}
	return nil
}
