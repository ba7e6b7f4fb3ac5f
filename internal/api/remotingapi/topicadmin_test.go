package remotingapi

import (
	"fmt"
	"testing"

	"github.com/gantrymq/gantry/remoting"
)

// TestPage: where pages begin and end.
func TestPage(t *testing.T) {
	all := map[string]int{"a": 1, "b": 2, "c": 3, "d": 4, "e": 5}
	version := remoting.DataVersion{Timestamp: 7, Counter: 1}
	same := string(remoting.EncodeBody(&version))
	for _, tc := range []struct {
		asked      string
		from, most int32
		want       string
	}{
		{"", 0, 2, "map[a:1 b:2]"},
		{same, 2, 2, "map[c:3 d:4 e:5]"}, // or Java's client would leave out the last
		{same, 2, 1, "map[c:3]"},
		{same, 4, 2, "map[e:5]"},
		{same, 5, 2, "map[]"},
		{same, 1 << 30, 1, "map[]"},
		{same, -1, 1, "map[a:1]"},
		{`{"counter":2,"timestamp":7,"stateVersion":0}`, 2, 2, "map[a:1 b:2]"}, // changed meanwhile
		{"nonsense", 2, 2, "map[a:1 b:2]"},
		{"", 0, 4, "map[a:1 b:2 c:3 d:4 e:5]"},
		{"", 0, 1 << 30, "map[a:1 b:2 c:3 d:4 e:5]"},
	} {
		if got := fmt.Sprint(page(all, tc.asked, version, tc.from, tc.most)); got != tc.want {
			t.Errorf("%q from %d, %d: %s, want %s", tc.asked, tc.from, tc.most, got, tc.want)
		}
	}
}
