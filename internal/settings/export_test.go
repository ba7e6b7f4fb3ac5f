package settings

// A Row is a row of the table, for tests that import the owners.
type Row struct{ Name, Mode, Field string }

func Rows(owner Owner) (rows []Row) {
	for _, s := range table[owner] {
		rows = append(rows, Row{s.name, string(s.mode), s.field})
	}
	return rows
}
