package ops

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
	"github.com/gantrymq/gantry/store"
)

// batchRequest sends the messages in data to queue 0 of T.
func batchRequest(data []byte, props ...string) *SendRequest {
	req := sendOf("T", 0, "", props...)
	req.Batch, req.Message.Body = true, data
	return req
}

func batchOf(t testing.TB, texts ...string) []byte {
	t.Helper()
	var data []byte
	var err error
	for i, text := range texts {
		data, err = message.AppendBatchItem(data, message.BatchItem{Flag: int32(i), Body: []byte(text), Properties: message.NewProperties("KEYS", fmt.Sprint("k", i))})
		if err != nil {
			t.Fatal(err)
		}
	}
	return data
}

// TestSendBatch: several messages by one request.
func TestSendBatch(t *testing.T) {
	r := startRig(t, largeLog)
	r.createTopic("T", 1)
	r.sendTo("T", 0, "before")
	resp := r.put(batchRequest(batchOf(t, "a", "", "c"))).Stored
	if ids := strings.Split(resp.MsgID(), ","); len(ids) != 3 || resp.QueueOffset != 1 {
		t.Fatalf("stored at %+v", resp)
	}
	r.dispatched()
	if got := r.bodies("T", 0, 0); !slices.Equal(got, []string{"before", "a", "", "c"}) {
		t.Errorf("stored %q", got)
	}
	for i, id := range strings.Split(resp.MsgID(), ",") {
		m, err := r.env.Store.MessageByID(id)
		if err != nil || int64(m.QueueOffset) != int64(1+i) || m.Flag != int32(i) || m.Properties.Delete(message.PropCRC32) != message.NewProperties("KEYS", fmt.Sprint("k", i), "MSG_REGION", "DefaultRegion", "TRACE_ON", "true") {
			t.Errorf("message %d: %+v, %v", i, m, err)
		}
	}

	many := batchOf(t, "")
	wordy, err := message.AppendBatchItem(nil, message.BatchItem{Body: []byte("x"), Properties: message.NewProperties("k", strings.Repeat("v", 1000))})
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name   string
		change func(*SendRequest)
		body   []byte
		kind   error
	}{
		{"no batch", nil, []byte("single body, not a batch"), ErrIllegalMessage},
		{"cut short", nil, batchOf(t, "abc")[:10], ErrIllegalMessage},
		{"retry topic", func(h *SendRequest) { h.Message.Topic = "%RETRY%G" }, batchOf(t, "a"), ErrIllegalMessage},
		{"of a transaction", func(h *SendRequest) { h.Message.SysFlag = 4 }, batchOf(t, "a"), NotStored(store.MessageIllegal)},
		{"too many", nil, slices.Repeat(many, MaxBatch+1), ErrIllegalMessage},
		{"too long", nil, make([]byte, 4<<20+1), NotStored(store.MessageIllegal)},
		{"too long with its properties", nil, slices.Repeat(wordy, 4<<20/len(wordy)+1), NotStored(store.MessageIllegal)},
		{"nothing", nil, nil, ErrEmptyBody},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, before := r.env.Store.Range()
			h := batchRequest(c.body)
			if c.change != nil {
				c.change(h)
			}
			wantRefusal(t, errOf(r.Send(t.Context(), h)), c.kind, "")
			if _, after := r.env.Store.Range(); after != before {
				t.Error("something was stored")
			}
		})
	}
}

