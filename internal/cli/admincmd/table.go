package admincmd

import (
	"strings"
	"text/tabwriter"

	"github.com/gantrymq/gantry/internal/cli/columns"
)

// A table has columns as wide as their cells. The verbs that mqadmin lacks print these.
type table struct {
	s     *session
	cells []byte
}

func (s *session) table(headings ...string) *table {
	return &table{s, []byte(strings.Join(headings, "\t") + "\n")}
}

// row adds a line; with --json it prints v instead.
func (t *table) row(v any, cells ...any) {
	t.s.object(v)
	t.cells = appendText(t.cells, strings.Repeat("%v\t", len(cells)-1)+"%v\n", cells...)
}

func (t *table) print() {
	if t.s.env.atTop {
		var rows [][]string
		for line := range strings.Lines(string(t.cells)) {
			rows = append(rows, strings.Split(strings.TrimSuffix(line, "\n"), "\t"))
		}
		t.s.text("%s", verbatim(columns.Fit(rows)))
		return
	}
	var b strings.Builder
	w := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	w.Write(t.cells)
	w.Flush()
	t.s.text("%s", verbatim(b.String()))
}
