package main

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/gantrymq/gantry/internal/testkit/golden"
	"github.com/gantrymq/gantry/internal/testkit/sim/seeded"
)

const simDir = "internal/testkit/sim"

// build builds the test binary of package virtual in dir, with the overlay and the invariants. The binary
// has all mutations, switched off, so that the tree is compiled only once for all uses. Go's coverage
// does not read an overlay, so with -cover it has none.
func build(dir string) (*simulator, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	root, err := golden.Root()
	if err != nil {
		return nil, err
	}
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return nil, fmt.Errorf("go env GOROOT: %w", err)
	}
	files, err := seeded.Overlay(strings.TrimSpace(string(goroot)), filepath.Join(root, simDir, "seeded"))
	if err == nil && *coverFile == "" {
		err = mutate(files, root)
	}
	if err != nil {
		return nil, err
	}
	overlay, err := writeOverlay(dir, files)
	if err != nil {
		return nil, err
	}
	s := &simulator{root: root, binary: filepath.Join(dir, "sim.test")}
	args := []string{"test", "-c", "-vet=off", "-tags", "invariants,sim", "-overlay", overlay}
	if *coverFile != "" {
		s.binary, s.coverage = filepath.Join(dir, "covering.test"), newCoverage()
		args = append(args, "-covermode=set", "-coverpkg=./"+strings.Join(coveredPackages, ",./"))
	}
	cmd := exec.Command("go", append(args, "-o", s.binary, "./"+simDir+"/virtual")...)
	cmd.Dir, cmd.Env = root, append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("the simulator does not build; if the errors are in Go's library, its overlay does not fit this version of Go: %w\n%s", err, out)
	}
	return s, nil
}

// writeOverlay returns the name of the file for "go build -overlay".
func writeOverlay(dir string, files map[string]string) (string, error) {
	replace := map[string]string{}
	for path, text := range files {
		name, err := writeOnce(dir, []byte(text))
		if err != nil {
			return "", err
		}
		replace[path] = name
	}
	data, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	return writeOnce(dir, data)
}

// writeOnce names a file by its content, so that several builds can share a directory.
func writeOnce(dir string, data []byte) (name string, err error) {
	name = filepath.Join(dir, fmt.Sprintf("%x.txt", sha256.Sum256(data)))
	if _, err := os.Stat(name); err == nil {
		return name, nil
	}
	return name, os.WriteFile(name, data, 0o600)
}
