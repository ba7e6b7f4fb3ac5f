package waitwire

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/message"
	"github.com/gantrymq/gantry/remoting"
)

func TestTopKeepsTheFirst(t *testing.T) {
	for _, n := range []int{1, 7, 500, 2000} {
		top := Top[Delayed]{N: n}
		var all []Delayed
		for _, due := range rand.New(rand.NewPCG(1, 2)).Perm(1000) {
			all = append(all, Delayed{Due: int64(due)})
			top.Add(all[len(all)-1])
		}
		slices.SortFunc(all, Delayed.Compare)
		if got := top.Sorted(); !slices.Equal(got, all[:min(n, len(all))]) {
			t.Errorf("the first %d: %v", n, got)
		}
	}
}

func TestLabelHasShortKeysOnlyForOneTopic(t *testing.T) {
	m := &message.Ext{Message: message.Message{Properties: message.NewProperties("KEYS", strings.Repeat("键", 1000))}}
	if got := (Query{}).Label(m).Keys; got != "" {
		t.Errorf("for all topics: %q", got)
	}
	if got := (Query{Topic: "T"}).Label(m).Keys; got != strings.Repeat("键", maxText/3) {
		t.Errorf("for one topic: %q", got)
	}
}

func FuzzParseQuery(f *testing.F) {
	for _, most := range []string{"", "1", "0", "-1", "1001", "x"} {
		f.Add("T", "G", most)
	}
	f.Fuzz(func(t *testing.T, topic, group, most string) {
		req := new(remoting.Command)
		Query{Topic: topic, Group: group}.Encode(req)
		req.Ext.Set("maxNum", most)
		var q, again Query
		if q.Decode(req) != nil {
			return
		}
		q.Encode(req)
		if err := again.Decode(req); err != nil || again != q || q != (Query{Topic: topic, Group: group, Max: q.Limit()}) {
			t.Errorf("%+v became %+v, %v", q, again, err)
		}
	})
}
