package settings

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var errPlaceholder = errors.New("variables are replaced only as ${NAME} or ${file:PATH}, and not in a request: write the value out")

var errBackslash = errors.New(`the path has a control character: a backslash begins an escape such as \r or \t, so write / or \\`)

// placeholder matches the variables of shells, Windows and Java frameworks.
var placeholder = regexp.MustCompile(`^~|\$\{|(^|[/\\])(\$[\w(]|%\w+%)`)

func isPath(name string) bool {
	r := rowOf(name)
	return r != nil && r.isPath
}

// RootDir returns the directory that storePathRootDir names, or "".
func (src *Source) RootDir() (string, error) {
	root, _ := src.Take(RootDir)
	return src.expand(RootDir, root, "")
}

// ControllerDir returns the directory that controllerStorePath names, or "".
func (src *Source) ControllerDir() (string, error) {
	dir, _ := src.Take(ControllerStorePath)
	return src.expand(ControllerStorePath, dir, "")
}

// KVConfigFile is the name of a name server's KV configuration.
const KVConfigFile = "kvConfig.json"

// KVConfigDir returns the directory of kvConfigPath, or "".
func (src *Source) KVConfigDir() (string, error) {
	name, _ := src.Take(KVConfigPath)
	if name == "" {
		return "", nil
	}
	if filepath.Base(name) != KVConfigFile {
		return "", badValue(KVConfigPath, name, errors.New("not supported: the file is called "+KVConfigFile))
	}
	return src.expand(KVConfigPath, filepath.Dir(name), "")
}

// logDir resolves a directory of the commit log for the store in dir. One below
// storePathRootDir is taken below dir, so that a copy of a store opens with the
// original's configuration. Any other is rejected for a copy: it holds the
// original's log.
func (src *Source) logDir(name, logDir, dir string) (string, error) {
	root, _ := src.Take(RootDir)
	if rel, ok := below(root, logDir); ok && !placeholder.MatchString(rel) {
		return filepath.Join(dir, rel), nil
	}
	expanded, err := src.expand(name, logDir, dir)
	if err != nil || root == "" || expanded != logDir && strings.HasPrefix(logDir, rootVariable) {
		return expanded, err
	}
	if root, err = src.RootDir(); err != nil {
		return "", err
	}
	if rel, ok := below(root, expanded); ok {
		return filepath.Join(dir, rel), nil
	}
	a, errA := filepath.Abs(root)
	b, errB := filepath.Abs(dir)
	if errA != nil || errB != nil || a != b {
		return "", fmt.Errorf("%s belongs to the store in %s=%s; if it is that of %s, add %s=%s", logDir, RootDir, root, dir, RootDir, dir)
	}
	return expanded, nil
}

func below(root, dir string) (rel string, ok bool) {
	rel, err := filepath.Rel(root, dir)
	return rel, root != "" && err == nil && filepath.IsLocal(rel)
}

const rootVariable = "${" + RootDir + "}"

// expand replaces the variable that begins dir, the value of the setting name,
// and rejects variables whose meaning is not certain, and unintended escapes.
//
// RocketMQ replaces nothing. A directory that a server
// has made under the literal name holds data, and stays in use.
func (src *Source) expand(name, dir, root string) (string, error) {
	escaped := strings.ContainsAny(dir, "\t\n\f\r")
	if !escaped && !placeholder.MatchString(dir) {
		return dir, nil
	}
	if entries, _ := os.ReadDir(dir); len(entries) > 0 {
		src.warn(name, "a directory with exactly this name exists and is used; move it and write its path out")
		return dir, nil
	}
	if escaped {
		return "", badValue(name, dir, errBackslash)
	}
	variable, rest, _ := strings.Cut(filepath.ToSlash(dir), "/")
	var value string
	switch variable {
	case "~", "${user.home}":
		value, _ = os.UserHomeDir() // rejected below when there is none
	case rootVariable:
		value = root
	}
	if value == "" || placeholder.MatchString(rest) {
		return "", badValue(name, dir, cmp.Or(src.unresolved[name], errPlaceholder))
	}
	return filepath.Join(value, rest), nil
}
