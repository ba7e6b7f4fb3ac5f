package sim

import (
	"fmt"
	"strings"
	"testing"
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
