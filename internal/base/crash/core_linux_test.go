package crash

import (
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// Linux pipes a core dump to a program whatever the limit on its size is, unless the process is not dumpable.
func TestProcessIsDumpableOnlyOnRequest(t *testing.T) {
	const variable = "GANTRY_TEST_DUMPABLE"
	if os.Getenv(variable) != "" {
		EndBySignal()
		dumpable, err := unix.PrctlRetInt(unix.PR_GET_DUMPABLE, 0, 0, 0, 0)
		if want := os.Getenv("GOTRACEBACK") == "crash"; err != nil || (dumpable != 0) != want {
			t.Fatalf("dumpable is %d, %v; want %v", dumpable, err, want)
		}
		return
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, traceback := range []string{"", "crash"} {
		cmd := exec.Command(program, "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), variable+"=1", "GOTRACEBACK="+traceback)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("GOTRACEBACK=%s: %v\n%s", traceback, err, out)
		}
	}
}
