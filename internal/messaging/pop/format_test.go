package pop

import (
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/rpc/popwire"
	"github.com/gantrymq/gantry/message"
)

type offsets = []message.QueueOffset

const onePop = `{"t":"T","c":"G","q":1,"so":10,"pt":7,`

func TestDecodeReviveRecord(t *testing.T) {
	for _, tc := range []struct {
		name, tag, rest  string
		distances, acked offsets
	}{
		{"filtered pop", "ck", `"n":3,"d":[0,2,9],"bm":0}`, offsets{0, 2, 9}, nil},
		{"without distances", "ck", `"n":2}`, offsets{0, 1}, nil},
		{"acknowledged in memory", "ck", `"n":3,"d":[0,2,9],"bm":-2}`, offsets{0, 2, 9}, offsets{12, 19}},
		{"ack", "ack", `"ao":12}`, nil, offsets{12}},
		{"batch ack", "bAck", `"ao":-1,"aol":[10,19]}`, nil, offsets{10, 19}},
	} {
		body := []byte(onePop + tc.rest)
		for range 2 { // as Java writes it, then as we do
			got, err := decodeReviveRecord(tc.tag, body)
			if err != nil || got.popID != (popID{"T", "G", 1, 10, 7}) || !slices.Equal(got.Distances, tc.distances) || !slices.Equal(got.AckedList, tc.acked) {
				t.Fatalf("%s: %s gives %+v, %v", tc.name, body, got, err)
			}
			body = got.appendTo(nil)
		}
	}
	for _, body := range []string{"", "{}", onePop, onePop + `"n":33}`, onePop + `"n":-1}`} {
		if _, err := decodeReviveRecord("ck", []byte(body)); err == nil {
			t.Errorf("%q was accepted", body)
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add("ck", []byte(onePop+`"n":20,"d":[0,2],"bm":-1,"order":{"cm":1,"o":[40,1,2]}}`))
	f.Fuzz(func(t *testing.T, text string, body []byte) {
		if rec, err := decodeReviveRecord(text, body); err == nil {
			if rec.Order.freeAt(); len(rec.Distances) > popwire.MaxMessages {
				t.Errorf("one pop of %d messages", len(rec.Distances))
			}
		}
	})
}
