package remoting

import (
	"encoding/binary"
	"testing"
)

// modelHeaders are sends as Java, a client with numbers and spaces, and a binary client encode them.
func modelHeaders() map[HeaderType][]string {
	send := NewRequest(ReqSendMessageV2, &SendMessageRequestV2{SendMessageRequest{ProducerGroup: "G", Topic: "T", QueueID: 1, Properties: "KEYS\x01k\x02"}})
	return map[HeaderType][]string{
		HeaderJSON: {
			javaSend,
			`{"opaque":7,"extFields":{ "b" : "T", "e":12,"m":false,"x":null,"b":"U","i":"é"},"remark":"r","code":10}`,
			`{"code":320,"extFields":{"a":"lost"},"extFields":{"a":"G","e":1}}`,
		},
		HeaderBinary: {string(appendBinaryHeader(nil, send))},
	}
}

// checkModel decodes headers one after the other, as a connection does, and compares each with
// what a decoder without a model makes of it. It reports whether the last followed the model.
func checkModel(t *testing.T, typ HeaderType, headers ...string) bool {
	t.Helper()
	var d headerDecoder
	var got, want []*inbound
	for _, header := range headers {
		with, without := new(inbound), new(inbound)
		err, wantErr := d.decode(typ, []byte(header), with), new(headerDecoder).decode(typ, []byte(header), without)
		if (err == nil) != (wantErr == nil) {
			t.Fatalf("%q after %q: error %v, want %v", header, headers[0], err, wantErr)
		}
		if err == nil {
			got, want = append(got, with), append(want, without)
		}
	}
	for i := range got { // a later header must not have changed an earlier one
		if diff := diffCommands(&want[i].cmd, &got[i].cmd); diff != "" || (want[i].cmd.Ext == nil) != (got[i].cmd.Ext == nil) {
			t.Fatalf("header %d of %q: %s", i, headers, diff)
		}
	}
	return d.followsModel
}

func TestModelEqualsGeneralDecoder(t *testing.T) {
	for typ, models := range modelHeaders() {
		for _, model := range models {
			for i := range len(model) {
				checkModel(t, typ, model, model[:i])
				for _, s := range []string{"", "0", "\x00", "\x01", "\xff", " ", "null", `"`, `\`, ",", "}", `","z":"`} {
					checkModel(t, typ, model, model[:i]+s+model[i:], model)
					checkModel(t, typ, model, model[:i]+s+model[i+1:], model)
				}
			}
		}
	}
}

func TestSendsOfOneClientFollowTheModel(t *testing.T) {
	for _, typ := range []HeaderType{HeaderJSON, HeaderBinary} {
		header := func(opaque, queue int32, topic, properties string) string {
			send := NewRequest(ReqSendMessageV2, &SendMessageRequestV2{SendMessageRequest{ProducerGroup: "G", Topic: topic, DefaultTopic: "D", QueueID: queue, Properties: properties}})
			send.Opaque, send.Header = opaque, typ
			return string(mustFrame(send)[prefixLen:])
		}
		first := header(9, 9, "T", "KEYS\x01a\x02")
		for _, next := range []string{first, header(10, 10, "T", "KEYS\x01ab\x02"), header(11, 0, "Other", "k\x01\"é\x02")} {
			if !checkModel(t, typ, first, next) {
				t.Errorf("%v: %q is left to the general decoder", typ, next)
			}
		}
		if checkModel(t, typ, first, header(10, 9, "T", "")) {
			t.Errorf("%v: a header without properties follows the model", typ)
		}
	}
}

func TestPullsAndAcksFollowTheModel(t *testing.T) {
	for code, at := range map[int32]func(int64) Header{
		ReqPullMessage: func(n int64) Header { return &PullMessageRequest{ConsumerGroup: "G", Topic: "T", QueueOffset: n} },
		ReqAckMessage:  func(n int64) Header { return &AckMessageRequest{ConsumerGroup: "G", Topic: "T", Offset: n} },
	} {
		header := func(offset int64) string { return string(mustFrame(NewRequest(code, at(offset)))[prefixLen:]) }
		if !checkModel(t, HeaderJSON, header(9), header(10)) {
			t.Errorf("%s is left to the general decoder", RequestName(code))
		}
	}
}

// A binary header drops a field whose value is empty.
func TestEmptiedBinaryValueIsAbsent(t *testing.T) {
	header := func(value string) string {
		return string(appendBinaryHeader(nil, &Command{Code: ReqSendMessageV2, Ext: Fields{{"a", "G"}, {"i", value}}}))
	}
	checkModel(t, HeaderBinary, header("k"), header(""))
	longer := appendEntry([]byte(header("k")), "j", "1")
	binary.BigEndian.PutUint32(longer[minBinHeader-4:], uint32(len(longer)-minBinHeader))
	checkModel(t, HeaderBinary, header("k"), string(longer))
}

func FuzzModel(f *testing.F) {
	for typ, models := range modelHeaders() {
		for _, model := range models {
			f.Add(typ == HeaderBinary, model, uint16(len(model)/2), uint8(1), "12")
		}
	}
	// The second header is the first with a piece replaced, or it would hardly ever follow it.
	f.Fuzz(func(t *testing.T, isBinary bool, model string, at uint16, cut uint8, put string) {
		typ, from := HeaderJSON, min(int(at), len(model))
		if isBinary {
			typ = HeaderBinary
		}
		checkModel(t, typ, model, model[:from]+put+model[min(from+int(cut), len(model)):], model)
	})
}
