package console

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
)

func TestCompareNames(t *testing.T) {
	want := []string{"", "1", "02", "10", "a", "B", "b", "t9", "t9a", "T10", "t99999999999999999999", "主题"}
	for i, a := range want {
		for j, b := range want {
			if got := compareNames(a, b); cmp.Compare(got, 0) != cmp.Compare(i, j) {
				t.Errorf("%q against %q: %d", a, b, got)
			}
		}
	}
}

func TestTablesSortAcrossPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, Options{}).orders()
		for i := range pageSize + 5 {
			r.topic(fmt.Sprint("A", i))
		}
		r.send("one")
		for query, want := range map[string][]string{
			"sort=topic&page=2":   {"A50", "A51"},
			"sort=-topic":         {"Orders", "A54"},
			"sort=-messages":      {"Orders", "A0"}, // a column that is read only for the rows shown
			"sort=-queues,topic":  {"Orders", "A54"},
			"sort=topic&q=a&page": {"A0", "A1", "A2"},
		} {
			if got := r.get("topics?" + query).want(200).all(`<td><a href="topic\?name=(\w+)`); !slices.Equal(got[:len(want)], want) {
				t.Errorf("%s: got %v, want %v first", query, got, want)
			}
		}
		p := r.get("topics?sort=-messages&page=2")
		if got := p.all(`aria-sort="descending"><a href="([^"]*)`); !slices.Equal(got, []string{"?sort=messages"}) {
			t.Errorf("the sorted column links to %v", got)
		}
		r.get("topics?sort=on").want(400, "none of brokers, bytes")
	})
}

func FuzzSortRows(f *testing.F) {
	f.Add("-topic,brokers", "a01", "A1")
	f.Fuzz(func(t *testing.T, order, a, b string) {
		rows := []topicRow{{Name: a, Brokers: []string{b}}, {Name: b}}
		if sortRows(rows, order) == nil && order == "topic" && compareNames(rows[0].Name, rows[1].Name) > 0 {
			t.Errorf("not sorted: %v", rows)
		}
		if c := compareNames(a, b); cmp.Compare(c, 0) != -cmp.Compare(compareNames(b, a), 0) || (c == 0) != (a == b) {
			t.Errorf("%q against %q: %d", a, b, c)
		}
	})
}
