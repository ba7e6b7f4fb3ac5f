package roles

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

func TestEveryCopiedFileHasOneKind(t *testing.T) {
	count := make(map[string]int)
	for _, k := range kinds {
		for _, row := range k.files {
			count[row.Name]++
		}
	}
	for _, row := range statefile.All {
		if n := count[row.Name]; n > 1 || (n == 1) != (row.Slave == statefile.Copied) {
			t.Errorf("%s has %d kinds, and its row says that a slave %s", row.Name, n, row.Slave)
		}
	}
}
