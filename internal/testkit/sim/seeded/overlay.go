package seeded

import (
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

var (
	//go:embed runtime.go.txt
	runtimeFile string
	//go:embed hooks.go.txt
	hooksFile string
)

// An Edit replaces a text that a file has exactly once.
type Edit struct{ File, Old, New string }

func after(file, line, more string) Edit { return Edit{file, line, line + "\n" + more} }

// edits connect Go's library to runtime.go.txt.
var edits = []Edit{
	// Goroutines and timers belong to processes.
	after("runtime/runtime2.go", "\tbubble  *synctestBubble", "simProcess int32"),
	after("runtime/proc.go", "\t\tnewg.bubble = callergp.bubble", "newg.simProcess = callergp.simProcess"),
	after("runtime/time.go", "\tisFake bool         // timer is using fake time; immutable; can be read without lock", "simProcess int32"),
	after("runtime/time.go", "\tt := new(timeTimer)", "t.simProcess = getg().simProcess"),
	after("runtime/time.go", "\t\tbubble.changegstatus(gp, _Gdead, _Grunning)", "gp.simProcess = t.simProcess"),
	{"runtime/time.go", "\tif t.period > 0 {\n\t\t// Leave in heap", "\tif t.period > 0 && !simIsKilled(t.simProcess) {\n\t\t// Leave in heap"},
	after("runtime/mgcmark.go", "func scanstack(gp *g, gcw *gcWork) int64 {", "if gp.bubble != nil && simIsKilled(gp.simProcess) { return 0 }"),
	{"os/exec.go", "return syscall.Getpid()", "return 1000 + int(runtime.SimProcess())"},

	// The seed schedules, and nothing preempts.
	after("runtime/proc.go", "func runqempty(pp *p) bool {", "if sim.runnable > 0 { return false }"),
	after("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "if sim.on && gp.bubble != nil { simPut(gp); return }"),
	after("runtime/proc.go", "func runqget(pp *p) (gp *g, inheritTime bool) {", "if gp := simNext(); gp != nil { return gp, false }"),
	after("runtime/proc.go", "func retake(now int64) uint32 {", "if sim.on { return 0 }"),
	after("runtime/proc.go", "func preemptone(pp *p) bool {", "if sim.on { return false }"),
	{"runtime/proc.go", "\tif preempted && sched.gcwaiting.Load() {", "\tif sim.on && gp.bubble != nil || preempted && sched.gcwaiting.Load() {"},

	// The seed gives all other chance.
	after("runtime/rand.go", "func rand() uint64 {", "if sim.on && getg().bubble != nil { return simRand() }\nif true { return simNoChance }"),
	{"runtime/rand.go", "\tglobalRand.state.Init(*seed)", "\tclear(seed[:])\n\tglobalRand.state.Init(*seed)"},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "simRandn(uint32(norder + 1))"},
	{"runtime/mgc.go", "\tif poolcleanup != nil {", "\tif poolcleanup != nil && !sim.on {"},

	// Timers of the same moment fire in the order of their making. A select adds its timers to the heap
	// in the order of their addresses, so nothing may depend on when a timer enters or leaves the heap.
	{"runtime/time.go", "t.rand = cheaprand()", ""},
	after("runtime/time.go", "func (t *timer) init(f func(arg any, seq uintptr, delay int64), arg any) {", "sim.timers++\nt.rand = sim.timers"),

	// A context cancels its children in the order of their addresses, unless they have numbers.
	{"context/context.go", "children map[canceler]struct{}", "added int\nchildren map[canceler]int"},
	{"context/context.go", "make(map[canceler]struct{})", "make(map[canceler]int)"},
	{"context/context.go", "p.children[child] = struct{}{}", "p.children[child] = p.added\np.added++"},
	{"context/context.go", "\tfor child := range c.children {", "\tfor _, child := range c.childrenInOrder() {"},
	after("context/context.go", "\t\"internal/reflectlite\"", "\"slices\""),
	after("context/context.go", "var cancelCtxKey int", `
		func (c *cancelCtx) childrenInOrder() (children []canceler) {
			for child := range c.children {
				children = append(children, child)
			}
			slices.SortFunc(children, func(a, b canceler) int { return c.children[a] - c.children[b] })
			return children
		}`),

	// A gRPC server that stops goes through a map of its connections, which are hashed by their
	// addresses. With one hash for all of them, the order is that of their arrival.
	after("runtime/alg.go", "func interhash(p unsafe.Pointer, h uintptr) uintptr {",
		`if tab := (*iface)(p).tab; tab != nil && toRType(tab.Type).string() == "*transport.http2Server" { return h }`),

	// A bubble has a monotonic clock, and each process a wall clock.
	after("runtime/time.go", "func time_runtimeNow() (sec int64, nsec int32, mono int64) {", "if sim.on && getg().bubble != nil { return simNow() }"),
	{"time/time.go", "var startNano int64 = runtimeNano() - 1", "var startNano int64"},
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {", "if b := getg().bubble; sim.on && b != nil { return b.now }"),
}

// Overlay returns the files, by path, that "go build -overlay" must replace or add. goroot is the
// directory of Go and dir that of this package. Neither is changed.
func Overlay(goroot, dir string) (map[string]string, error) {
	src := filepath.Join(goroot, "src")
	files := map[string]string{filepath.Join(src, "runtime", "sim.go"): runtimeFile, filepath.Join(dir, "hooks.go"): hooksFile}
	if err := Apply(files, src, edits); err != nil {
		return nil, fmt.Errorf("the simulator's overlay does not fit this version of Go; use the Go of go.mod, or adapt package seeded: %w", err)
	}
	return files, nil
}

// Apply makes edits in files. It reads a file that is not among them from below root.
func Apply(files map[string]string, root string, edits []Edit) error {
	for _, e := range edits {
		path := filepath.Join(root, filepath.FromSlash(e.File))
		text, ok := files[path]
		if !ok {
			data, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			text = strings.ReplaceAll(string(data), "\r\n", "\n")
		}
		if n := strings.Count(text, e.Old); n != 1 {
			return fmt.Errorf("%s has %q %d times, not once", e.File, e.Old, n)
		}
		files[path] = strings.Replace(text, e.Old, e.New, 1)
	}
	return nil
}
