package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// queueEndsPage is the number of queues in one response. With the longest names it is 10 MB.
const queueEndsPage = 30_000

// queueEnds answers 60100 GANTRY_GET_QUEUE_ENDS. The result belongs to a position in the log and
// not to a time, so the pages need no version.
func (a *API) queueEnds(ctx context.Context, h *remoting.QueueEndsRequest) (*remoting.Command, error) {
	ends, err := a.Store.Replication().QueueEnds(ctx, message.PhysicalOffset(h.First), message.PhysicalOffset(h.End))
	if err != nil {
		return nil, err
	}
	var body remoting.QueueEnds
	for _, e := range ends {
		if e.Topic < h.AfterTopic || e.Topic == h.AfterTopic && e.QueueID <= h.AfterQueueID {
			continue
		}
		if len(body.Ends) == queueEndsPage {
			body.More = true
			break
		}
		body.Ends = append(body.Ends, remoting.QueueEnd{Topic: e.Topic, QueueID: e.QueueID, Offset: int64(e.Offset), Batch: e.Batch})
	}
	return handler.BodyResponse(&body), nil
}
