package popwire

import (
	"testing"

	"github.com/gantrymq/gantry/message"
)

func FuzzDecodeLite(f *testing.F) {
	record, err := new(message.Encoder).Append(nil, &message.Message{Topic: "T", Body: []byte("m"), Properties: message.NewProperties(
		message.PropInnerMultiDispatch, "%LMQ%$T$a,%LMQ%$T$b", message.PropInnerMultiQueueOffset, "7,9")})
	if err != nil {
		f.Fatal(err)
	}
	sent := Result{Messages: []Message{{Record: record, Lite: "a", Handle: Handle{Offset: 7}, Repeats: 2}}}
	body, repeats := sent.EncodeLite("T")
	got, err := DecodeLite([][]byte{body}, "T", repeats, Handle{})
	if err != nil || repeats != "0 qo0%7 2" || got[0].Lite != "a" || got[0].Handle.Offset != 7 || got[0].Repeats != 2 {
		f.Errorf("%q: %+v, %v", repeats, got, err)
	}
	f.Add(body, repeats)
	f.Fuzz(func(t *testing.T, record []byte, repeats string) {
		if got, err := DecodeLite([][]byte{record}, "T", repeats, Handle{}); err == nil && (got[0].Lite == "" || got[0].Repeats < 0) {
			t.Errorf("accepted %+v", got)
		}
	})
}
