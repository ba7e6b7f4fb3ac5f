package broker

import (
	"sync/atomic"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/store"
)

// keepPopped makes a store keep the messages that are in flight beyond their age.
func keepPopped(so *store.Options, operations *atomic.Pointer[ops.Broker]) {
	also := so.KeepFrom
	so.KeepFrom = func() message.PhysicalOffset {
		o := operations.Load()
		switch {
		case o == nil: // they are not known yet
			return 0
		case also != nil:
			return min(o.KeepFrom(), also())
		}
		return o.KeepFrom()
	}
}
