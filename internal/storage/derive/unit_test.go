package derive

import (
	"fmt"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/message"
)

// view returns a record at position 1000 with queue offset 7 and store time 5000.
func view(t *testing.T, topic string, flag message.SysFlag, props ...string) *message.View {
	t.Helper()
	var enc message.Encoder
	rec, err := enc.Append(nil, &message.Message{Topic: topic, QueueID: 3, SysFlag: flag, Properties: message.NewProperties(append(props, message.PropTags, "A")...)})
	if err != nil {
		t.Fatal(err)
	}
	message.Patch(rec, 7, 1000, 5000)
	v, err := message.Check(rec, 1000, message.CheckOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return &v
}

func TestUnitOf(t *testing.T) {
	delays, err := message.ParseDelayLevels("1s 5s")
	if err != nil {
		t.Fatal(err)
	}
	inner := []string{message.PropInnerBase, "20", message.PropInnerNum, "4"}
	for _, tt := range []struct {
		name string
		v    *message.View
		want Unit
	}{
		{"plain", view(t, "T", 0), Unit{Tags: 'A', Base: 7, Count: 1}},
		{"rolled back", view(t, "T", message.TxRollback), Unit{Tags: 'A', Base: 7}},
		{"delayed", view(t, message.ScheduleTopic, 0, message.PropDelay, "2"), Unit{Tags: 10_000, Base: 7, Count: 1}},
		{"inner batch", view(t, "Batch", message.InnerBatch, inner...), Unit{Tags: 'A', Base: 20, Count: 4}},
		{"inner batch in a simple queue", view(t, "T", message.InnerBatch, inner...), Unit{Tags: 'A', Base: 7, Count: 4}},
		{"batch properties without the flag", view(t, "Batch", 0, inner...), Unit{Tags: 'A', Base: 7, Count: 1}},
	} {
		if plain := tt.want == (Unit{Tags: 'A', Base: 7, Count: 1}); IsPlain(tt.v) != plain {
			t.Errorf("%s: IsPlain is %v", tt.name, !plain)
		}
		tt.want.Physical, tt.want.Size, tt.want.StoreTime = 1000, tt.v.Size, 5000
		if got := UnitOf(tt.v, delays, func(topic string) bool { return topic == "Batch" }); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, tt.want)
		}
	}
}

func TestLightUnitsOf(t *testing.T) {
	for _, tt := range []struct {
		flag           message.SysFlag
		names, offsets string
		want           []string // queue, offset and tags code
	}{
		{0, "%LMQ%a,Other", "4,9", []string{"%LMQ%a/0 4 65", "Other/3 9 65"}},
		{0, "%LMQ%a,%LMQ%b", "4", nil},
		{0, "%LMQ%a", "-1", nil},
		{message.TxRollback, "%LMQ%a", "4", nil},
	} {
		// Only the unit in the schedule queue holds the due time.
		v := view(t, message.ScheduleTopic, tt.flag, message.PropDelay, "2", message.PropInnerMultiDispatch, tt.names, message.PropInnerMultiQueueOffset, tt.offsets)
		var got []string
		for _, l := range LightUnitsOf(v) {
			got = append(got, fmt.Sprintf("%s/%d %d %d", l.Name, l.QueueID, l.Base, l.Tags))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s at %s: got %q, want %q", tt.names, tt.offsets, got, tt.want)
		}
	}
}
