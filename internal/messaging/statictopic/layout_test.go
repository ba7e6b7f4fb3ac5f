package statictopic

import (
	"fmt"
	"strings"
	"testing"
)

func TestSpreadMovesFewQueues(t *testing.T) {
	l := NewLayout("T")
	if err := l.Grow(7, []string{"b", "c"}); err != nil || l.Grow(6, []string{"b"}) == nil {
		t.Fatalf("growing: %v; or the topic has shrunk", err)
	}
	for _, step := range []struct{ brokers, want string }{
		{"c b", "0 map[b:4 c:3]"},
		{"a b c", "2 map[a:2 b:3 c:2]"},
		{"a c d", "3 map[a:3 c:2 d:2]"},
		{"b", "7 map[b:7]"},
	} {
		l.Spread(strings.Fields(step.brokers))
		if got := fmt.Sprint(len(l.Moving()), l.led()); got != step.want {
			t.Errorf("to %s: moves and leaders are %s, want %s", step.brokers, got, step.want)
		}
		for _, q := range l.Moving() {
			if q.Arrive(5000); q.Leader().Base != q.Sealed().Base+20000 {
				t.Errorf("got %+v", q)
			}
		}
		if _, err := ParseMapping(l.Mapping("b").Encode()); err != nil {
			t.Error(err)
		}
	}
}

func TestSpreadMovesOnlyTheQueuesOfTheLeavingBroker(t *testing.T) {
	l := NewLayout("T")
	for i, broker := range []string{"a", "b", "b", "c", "c"} {
		if err := l.Grow(i+1, []string{broker}); err != nil {
			t.Fatal(err)
		}
	}
	if l.Spread([]string{"a", "b"}); len(l.Moving()) != 2 {
		t.Errorf("moving %v, want the two queues of c", l.Moving())
	}
}
