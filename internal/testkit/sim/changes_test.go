//go:build sim

package sim

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestCheckFindsLostChanges(t *testing.T) {
	a, b, absent := entry{number: 3}, entry{number: 4}, entry{}
	for _, c := range []struct {
		last change // follows a change to a that is done
		got  entry
		want string
	}{
		{change{after: b, done: true}, b, "<nil>"},
		{change{after: b, done: true}, a, "change lost"},
		{change{after: b}, a, "<nil>"},
		{change{after: b}, b, "<nil>"},
		{change{after: b}, absent, "change lost"},
		{change{after: absent, done: true}, a, "change lost"},
		{change{after: absent}, b, "<nil>"},
	} {
		s := subject{changes: []change{{after: a, done: true}, c.last}}
		if err := s.check(c.got); !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestLossUndoesOnlyLaterChanges(t *testing.T) {
	s := &subject{name: "group"}
	for i := range int32(3) {
		s.changes = append(s.changes, change{after: entry{number: i + 1}, done: true, answered: time.Unix(int64(i), 0)})
	}
	s.acceptLoss(time.Unix(2, 0))
	for number, isAllowed := range []bool{false, false, true, true, false} {
		if err := s.check(entry{number: int32(number)}); (err == nil) != isAllowed {
			t.Errorf("number %d: got %v", number, err)
		}
	}
}

func TestOnlyAFailedCreationMayContinueOffsets(t *testing.T) {
	old, again := entry{number: 3, offsets: [queues]int64{1}}, entry{number: 4}
	continued := entry{number: 4, offsets: old.offsets}
	for _, c := range []struct {
		done bool
		got  entry
		want bool
	}{
		{false, continued, true},
		{true, continued, false},
		{false, old, false},
		// The master has died after it has continued the queues, and before it has created the topic.
		{false, entry{offsets: old.offsets}, true},
		{true, entry{offsets: old.offsets}, false},
		{false, entry{offsets: [queues]int64{2}}, false},
	} {
		s := subject{changes: []change{{after: old, done: true}, {done: true}, {after: again, done: c.done}}}
		if s.mayHaveContinued(c.got) != c.want {
			t.Errorf("%+v: got the opposite", c)
		}
	}
}
