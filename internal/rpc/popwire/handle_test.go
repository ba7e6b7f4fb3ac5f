package popwire

import (
	"errors"
	"testing"
)

func TestParseHandle(t *testing.T) {
	const text = "3 1798121328517 20000 2 1 broker-a 7 4"
	want := Handle{Start: 3, PopTime: 1798121328517, Invisible: 20000, ReviveQueue: 2, Retry: 1, Broker: "broker-a", QueueID: 7, Offset: 4}
	if got, err := ParseHandle(text + " 3258976"); err != nil || got != want || got.String() != text {
		t.Errorf("got %+v, %v", got, err)
	}
	for _, bad := range []string{"", "0 1 2", "a b c d e f g h", "0 1 1 0 3 b 0 0", "0 1 1 0 0 b -1 0", "0 1 1 0 0 b 2147483648 0", "0 1 1 0 0 b 0 9223372036854775808"} {
		if _, err := ParseHandle(bad); !errors.Is(err, ErrBadHandle) {
			t.Errorf("%q: %v", bad, err)
		}
	}
}
