package broker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/remoting"
)

// changedSettings is roles.Env.ChangedSettings.
func (b *Broker) changedSettings() json.RawMessage {
	b.configuring.Lock()
	defer b.configuring.Unlock()
	return b.keeper.StoredChanges()
}

// inheritSettings is roles.Env.InheritSettings. A change that does not fit this broker is only logged,
// because it must not keep the broker from becoming a replica.
func (b *Broker) inheritSettings(ctx context.Context, theirs json.RawMessage) error {
	b.configuring.Lock()
	_, _, t := b.inForce()
	request, err := b.keeper.Inherit(t, theirs)
	b.configuring.Unlock()
	if err != nil {
		return fmt.Errorf("the changed settings of another replica: %w", err)
	}
	if len(request) == 0 {
		return nil
	}
	// Some values are valid only together, so all are tried at once first.
	if err := b.UpdateSettings(ctx, request); !isRefusal(err) {
		return err
	}
	for _, field := range request {
		err := b.UpdateSettings(ctx, remoting.Fields{field})
		if isRefusal(err) {
			b.log.Warn("a setting that was changed at run time on another replica does not fit this one", "name", field.Name, "value", field.Value, "err", err)
		} else if err != nil {
			return err
		}
	}
	return nil
}

func isRefusal(err error) bool {
	_, ok := errors.AsType[settings.Refusal](err)
	return ok
}
