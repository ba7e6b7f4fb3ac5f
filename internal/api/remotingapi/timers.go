package remotingapi

import (
	"context"

	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/handler"
	"github.com/gantrymq/gantry/internal/settings"
	"github.com/gantrymq/gantry/internal/storage/timer"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// recall answers 370 RECALL_MESSAGE.
func (a *API) recall(ctx context.Context, c *remoting.Conn, _ *remoting.Command, h *remoting.RecallMessageRequest) (*remoting.Command, error) {
	key, err := a.Ops.Recall(ctx, ops.RecallRequest{Topic: h.Topic, Handle: h.RecallHandle, ProducerGroup: h.ProducerGroup, BornHost: c.RemoteAddr()})
	resp := handler.Success()
	if err != nil {
		resp = errorResponse(err)
	} else {
		resp.Ext.Set("msgId", key)
	}
	resp.Ext.Set(message.PropMsgRegion, settings.RegionID.Of(a.Settings()))
	return resp, nil
}

// timerCheckpoint answers 60 GET_TIMER_CHECK_POINT. A Java slave takes the read time
// and the master's queue offset from it.
func (a *API) timerCheckpoint(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	st, precision := a.Store.Timers(), a.Store.Options().TimerPrecision.Milliseconds()
	return handler.BytesResponse(timer.Checkpoint{ReadTime: st.DeliveredTo / precision * precision, QueueOffset: st.Next, MasterOffset: st.Next}.Encode(a.Now())), nil
}

// timerMetrics answers 61 GET_TIMER_METRICS.
func (a *API) timerMetrics(context.Context, *remoting.Conn, *remoting.Command) (*remoting.Command, error) {
	var topics []timer.TopicStats
	for _, t := range a.Store.Timers().Topics {
		topics = append(topics, timer.TopicStats(t))
	}
	return handler.BytesResponse(timer.EncodeMetrics(topics, a.Now())), nil
}
