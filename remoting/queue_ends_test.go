package remoting

import (
	"reflect"
	"testing"
)

func FuzzQueueEnds(f *testing.F) {
	f.Add([]byte(`{"ends":[{"batch":true,"offset":30,"queueId":1,"topic":"T"}],"more":true}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var first, second, third QueueEnds
		if DecodeBody(data, &first) != nil {
			return
		}
		// The first round replaces invalid text.
		if err := DecodeBody(EncodeBody(&first), &second); err != nil {
			t.Fatal(err)
		}
		if err := DecodeBody(EncodeBody(&second), &third); err != nil || !reflect.DeepEqual(second, third) {
			t.Errorf("%+v became %+v, %v", second, third, err)
		}
	})
}
