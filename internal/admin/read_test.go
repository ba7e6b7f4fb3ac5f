package admin_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/admin/admintest"
	"github.com/gantrymq/gantry/internal/client"
	"github.com/gantrymq/gantry/message"
)

func joinBodies(ms []message.Ext) (all string) {
	for _, m := range ms {
		all += string(m.Body)
	}
	return all
}

func TestMessages(t *testing.T) {
	c := admintest.Start(t)
	c.AddTopic("T", 2, 3) // the third queue cannot be read
	var at []time.Time
	for i := range int32(10) {
		m := c.Put([]*broker.Broker{c.A, c.A, c.B}[i%3], i%2, fmt.Sprint(i), message.PropTags, fmt.Sprint("tag", i/2))
		at = append(at, m.StoreTime())
	}
	for _, tc := range []struct {
		f    admin.Filter
		n    int
		want string
	}{
		{admin.Filter{}, 99, "9876543210"},
		{admin.Filter{}, 3, "987"},
		{admin.Filter{}, 0, ""},
		{admin.Filter{From: at[3], To: at[6]}, 99, "6543"},
		{admin.Filter{To: at[4]}, 1, "4"},
		{admin.Filter{From: at[9].Add(time.Millisecond)}, 9, ""},
		{admin.Filter{Expression: client.Tags("tag0")}, 1, "1"},
	} {
		if got, err := c.Messages(t.Context(), "T", tc.f, tc.n); err != nil || joinBodies(got) != tc.want {
			t.Errorf("%+v: got %q, %v", tc, joinBodies(got), err)
		}
	}
	c.Cut(c.A.Addr())
	if got, err := c.Messages(t.Context(), "T", admin.Filter{}, 9); !admin.Partial(err) || joinBodies(got) != "852" {
		t.Errorf("one broker down: %q, %v", joinBodies(got), err)
	}
}
