package archtest

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
)

// Prometheus accepts an alert that a merge has doubled, and then evaluates it twice.
func TestAlertsAreDistinct(t *testing.T) {
	rules, err := os.ReadFile(filepath.Join(root(t), "deploy", "chart", "alerts.yml"))
	if err != nil {
		t.Fatal(err)
	}
	seen := make(map[string]bool)
	for _, line := range regexp.MustCompile(`- alert: \w+`).FindAllString(string(rules), -1) {
		if seen[line] {
			t.Errorf("%q is there twice", line)
		}
		seen[line] = true
	}
	if len(seen) == 0 {
		t.Error("no alert was found")
	}
}
