package broker

import (
	"errors"
	"math"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

func batchAckOf(h popwire.Handle, bits string) remoting.BatchAck {
	return remoting.BatchAck{
		ConsumerGroup: "G", Topic: "T", Retry: "0", QueueID: h.QueueID, StartOffset: int64(h.Start), PopTime: h.PopTime, InvisibleTime: h.Invisible, Bits: bits,
	}
}

func TestAcksAndTheirBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.createTopic("T", 1)
		for i := range 10 {
			r.send("T", 0, strconv.Itoa(i))
		}
		h := r.popAll("T")[1].Handle
		r.ok(remoting.ReqBatchAckMessage, nil, remoting.EncodeBody(&remoting.BatchAcks{Acks: []remoting.BatchAck{
			{}, batchAckOf(h, "no base64"), batchAckOf(h, "AAD/"), batchAckOf(h, "CQI="), // bits 16 to 23; bits 0, 3 and 9
		}}))
		for _, ms := range []int64{math.MinInt64, -1, popwire.MaxInvisible.Milliseconds() + 1, math.MaxInt64} {
			req := remoting.NewRequest(remoting.ReqChangeMessageInvisibleTime, &remoting.ChangeInvisibleTimeRequest{InvisibleTime: ms, AckMessageRequest: remoting.AckMessageRequest{ConsumerGroup: "G", Topic: "T", ExtraInfo: h.String(), Offset: 1}})
			if err := r.settle(req); code(err) != remoting.CodeInvalidParameter {
				t.Errorf("change to %d ms: %v", ms, err)
			}
		}
		r.pass(10 * time.Second)
		if err := r.settle(client.AckRequest("G", "T", h)); !errors.Is(err, popwire.ErrStaleHandle) {
			t.Errorf("late ack: %v", err)
		}
		got := ""
		for _, m := range r.popAll("T") {
			got += string(records(t, m.Record)[0].Body)
		}
		if got != "1245678" {
			t.Errorf("%s came again", got)
		}
	})
}
