package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// readText returns a file of the repository.
func readText(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root(t), name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A workflow cannot be tried on a developer's machine, so its steps only call scripts, which can.
// An action is named by its commit, because its owner can move a tag.
func TestWorkflowsOnlyCallScriptsAndPinnedActions(t *testing.T) {
	step := regexp.MustCompile(`(?m)^[ -]*((?:run|uses):.*)$`)
	script := regexp.MustCompile(`^run: (\.ci/\w+)[\w ./"$]*$`)
	action := regexp.MustCompile(`^uses: ([\w-]+/[\w-]+@[0-9a-f]{40} # v[\d.]+|\./\.github/\S+)$`)
	const dir = ".github/workflows/"
	workflows, err := os.ReadDir(filepath.Join(root(t), dir))
	if err != nil {
		t.Fatal(err)
	}
	for _, workflow := range workflows {
		steps := step.FindAllStringSubmatch(readText(t, dir+workflow.Name()), -1)
		if len(steps) == 0 {
			t.Errorf("%s has no steps", workflow.Name())
		}
		for _, m := range steps {
			if call := script.FindStringSubmatch(m[1]); call != nil && strings.HasPrefix(readText(t, call[1]), "#!") {
				continue
			}
			if !action.MatchString(m[1]) {
				t.Errorf("%s: %q is neither one call of a script in .ci nor an action with its commit and version", workflow.Name(), m[1])
			}
		}
	}
}
