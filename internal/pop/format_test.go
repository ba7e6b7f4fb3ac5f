package pop

import (
	"reflect"
	"testing"

	"github.com/gantrymq/gantry/internal/javajson"
	"github.com/gantrymq/gantry/message"
)

type offsets = []message.QueueOffset

const onePop = `{"t":"T","c":"G","q":1,"so":10,"pt":7,`

func TestDecodeNote(t *testing.T) {
	for _, tc := range []struct {
		name, tag, rest string
		popped, acked   offsets
	}{
		{"filtered pop", "ck", `"n":3,"d":[0,2,9],"bm":0}`, offsets{10, 12, 19}, nil},
		{"without distances", "ck", `"n":2}`, offsets{10, 11}, nil},
		{"acknowledged in memory", "ck", `"n":3,"d":[0,2,9],"bm":-2}`, offsets{10, 12, 19}, offsets{12, 19}},
		{"ack", "ack", `"ao":12}`, nil, offsets{12}},
		{"batch ack", "bAck", `"ao":-1,"aol":[10,19]}`, nil, offsets{10, 19}},
	} {
		want := note{popID{"T", "G", 1, 10, 7}, tc.popped, tc.acked}
		if got, err := decodeNote(tc.tag, []byte(onePop+tc.rest)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, %v, want %+v", tc.name, got, err, want)
		}
	}
	for _, body := range []string{"", "{}", onePop, onePop + `"n":1000000000}`} {
		if _, err := decodeNote("ck", []byte(body)); err == nil {
			t.Errorf("%q was accepted", body)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add("ck", []byte(onePop+`"n":200,"d":[0,2],"bm":-1}`))
	f.Add("", []byte(`{"cm":1,"o":[40,1,2]}`))
	f.Fuzz(func(t *testing.T, tag string, body []byte) {
		if n, _ := decodeNote(tag, body); len(n.popped) > 255 {
			t.Errorf("one pop of %d messages", len(n.popped))
		}
		var p orderedPop
		if javajson.Unmarshal(body, &p) == nil {
			p.unacked()
		}
	})
}
