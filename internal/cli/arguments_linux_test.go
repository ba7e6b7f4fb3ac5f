package cli

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestProcessListShowsNoPassword(t *testing.T) {
	const variable = "GANTRY_TEST_ARGUMENTS"
	args := []string{
		"serve", "--set", "consolePassword=hush", `--set=initAuthenticationUser={"username":"root","password":"hush"}`,
		"--secret-key", "hush", "--secret-key=hush", "user", "-p", "hush", "-phush", "--password", "hush", "--set", "brokerName=shown",
	}
	if os.Getenv(variable) != "" {
		HidePasswords()
		line, err := os.ReadFile("/proc/self/cmdline")
		if shown := string(line); err != nil || strings.Contains(shown, "hush") || !strings.Contains(shown, "consolePassword=*") || !strings.Contains(shown, "brokerName=shown") {
			t.Errorf("the process list shows %q, %v", line, err)
		}
		if got := os.Args[len(os.Args)-len(args):]; !slices.Equal(got, args) {
			t.Errorf("the program gets %q", got)
		}
		return
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, append([]string{"-test.run=^" + t.Name() + "$"}, args...)...)
	cmd.Env = append(os.Environ(), variable+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
