package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestCoverageSumsUpRuns(t *testing.T) {
	root := t.TempDir()
	source := "package p\n\nfunc first() {\n\tprintln()\n}\n\nfunc second() {\n\tprintln()\n}\n\nfunc third() {\n\tprintln()\n\tprintln()\n}\n"
	if err := os.WriteFile(filepath.Join(root, "p.go"), []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}
	profile := func(first, second string) string {
		file := modulePrefix + "p.go:"
		return "mode: set\n" + file + "3.14,5.2 1 " + first + "\n" + file + "7.15,9.2 1 " + second + "\n" + file + "11.14,14.2 2 0\n"
	}
	c := newCoverage()
	for _, text := range []string{profile("1", "0"), "", profile("0", "1")} {
		if err := c.add(text); err != nil {
			t.Fatal(err)
		}
	}
	if got, want := c.profile(), profile("1", "1"); got != want {
		t.Errorf("got the profile\n%s\nwant\n%s", got, want)
	}
	var report strings.Builder
	want := "never entered in p.go: third\nsim: .: 2 of 4 statements reached, 50 %\n"
	if err := c.report(&report, root); err != nil || report.String() != want {
		t.Errorf("got %q, %v; want %q", report.String(), err, want)
	}
	if err := c.add("p.go:3.14,5.2 many\n"); err == nil {
		t.Error("a broken profile is accepted")
	}
}

func FuzzCoverageProfile(f *testing.F) {
	f.Add("mode: set\np.go:3.14,5.2 1 1\n")
	f.Fuzz(func(_ *testing.T, text string) { _ = newCoverage().add(text) })
}
