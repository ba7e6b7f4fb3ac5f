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
