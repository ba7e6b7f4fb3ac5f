package console

import (
	"fmt"
	"net/http/httptest"
	"testing"
)

func TestPaging(t *testing.T) {
	type pager struct {
		first, last, total int
		previous, next     string
	}
	for _, tc := range []struct {
		rows, page int
		want       pager
	}{
		{0, 0, pager{1, 0, 0, "", ""}},
		{50, 1, pager{1, 50, 50, "", ""}},
		{101, 2, pager{51, 100, 101, "?page=1&q=x", "?page=3&q=x"}},
		{101, 9, pager{101, 101, 101, "?page=2&q=x", ""}},
	} {
		v := &visit{r: httptest.NewRequest("GET", fmt.Sprint("/?q=x&page=", tc.page), nil)}
		must(0, v.r.ParseForm())
		got := tableOf(v, "", make([]pair, tc.rows))
		if (pager{got.First, got.Last, got.Total, got.Previous, got.Next}) != tc.want || len(got.Rows) != got.Last-got.First+1 {
			t.Errorf("page %d of %d rows: %d rows, %+v", tc.page, tc.rows, len(got.Rows), got)
		}
	}
}
