package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/remoting"
)

// withoutLite makes h refuse the fields that RocketMQ 5.5 has added for lite topics. Without its
// liteTopic, a request would act on the queue of the parent topic.
func withoutLite(h remoting.Handler) remoting.Handler {
	return func(ctx context.Context, c *remoting.Conn, cmd *remoting.Command) (*remoting.Command, error) {
		if err := refuseLite(cmd); err != nil {
			return nil, err
		}
		return h(ctx, c, cmd)
	}
}

func refuseLite(cmd *remoting.Command) error {
	if name := cmd.Ext.Value("liteTopic"); name != "" {
		return remoting.Errorf(remoting.CodeInvalidParameter, "liteTopic %.64q: lite topics are not supported", name)
	}
	return nil
}
