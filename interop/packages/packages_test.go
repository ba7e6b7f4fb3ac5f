//go:build interop && linux

package packages

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/manual"
)

func TestPytest(t *testing.T) {
	p := newProject(t)
	p.env = append(p.env, "PIP_CONSTRAINT="+clientFile(t, "python/requirements.txt"))
	p.follow("pytest")

	// The disk is 95 % full, which is above the limits at which "gantry serve" deletes and rejects messages.
	p.passes(`unshare --mount sh -ec 'mount -t tmpfs -o size=1000m none "$TMPDIR"; fallocate -l 950MiB "$TMPDIR/filler"; .venv/bin/pytest -q'`)

	p.add("pytest")
	p.failsWithLog(".venv/bin/pytest -q test_more.py -k 'not hangs'", "1 failed, 2 passed")
	p.isKilled(".venv/bin/pytest -k hangs")

	// The path of the production file is relative to the project's root.
	p.add("production")
	p.passesWith(".venv/bin/pip install pytest-xdist==3.9.0 execnet==2.1.2 && cd tests && ../.venv/bin/pytest -q -n 2", "4 passed")
}

func TestNode(t *testing.T) {
	p := newProject(t)
	// The lock pins what the client depends on.
	p.passes("cp '" + clientFile(t, "node") + "'/package*.json .")
	p.follow("Node.js")

	p.add("node")
	p.passes("node --test-name-pattern=passes more.cjs")
	p.failsWithLog("node --test-name-pattern=fails more.cjs", "fail 1")
	p.failsWithLog("node --test-name-pattern=aborted more.cjs", "fail 1")
	p.isKilled("node --test-name-pattern=hangs more.cjs")
	p.add("production")
	p.passesWith("node project.mjs", "pass 4")

	// The runners are installed in the parent directory, because "npm ci" would remove the packages.
	p.check(os.CopyFS(filepath.Dir(p.dir), os.DirFS("testdata/runners")))
	p.passes("cd .. && npm ci --no-audit")
	p.failsWithLog("../node_modules/.bin/jest --maxWorkers 2 --testRegex 'jest.*test.cjs$'", "1 failed, 2 passed")
	p.failsWithLog("../node_modules/.bin/vitest run --maxWorkers 2 vitest", "1 failed | 3 passed")
}

// Both examples take the jar from Maven's local repository, so one follows the other.
func TestJava(t *testing.T) {
	const parallel = " -Djunit.jupiter.execution.parallel.enabled=true -Djunit.jupiter.execution.parallel.mode.default=concurrent"
	p := newProject(t)
	p.follow("JUnit")
	p.add("junit")
	p.failsWithLog("mvn -B -o test -Dtest='MoreTest#passes*+fails,SharedTest'"+parallel, "Tests run: 8, Failures: 1, Errors: 0")
	p.isKilled("mvn -B -o test -Dtest='MoreTest#hangs'")

	p.changeDirectory()
	p.follow("Spring Boot")
	p.add("spring")
	p.add("production")
	p.failsWithLog("mvn -B -o test -Dtest='MoreTest#passes*+fails,BillingTest'", "Tests run: 4, Failures: 1, Errors: 0")
	p.isKilled("mvn -B -o test -Dtest='MoreTest#hangs'")

	const parallelClasses = " -Djunit.jupiter.execution.parallel.enabled=true -Djunit.jupiter.execution.parallel.mode.classes.default=concurrent"
	for _, pom := range []string{"pom.xml", "pom-2.xml"} {
		for _, mode := range []string{"", parallelClasses} {
			p.passesWith("mvn -B test -Dtest='Project*Test' -f "+pom+mode, "Tests run: 6, Failures: 0, Errors: 0")
		}
	}
	if left, _ := filepath.Glob(filepath.Join(p.offsets, "*gantry*")); len(left) > 0 {
		t.Errorf("broadcasting consumers have left %v", left)
	}
}

func TestPOMHasWhatMavenCentralRequires(t *testing.T) {
	text, err := os.ReadFile("../../deploy/packages/java/pom.xml")
	if err != nil {
		t.Fatal(err)
	}
	var pom struct {
		Name        string `xml:"name"`
		Description string `xml:"description"`
		URL         string `xml:"url"`
		License     string `xml:"licenses>license>name"`
		Developer   string `xml:"developers>developer>name"`
		Connection  string `xml:"scm>connection"`
		Sources     string `xml:"scm>url"`
	}
	err = xml.Unmarshal(text, &pom)
	if err != nil || slices.Contains([]string{pom.Name, pom.Description, pom.URL, pom.License, pom.Developer, pom.Connection, pom.Sources}, "") {
		t.Errorf("got %+v, %v", pom, err)
	}
}

func TestEveryExampleIsFollowed(t *testing.T) {
	for _, b := range manual.Read(t, page) {
		if !slices.Contains([]string{"pytest", "Node.js", "JUnit", "Spring Boot"}, b.Section) {
			t.Errorf("no test runs this block of the section %q:\n%s", b.Section, b.Text)
		}
	}
}
