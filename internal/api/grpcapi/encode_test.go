package grpcapi

import (
	"bytes"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	pb "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/gantrymq/gantry/internal/api/gateway"
	"github.com/gantrymq/gantry/internal/messaging/ops"
	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

var usualReceipt = gateway.Receipt{
	Group: "billing", Topic: "orders", At: 3258976,
	Handle: popwire.Handle{Start: 1000, PopTime: 1.8e12, Invisible: 30000, ReviveQueue: 2, Broker: "broker-a", QueueID: 3, Offset: 1002},
}

func recordOf(m message.Message) []byte {
	record := must(new(message.Encoder).Append(nil, &m))
	message.Patch(record, 1002, usualReceipt.At, 1.8e12+7)
	return record
}

// checkDelivery compares appendDelivery with withBody, and reports whether it took the message.
func checkDelivery(t *testing.T, p popwire.Message, to *recipient) bool {
	t.Helper()
	var v message.View
	m, err := p.Decode(to.topic.Name)
	equal(t, "error of the record", fmt.Sprint(gateway.ViewOf(p.Record, &v)), fmt.Sprint(err))
	if err != nil {
		return false
	}
	out, ok := appendDelivery([]byte("before"), &p, &v, to)
	data, isKept := bytes.CutPrefix(out, []byte("before"))
	equal(t, "dst is kept", isKept, true)
	if !ok {
		equal(t, "bytes appended", len(data), 0)
		return false
	}
	want := fromStored(&m, to.topic, readerOf(0, nil))
	want.SystemProperties.ReceiptHandle = new(gateway.Receipt{Group: to.group, Topic: to.topic.Name, Lite: p.Lite, Handle: p.Handle, At: m.PhysicalOffset}.String())
	var got pb.ReceiveMessageResponse
	if err := proto.Unmarshal(data, &got); err != nil || !proto.Equal(&got, &pb.ReceiveMessageResponse{Content: &pb.ReceiveMessageResponse_Message{Message: want}}) {
		t.Fatalf("got %v, %v; want %v", &got, err, want)
	}
	return true
}

func TestDeliveryEqualsProtobuf(t *testing.T) {
	text := rapid.StringN(0, 150, -1)
	fields := rapid.SampledFrom([]string{
		message.PropTags, message.PropKeys, message.PropUniqKey, message.PropShardingKey, message.PropLiteTopic, "TRACE_CONTEXT", "__BORNHOST", "BORN_TIMESTAMP",
		message.PropTimerDeliverMS, message.PropPriority, message.PropDelay, message.PropTimerDelaySec, message.PropTransactionPrepared,
	})
	names := rapid.OneOf(fields, fields, rapid.SampledFrom(slices.Sorted(maps.Keys(ops.SystemProperties()))), rapid.StringN(0, 2, -1))
	numbers := rapid.Map(rapid.Int64(), func(n int64) string { return strconv.FormatInt(n, 10) })
	values := rapid.OneOf(text, numbers, rapid.SampledFrom([]string{"true", " a  b ", "0"}))
	hosts := rapid.Map(rapid.SampledFrom([]string{"10.0.0.1:10911", "[2001:db8::1]:1", "[::ffff:10.0.0.1]:0"}), netip.MustParseAddrPort)
	messages := rapid.Custom(func(t *rapid.T) popwire.Message {
		var pairs []string
		for range rapid.IntRange(0, 12).Draw(t, "properties") {
			pairs = append(pairs, names.Draw(t, "name"), values.Draw(t, "value"))
		}
		record := recordOf(message.Message{
			Topic: "%RETRY%G_T", QueueID: rapid.Int32().Draw(t, "queue"), Properties: message.NewProperties(pairs...),
			Body:          bytes.Repeat([]byte("b"), rapid.IntRange(0, 20000).Draw(t, "body")),
			BornTimestamp: rapid.Int64().Draw(t, "born"), BornHost: hosts.Draw(t, "born host"), StoreHost: hosts.Draw(t, "store host"),
			ReconsumeTimes: rapid.Int32().Draw(t, "reconsume times"),
		})
		message.Patch(record, rapid.Make[message.QueueOffset]().Draw(t, "offset"), rapid.Make[message.PhysicalOffset]().Draw(t, "at"), rapid.Int64().Draw(t, "stored"))
		return popwire.Message{
			Record: record, Handle: rapid.Make[popwire.Handle]().Draw(t, "handle"), Repeats: rapid.Int32Range(-1, 2).Draw(t, "repeats"),
			Lite: rapid.SampledFrom([]string{"", "", "lite", "a b/消息"}).Draw(t, "lite"),
		}
	})
	newer := named("T")
	newer.ProtoReflect().SetUnknown(appendText(nil, 9, "a field of a later client"))
	topics := []*pb.Resource{named("T"), {ResourceNamespace: "ns", Name: "T"}, newer}
	for seed := range 1000 {
		if !checkDelivery(t, messages.Example(seed), &recipient{group: "G", topic: topics[seed%len(topics)]}) {
			t.Fatalf("the message of seed %d was left to withBody", seed)
		}
	}
}

func FuzzDelivery(f *testing.F) {
	f.Add(recordOf(toStored(usualMessage(), netip.AddrPort{})), "", "broker-a", int32(0))
	f.Add(recordOf(message.Message{Topic: "T", Properties: "a\x01b\x02a\x01c"}), "lite", "b", int32(2))
	f.Add([]byte("no record"), "", "", int32(0))
	f.Fuzz(func(t *testing.T, record []byte, lite, broker string, repeats int32) {
		p := popwire.Message{Record: record, Lite: lite, Handle: popwire.Handle{Broker: broker}, Repeats: repeats}
		checkDelivery(t, p, &recipient{group: "G", topic: named("T")})
	})
}

func TestRareDeliveriesAreLeftToWithBody(t *testing.T) {
	plain := recordOf(message.Message{Topic: "T"})
	for name, p := range map[string]popwire.Message{
		"compressed":         {Record: recordOf(message.Message{Topic: "T", Body: zlibOf(nil), SysFlag: message.Compressed})},
		"Latin-1 property":   {Record: recordOf(message.Message{Topic: "T", Properties: "a\x01\xe4"})},
		"Latin-1 lite topic": {Record: plain, Lite: "\xe4"},
		"separator":          {Record: plain, Lite: "a\x02b"},
	} {
		equal(t, name, checkDelivery(t, p, &recipient{group: "G", topic: named("T")}), false)
	}
	equal(t, "dead letter", checkDelivery(t, popwire.Message{Record: plain}, &recipient{group: "G", topic: named("%DLQ%G")}), false)
}

func TestUsualDeliveriesAllocateNothing(t *testing.T) {
	sent := func(change func(*pb.SystemProperties)) []byte {
		m := usualMessage()
		change(m.SystemProperties)
		return recordOf(toStored(m, netip.AddrPort{}))
	}
	remote := message.NewProperties(message.PropUniqKey, "id", message.PropWait, "true", message.PropDelay, "3")
	to, buf := &recipient{group: "G", topic: named("T")}, make([]byte, 0, 4096)
	for name, p := range map[string]popwire.Message{
		"ordered repeat": {Record: sent(fifo), Repeats: 2},
		"transaction":    {Record: sent(half)},
		"timer":          {Record: sent(after(1))},
		"lite":           {Record: sent(func(*pb.SystemProperties) {}), Lite: "lite-1"},
		"remoting retry": {Record: recordOf(message.Message{Topic: "%RETRY%G_T", Properties: remote, ReconsumeTimes: 1})},
	} {
		p.Handle = usualReceipt.Handle
		equal(t, name, checkDelivery(t, p, to), true)
		equal(t, "allocations for "+name, testing.AllocsPerRun(10, func() {
			var v message.View
			must(0, gateway.ViewOf(p.Record, &v))
			appendDelivery(buf, &p, &v, to)
		}), 0)
	}
}

func BenchmarkAppendDelivery(b *testing.B) {
	p := popwire.Message{Record: recordOf(toStored(usualMessage(), netip.AddrPort{})), Handle: usualReceipt.Handle}
	to, buf := &recipient{group: "billing", topic: named("orders")}, make([]byte, 0, 4096)
	b.ReportAllocs()
	for b.Loop() {
		var v message.View
		must(0, gateway.ViewOf(p.Record, &v))
		appendDelivery(buf, &p, &v, to)
	}
}

func TestAckResponseIsProtobufs(t *testing.T) {
	statuses := rapid.SampledFrom([]*pb.Status{statusOK, statusOf(gateway.ErrNothing), {Code: pb.Code_BAD_REQUEST, Message: strings.Repeat("é", 200)}})
	texts := rapid.StringN(0, 200, -1)
	results := rapid.SliceOfN(rapid.Custom(func(t *rapid.T) ackResult {
		return ackResult{texts.Draw(t, "id"), texts.Draw(t, "handle"), statuses.Draw(t, "status")}
	}), 0, 3)
	for seed := range 200 {
		all, want := results.Example(seed), &pb.AckMessageResponse{Status: statuses.Example(seed)}
		for _, r := range all {
			want.Entries = append(want.Entries, &pb.AckMessageResultEntry{MessageId: r.id, ReceiptHandle: r.handle, Status: r.status})
		}
		equal(t, fmt.Sprint("seed ", seed), string(appendAckResponse(nil, want.Status, all)), string(must(proto.Marshal(want))))
	}
}
