//go:build sim

package sim

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A new kind of state gets a row in the manual, and must then get a comparison here.
func TestAllStateIsCompared(t *testing.T) {
	page, err := os.ReadFile("../../../docs/internals/replication.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "\n| State |")
	table, _, _ = strings.Cut(table, "\n\n")
	var rows []string
	for _, row := range regexp.MustCompile(`\n\| (.*?) \|`).FindAllStringSubmatch(table, -1) {
		rows = append(rows, row[1])
	}
	slices.Sort(rows)
	if compared := slices.Sorted(maps.Keys(comparisons)); !slices.Equal(rows, compared) {
		t.Errorf("the manual lists\n%q, but the test knows\n%q", rows, compared)
	}
}
