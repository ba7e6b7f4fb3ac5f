package archtest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/tier"
)

// longScript stands in for .ci/long. The variables A and SIM hold what its two parts do.
const longScript = `source .ci/lib.sh
source .ci/results.sh
own_disk() { :; }
is_whole() { [ -z "${LESS_THAN_WHOLE:-}" ]; }
part_a() { eval "${A:-}"; echo "a has ended"; }
part_sim() { eval "${SIM:-}"; }
prepare_a() { export PREPARED=1; echo "a is prepared"; }
beside=${BESIDE:-} quiet=${QUIET:-}
GATE=a
run_kept_parts "a sim" "$@"
`

// A clone is a repository with the libraries of .ci, and a product of one file.
type clone struct {
	t         *testing.T
	dir, home string
}

func newClone(t *testing.T) clone {
	tier.Full(t, "it runs bash and git")
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip(err)
	}
	t.Parallel()
	c := clone{t, t.TempDir(), t.TempDir()}
	c.prints(`mkdir docs && git init -q`)
	files := map[string]string{".ci/long": longScript, "store/put.go": "1"}
	for _, name := range []string{".ci/lib.sh", ".ci/results.sh", ".ci/changes.sh", ".gitignore"} {
		files[name] = readText(t, name)
	}
	c.write(files)
	c.prints(`commit first`)
	return c
}

// write puts files into the clone, by their paths.
func (c clone) write(files map[string]string) {
	c.t.Helper()
	for name, text := range files {
		path := filepath.Join(c.dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o600)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// prints runs shell commands, which must succeed. Their output must match each pattern.
func (c clone) prints(commands string, patterns ...string) string {
	c.t.Helper()
	cmd := exec.Command("bash", "-c", `long() { bash .ci/long "$@"; }
		commit() { git add -A && git -c user.name=test -c user.email=test@example.invalid commit -qm "$1"; }
		`+commands)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + os.Getenv("PATH"), "HOME=" + c.home, "TMPDIR=" + c.t.TempDir()}
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", commands, err, out)
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).Match(out) {
			c.t.Errorf("%s: no %q in\n%s", commands, pattern, out)
		}
	}
	return string(out)
}

func TestLongRunIsContinued(t *testing.T) {
	c := newClone(t)
	if out := c.prints(`! A=false long --continue`, `failed: a\n`, `not passed: a\n`); strings.Contains(out, "a has ended") {
		t.Errorf("the part went on after a failed command:\n%s", out)
	}
	c.prints(`! long --table`, `a \| FAILED`, `sim \| ok`, `not passed: a\n`)
	c.prints(`echo 1 | tee store/put_test.go README.md >docs/a.svg && commit tests && SIM=false long --continue`,
		`changed by \w+ \(first\)`, `a \| ok .* earlier failures: 1`, `All 2 parts have passed`)
	c.prints(`A=false SIM=false long --continue`, `All 2 parts have passed`)
	c.prints(`echo 2 >store/put.go && commit second && long a && ! long --table`, `\(second\)`, `a \| ok`, `sim \| outdated`)
}

func TestOnlyTheGateDecidesARelease(t *testing.T) {
	c := newClone(t)
	c.prints(`! A=false long --gate`, `not passed: a\n`)
	c.prints(`SIM=false long --gate && long --gate --table && ! long --table`, `All 1 parts have passed`, `sim \| not run`)
}

// Each part waits for the other at a named pipe, so both can end only if they run at the same time.
func TestAPartRunsBesideTheOthers(t *testing.T) {
	c := newClone(t)
	const meet = `export BESIDE=a SIM='timeout 60 cat $TMPDIR/pipe'; mkfifo $TMPDIR/pipe; meet='echo met | timeout 60 tee $TMPDIR/pipe'; `
	c.prints(meet+`! A="$meet; false" long --continue`, `a is prepared`, `failed: a\n`, `a \| FAILED`, `sim \| ok`)
	c.prints(meet+`A=$meet long a sim && long --table`, `a has ended`, `All 2 parts have passed`)
	c.prints(`BESIDE=a QUIET=sim A='sleep 0.2' SIM='[ -z "${PREPARED:-}" ]; [ -e $work/a.line ]' long a sim`, `all parts passed`)
}

func TestOnlyAWholePartOfACommitPasses(t *testing.T) {
	c := newClone(t)
	c.prints(`echo 2 >store/put.go && long a && git checkout -q . && ! long --table`, `counts for no commit`, `a \| not run`)
	c.prints(`A='echo 2 >store/put.go' long a && git checkout -q . && ! long --table`, `counts for no commit`, `a \| not run`)
	c.prints(`LESS_THAN_WHOLE=1 long a && ! long --table`, `a \| partial`)
	c.prints(`A='skip "no tool"' long a && ! long --table`, `skipped: no tool`, `these were skipped: a\n`, `a \| skipped`)
	c.prints(`A='kill -9 $$' long a; ! long --table`, `a \| unfinished`)
	c.prints(`long a && LESS_THAN_WHOLE=1 long a && ! long --table`, `a \| ok`)
	c.prints(`! A=false LESS_THAN_WHOLE=1 long a && ! long --table`, `a \| FAILED`)
}

func TestSimulatedFaultsAreSummed(t *testing.T) {
	c := newClone(t)
	const run = `run() { printf '%-4s seed %d: pair [users backup], %d faults and 7 planned actions in 9m0s simulated, 3.1 s of CPU\n' "$@"; }; export -f run; `
	c.prints(run+`SIM='run ok 1 70; run ok 2 30' long sim; SIM='run ok 2 30; run ok 3 5' long sim; ! long --table`,
		`passed 105 faults and 21 planned actions in 3 runs, and no run has failed`)
	c.prints(run+`SIM='run FAIL 987654321 9; false' long sim; SIM='run ok 5 20' long sim; ! long --table`,
		`passed 125 faults and 28 planned actions in 4 runs, 20 of those faults since the last failure. These seeds have failed: 987654321\n`)
	c.prints(`echo 2 >store/put.go && commit second && ! long --table`, `passed 0 faults and 0 planned actions in 0 runs`)
}

// A part that neither the gate nor an area has would never run.
func TestContributingSaysWhenEachPartRuns(t *testing.T) {
	script := readText(t, ".ci/long")
	_, section, _ := strings.Cut(readText(t, "CONTRIBUTING.md"), "\n## The long checks\n")
	section, _, _ = strings.Cut(section, "\n## ")
	gate, _, _ := strings.Cut(section, "The other parts")
	for pattern, text := range map[string]string{`(?m)^GATE="(.*)"`: gate, `(?m)^run_kept_parts "(.*?)"`: section} {
		for part := range strings.FieldsSeq(regexp.MustCompile(pattern).FindStringSubmatch(script)[1]) {
			if !strings.Contains(text, "`"+part+"`") {
				t.Errorf("CONTRIBUTING.md does not say when the part %s runs", part)
			}
		}
	}
}
