package console

import (
	"math"
	"slices"
	"strings"
)

const pageSize = 50

// A pager says which rows of a list are shown.
type pager struct {
	First, Last, Total int
	Previous, Next     string // addresses; "": there is none
}

// pageOf returns the rows that the parameter "page" chooses. A page beyond the end is
// the last one, since lists shrink.
func pageOf[T any](v *visit, rows []T) ([]T, pager) {
	pages := (len(rows) + pageSize - 1) / pageSize
	n := max(min(int(v.number("page", math.MaxInt32)), pages), 1)
	p := pager{First: (n-1)*pageSize + 1, Last: min(n*pageSize, len(rows)), Total: len(rows)}
	if n > 1 {
		p.Previous = v.With("page", n-1)
	}
	if n < pages {
		p.Next = v.With("page", n+1)
	}
	return rows[p.First-1 : p.Last], p
}

// matching keeps the rows whose text contains the parameter "q", in any case.
func matching[T any](v *visit, rows []T, text func(T) string) []T {
	q := strings.ToLower(v.Field("q"))
	return slices.DeleteFunc(rows, func(row T) bool { return !strings.Contains(strings.ToLower(text(row)), q) })
}
