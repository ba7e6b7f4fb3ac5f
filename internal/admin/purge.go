package admin

import (
	"context"
	"fmt"

	"github.com/gantrymq/gantry/remoting"
)

// PurgeTopic ends the messages of a topic at one master, and returns their number.
func (a *Admin) PurgeTopic(ctx context.Context, addr string, req remoting.PurgeTopicRequest) (int64, error) {
	resp, err := AskHeader[remoting.PurgeTopicResponse](ctx, a, addr, remoting.ReqPurgeTopic, &req)
	if HasCode(err, remoting.CodeRequestCodeNotSupported) {
		return 0, fmt.Errorf("the broker at %s cannot purge topics; it is RocketMQ or an earlier release: %w", addr, err)
	}
	return resp.Messages, noSuchTopic(req.Topic, err)
}