// TestSendInnerBatch: a batch for batch queues is one record with many offsets.
func TestSendInnerBatch(t *testing.T) {
	r := startRig(t)
	r.createTopic("T", 1, func(h *remoting.TopicConfig) { h.Attributes = map[string]string{"+queue.type": "BatchCQ"} })
	batchWith := func(props ...string) []byte {
		data, err := message.AppendBatchItem(batchOf(t, "a", "b"), message.BatchItem{Body: []byte("c"), Properties: message.NewProperties(props...)})
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	for i, tag := range []string{"A", "B"} {
		sent := r.put(batchRequest(batchWith("TAGS", tag), message.PropUniqKey, "ID"))
		if !sent.InnerBatch || sent.UniqKey != "ID" || int(sent.Stored.QueueOffset) != 3*i || strings.Contains(sent.Stored.MsgID(), ",") {
			t.Errorf("batch %d: %+v", i, sent)
		}
	}
	half := batchRequest(batchWith())
	half.Message.SysFlag = 4
	for _, bad := range []struct {
		req  *SendRequest
		kind error
	}{
		{batchRequest(batchWith(message.PropTimerDelaySec, "60")), ErrIllegalMessage},
		{batchRequest(batchWith()[:30]), ErrIllegalMessage},
		{batchRequest(slices.Repeat(batchOf(t, ""), math.MaxInt16+1)), NotStored(store.MessageIllegal)},
		{half, ErrIllegalMessage},
	} {
		wantRefusal(t, errOf(r.Send(t.Context(), bad.req)), bad.kind, "")
	}
	r.restart()
	r.sendTo("T", 0, "single")

	for _, c := range []struct {
		from       message.QueueOffset
		kind, expr string
		want       []message.QueueOffset
	}{
		{1, "TAG", "*", []message.QueueOffset{0, 3, 6}},
		{5, "TAG", "*", []message.QueueOffset{3, 6}},
		{0, "TAG", "B", []message.QueueOffset{3}},
		{0, "SQL92", "TAGS = 'A'", []message.QueueOffset{0}},
	} {
		pull := pullAt("T", 0, c.from)
		pull.ExpressionType, pull.Expression = c.kind, c.expr
		resp := r.pull(pull)
		var got []message.QueueOffset
		for _, m := range records(resp.Records) {
			got = append(got, m.QueueOffset)
			if base, n, _ := m.Properties.InnerBatch(); m.QueueOffset < 6 && (base != m.QueueOffset || n != 3 || m.SysFlag&0xc0 != 0xc0) {
				t.Errorf("not marked for unpacking: %+v", m)
			}
		}
		if next := resp.Next; !slices.Equal(got, c.want) || next != 7 {
			t.Errorf("%+v: got %v, next %d", c, got, next)
		}
	}
	// A retry of the record would reach the consumer as one message with a packed body.
	r.want(r.SendBack(t.Context(), SendBackRequest{Group: "G", MaxRetries: -1}), ErrNotSentBack)
}

// The agents of OpenTelemetry and SkyWalking give their context to the request.
func TestBatchSharesItsUserProperties(t *testing.T) {
	r := startRig(t, largeLog)
	r.createTopic("T", 1)
	own := message.BatchItem{Body: []byte("b"), Properties: message.NewProperties("UNIQ_KEY", "second", "traceparent", "own")}
	req := batchRequest(must(message.AppendBatchItem(batchOf(t, "a"), own)), "traceparent", "shared", "sw8", "1-x",
		"UNIQ_KEY", "batch", "WAIT", "true", "DELAY", "0", "TRAN_MSG", "false", "TIMER_DELAY_SEC", "0")
	ids := strings.Split(r.put(req).Stored.MsgID(), ",")
	for i, want := range []message.Properties{
		message.NewProperties("KEYS", "k0", "traceparent", "shared", "sw8", "1-x", "MSG_REGION", "DefaultRegion", "TRACE_ON", "true"),
		message.NewProperties("UNIQ_KEY", "second", "traceparent", "own", "sw8", "1-x", "MSG_REGION", "DefaultRegion", "TRACE_ON", "true"),
	} {
		if m := must(r.env.Store.MessageByID(ids[i])); m.Properties.Delete(message.PropCRC32) != want {
			t.Errorf("message %d has %q, want %q", i, m.Properties, want)
		}
	}
	huge := batchRequest(slices.Repeat(batchOf(t, "a"), 1000), "k", strings.Repeat("v", 30_000))
	r.want(errOf(r.Send(t.Context(), huge)), NotStored(store.MessageIllegal))
}

func TestBatchWithBornTimesIsStoredAsSingleMessages(t *testing.T) {
	r := startRig(t, largeLog)
	r.createTopic("T", 1)
	withTimes := func(times string) *SendRequest {
		req := batchRequest(batchOf(t, "a", "b"))
		req.BornTimes = times
		return req
	}
	for _, times := range []string{"7", "7,8,9", "7,", "7,x"} {
		if _, err := r.Send(t.Context(), withTimes(times)); !errors.Is(err, ErrIllegalMessage) {
			t.Errorf("%q: %v", times, err)
		}
	}
	for i, id := range strings.Split(r.put(withTimes("7,8")).Stored.MsgID(), ",") {
		m := must(r.env.Store.MessageByID(id))
		if _, ok := m.Properties.Get(message.PropCluster); !ok || m.BornTimestamp != int64(7+i) || int(m.QueueOffset) != i {
			t.Errorf("stored %+v", m)
		}
	}
}
