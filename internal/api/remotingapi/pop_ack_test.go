package remotingapi_test

import (
	"errors"
	"math"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	. "github.com/gantrymq/gantry/internal/api/remotingapi/remotingtest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/internal/rpc/call"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/remoting"
)

func TestAcksAndTheirBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		for i := range 10 {
			r.Send("T", 0, strconv.Itoa(i))
		}
		h := r.PopAll("T")[1].Handle
		r.OK(remoting.ReqBatchAckMessage, nil, remoting.EncodeBody(&remoting.BatchAcks{Acks: []remoting.BatchAck{
			{}, BatchAckOf(h, "no base64"), BatchAckOf(h, "AAD/"), BatchAckOf(h, "CQI"), // bits 16 to 23; bits 0, 3 and 9
		}}))
		for _, ms := range []int64{math.MinInt64, -1, popwire.MaxInvisible.Milliseconds() + 1, math.MaxInt64} {
			req := remoting.NewRequest(remoting.ReqChangeMessageInvisibleTime, &remoting.ChangeInvisibleTimeRequest{InvisibleTime: ms, AckMessageRequest: remoting.AckMessageRequest{ConsumerGroup: "G", Topic: "T", ExtraInfo: h.String(), Offset: 1}})
			if err := r.Settle(req); call.Code(err) != remoting.CodeInvalidParameter {
				t.Errorf("change to %d ms: %v", ms, err)
			}
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		r.dispatched()
		if err := r.Settle(client.AckRequest("G", "T", h)); !errors.Is(err, popwire.ErrStaleHandle) {
			t.Errorf("late ack: %v", err)
		}
		got := ""
		for _, m := range r.PopAll("T") {
			got += string(Records(t, m.Record)[0].Body)
		}
		if got != "1245678" {
			t.Errorf("%s came again", got)
		}
	})
}

// Java's client reads only the response code.
func TestAckAfterAShortenedTimeGetsNoSuccess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		r.CreateTopic("T", 1)
		r.Send("T", 0, "a")
		h := r.PopAll("T")[0].Handle
		if err := r.Settle(client.ChangeRequest("G", "T", h, time.Second)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		synctest.Wait()
		if err := r.Settle(client.AckRequest("G", "T", h)); !errors.Is(err, popwire.ErrShortened) {
			t.Errorf("ack: %v", err)
		}
		r.Refused(remoting.CodeNoMessage, remoting.ReqBatchAckMessage, nil, remoting.EncodeBody(&remoting.BatchAcks{Acks: []remoting.BatchAck{BatchAckOf(h, "AQ==")}}))
	})
}
