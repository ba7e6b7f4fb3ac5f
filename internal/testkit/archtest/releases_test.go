package archtest

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// migrations is the one package that knows what each release has stored.
const migrations = "internal/storage/migrate"

// namedRelease matches the number or the commit of a release of Gantry, and words for its past releases.
var namedRelease = regexp.MustCompile(`(?i)(^|[^.\dv])0\.[1-9]\d?\.\d+($|[^.\d]|\.\D|\.$)` +
	`|\b(d561750|03bff58|a6646012|6ee19cd3|12eddb56|2b162693|93e358a9)` +
	`|\b(early|earlier|older|old|previous|former|last) (releases?|Gantry|versions? of Gantry)\b`)

// commentBreak matches the start of a comment's next line, so that a phrase is found across it.
var commentBreak = regexp.MustCompile(`\n\s*// ?`)

func releasesIn(source string) []string {
	return namedRelease.FindAllString(commentBreak.ReplaceAllString(source, " "), -1)
}

// Code for a peer says what the peer lacks, and code for a format says what the format has.
func TestProductNamesNoRelease(t *testing.T) {
	sources(t, func(pkg, file string) {
		if within(pkg, migrations) || within(pkg, "internal/testkit") || within(pkg, "bench") {
			return
		}
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, phrase := range releasesIn(string(source)) {
			t.Errorf("%s speaks of %q; only %s knows releases", file, phrase, migrations)
		}
	})
}

func TestReleasesAreRecognised(t *testing.T) {
	for source, want := range map[string]bool{
		"// Release 0.3.0 wrote it":                   true,
		"// It is from 0.4.0.":                        true,
		"// as at 2b162693":                           true,
		"// is of an earlier\n\t// release, and then": true,
		`errors.New("an older Gantry")`:               true,
		`"10.0.1.1:9876", "0.0.0.0", "0.1.2.3"`:       false,
		"// RocketMQ 5.3.0 and 4.9.4":                 false,
		"// an earlier message; a later release":      false,
	} {
		if got := releasesIn(source); (len(got) > 0) != want {
			t.Errorf("%q: found %q", source, got)
		}
	}
}

// A file is named for its job. What serves RocketMQ is in java.go.
func TestNoFileIsNamedForThePast(t *testing.T) {
	err := fs.WalkDir(os.DirFS(root(t)), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != "." && strings.HasPrefix(d.Name(), ".") {
			return fs.SkipDir
		}
		isOfThePast := slices.ContainsFunc([]string{"earlier", "legacy"}, func(word string) bool { return strings.Contains(d.Name(), word) })
		if isOfThePast && strings.HasSuffix(path, ".go") {
			t.Errorf("%s is named for the past; name it for its job, or delete it", path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
