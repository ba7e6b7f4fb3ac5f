package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// systemd sets the mode of a state directory at each start, and its default lets every account in.
func TestUnitsKeepOtherAccountsOutOfTheirDirectories(t *testing.T) {
	units, err := filepath.Glob("../../deploy/*.service")
	if err != nil || len(units) == 0 {
		t.Fatalf("the units are %q, %v", units, err)
	}
	for _, name := range units {
		if unit, err := os.ReadFile(name); err != nil || !strings.Contains(string(unit), "\nStateDirectoryMode=0750\n") {
			t.Errorf("%s has no StateDirectoryMode=0750: %v", name, err)
		}
	}
}
