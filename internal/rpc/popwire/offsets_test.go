package popwire

import (
	"testing"

	"github.com/gantrymq/gantry/message"
)

func TestEncodeListsTheOffsetsOfEachQueue(t *testing.T) {
	record, _ := new(message.Encoder).Append(nil, &message.Message{Topic: "T", Body: []byte("m")})
	for name, tc := range map[string]struct {
		reviveQueue, repeats int32
		want                 Offsets
	}{
		"unordered": {0, 0, Offsets{Starts: "0 1 5;0 2 9;1 2 0", Messages: "0 1 5,7;0 2 9;1 2 0"}},
		"ordered":   {OrderedQueue, 3, Offsets{Starts: "0 1 5;0 2 9;1 2 0", Messages: "0 1 5,7;0 2 9;1 2 0", Repeats: "0 qo1%5 3;0 1 0;0 2 0;1 2 0"}},
	} {
		var r Result
		for _, h := range []Handle{{QueueID: 1, Start: 5, Offset: 5}, {QueueID: 1, Start: 5, Offset: 7}, {QueueID: 2, Start: 9, Offset: 9}, {QueueID: 2, Retry: RetriedV1}} {
			h.ReviveQueue = tc.reviveQueue
			r.Messages = append(r.Messages, Message{Record: record, Handle: h})
		}
		r.Messages[0].Repeats = tc.repeats
		if _, got := r.Encode("T"); got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

// FuzzDecode covers handles and the texts of a pop response.
func FuzzDecode(f *testing.F) {
	f.Add("0 1798121328517 20000 2 0 broker-a 0 1", []byte(nil))
	record, _ := new(message.Encoder).Append(nil, &message.Message{Topic: "T", Body: []byte("m")})
	f.Add("0 qo0%0 1;0 0 0", record)
	f.Fuzz(func(t *testing.T, text string, body []byte) {
		if h, err := ParseHandle(text); err == nil {
			if again, err := ParseHandle(h.String()); again != h {
				t.Errorf("%+v became %+v, %v", h, again, err)
			}
		}
		_, _ = Offsets{Starts: text, Repeats: text}.Decode([][]byte{body}, "G", Handle{ReviveQueue: OrderedQueue})
	})
}
