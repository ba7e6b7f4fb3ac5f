package archtest

import "testing"

// runScript stands in for .ci/run. Its one part prints the changed packages, those that the race detector would get,
// and whether go.mod has changed. It fails if the variable FAIL is set.
const runScript = `source .ci/lib.sh
source .ci/changes.sh
own_disk() { :; }
part_a() { own=$(changed_packages); echo changed: $own end; list=$(changed_packages --importers); echo packages: $list end; has_changed go.mod || true; [ -z "${FAIL:-}" ]; }
run_parts a "$@"
`

// newModule returns a clone with the packages low, middle and high, of which each imports the one before it.
// The tests of the package tested import low.
func newModule(t *testing.T) clone {
	c := newClone(t)
	c.write(map[string]string{
		".ci/run": runScript, "go.mod": "module m\ngo 1.27\n", "store/put.go": "package store",
		"low/a.go": "package low", "low/testdata/case": "1",
		"middle/a.go": `package middle; import _ "m/low"`, "high/a.go": `package high; import _ "m/middle"`,
		"tested/a_test.go": `package tested_test; import _ "m/low"`,
	})
	c.prints(`commit module`)
	return c
}

func TestAChangeIsCheckedWithItsDirectImporters(t *testing.T) {
	c := newModule(t)
	c.prints(`echo 2 >low/testdata/case && commit low && bash .ci/run`, `changed: m/low end`, `packages: m/low m/middle m/tested end`, `unchanged since \w+: go.mod`)
	c.prints(`echo 2 >low/notes.md && echo 2 >high/new.txt && bash .ci/run`, `packages: m/high end`)
	c.prints(`echo >>go.mod && bash .ci/run`, `packages: m/high m/low m/middle m/store m/tested end\n==`)
}

func TestChangesCountFromTheLastPass(t *testing.T) {
	c := newModule(t)
	const change = `change() { echo >>$1 && commit $1; }; `
	c.prints(`bash .ci/run && bash .ci/run`, `packages: end`)
	c.prints(change+`change high/a.go; change store/put.go; ! FAIL=1 bash .ci/run`, `packages: m/high m/store end`)
	// Neither that failure, nor a pass with a later base or with changes that are not committed, moves the base.
	c.prints(`GANTRY_BASE=HEAD bash .ci/run`, `packages: end`)
	c.prints(`echo >>high/a.go && bash .ci/run && git checkout -q .`)
	c.prints(`bash .ci/run`, `packages: m/high m/store end`)
	c.prints(`GANTRY_BASE=none bash .ci/run`, `packages: m/high m/low m/middle m/store m/tested end\n==`)
}

func TestWhatIsUnknownIsNotTakenForUnchanged(t *testing.T) {
	c := newModule(t)
	c.prints(`git clone -q --depth 1 "file://$PWD" "$TMPDIR/shallow" && bash "$TMPDIR/shallow/.ci/run"`, `packages: m/high m/low m/middle m/store m/tested end`)
	c.prints(`echo 'package low; import _ "m/high"' >low/a.go && ! bash .ci/run`, `import cycle`, `failed: a`)
}
