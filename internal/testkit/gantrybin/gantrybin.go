// Package gantrybin gives tests the gantry program, to run it as a process.
package gantrybin

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// variable names a binary that is taken instead of building one. The scripts in .ci
// set it, so that the program is linked once for all packages.
const variable = "GANTRY_TEST_BINARY"

// Build returns the absolute path of the program. It builds the program in dir, unless
// the environment names one. Linking takes seconds: call it once in a package.
func Build(dir string) (string, error) {
	if binary := os.Getenv(variable); binary != "" {
		return filepath.Abs(binary)
	}
	binary := filepath.Join(dir, "gantry")
	if out, err := exec.Command("go", "build", "-o", binary, "github.com/gantrymq/gantry/cmd/gantry").CombinedOutput(); err != nil {
		return "", fmt.Errorf("build gantry: %w\n%s", err, out)
	}
	return filepath.Abs(binary)
}
