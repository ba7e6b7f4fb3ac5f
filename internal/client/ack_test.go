package client

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

// popped returns the handles of one pop that began at offset 10 of a queue.
func popped(retry, queue int32, offsets ...message.QueueOffset) (handles []popwire.Handle) {
	for _, offset := range offsets {
		handles = append(handles, popwire.Handle{Start: 10, PopTime: 5, Invisible: 6, ReviveQueue: 7, Retry: retry, Broker: "a", QueueID: queue, Offset: offset})
	}
	return handles
}

func TestAcksShareOneRequest(t *testing.T) {
	bubble(t, func(t *testing.T, cl *cluster) {
		client := cl.client("c")
		defer client.Close()
		if err := client.Ack(t.Context(), addrA, "G", "T", append(popped(0, 3, 10, 13, 19), popped(1, 0, 11)...)...); err != nil {
			t.Fatal(err)
		}
		var got remoting.BatchAcks
		if err := remoting.DecodeBody(cl.requests(addrA, remoting.ReqBatchAckMessage)[0].Body, &got); err != nil {
			t.Fatal(err)
		}
		want := remoting.BatchAcks{BrokerName: "a", Acks: []remoting.BatchAck{
			{ConsumerGroup: "G", Topic: "T", Retry: "0", QueueID: 3, ReviveQid: 7, StartOffset: 10, PopTime: 5, InvisibleTime: 6, Bits: "CQI="},
			{ConsumerGroup: "G", Topic: "T", Retry: "1", QueueID: 0, ReviveQid: 7, StartOffset: 10, PopTime: 5, InvisibleTime: 6, Bits: "Ag=="},
		}}
		if d := cmp.Diff(want, got); d != "" {
			t.Errorf("(-want +got)\n%s", d)
		}
	})
}

func TestAcksGoAloneWhereABatchCannot(t *testing.T) {
	for name, c := range map[string]struct {
		handles []popwire.Handle
		batches int
	}{
		"an old broker":    {popped(0, 0, 10, 11), 1},
		"far apart":        {popped(0, 0, 10, 1<<40), 0},
		"before the start": {popped(0, 0, 9, 10), 0},
	} {
		bubble(t, func(t *testing.T, cl *cluster) {
			cl.answer(addrA, remoting.ReqBatchAckMessage, always(remoting.CodeRequestCodeNotSupported))
			client := cl.client("c")
			defer client.Close()
			for range 2 {
				if err := client.Ack(t.Context(), addrA, "G", "T", c.handles...); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
			if batches, singles := len(cl.requests(addrA, remoting.ReqBatchAckMessage)), len(cl.requests(addrA, remoting.ReqAckMessage)); batches != c.batches || singles != 4 {
				t.Errorf("%s: %d batches and %d single acks", name, batches, singles)
			}
		})
	}
}
