//go:build interop && linux

package takeover

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/gantrymq/gantry/internal/testkit/gantrybin"
	"github.com/gantrymq/gantry/interop/artifacts"
)

// binaryEnv names the program for the tests, once they run in their namespaces.
const binaryEnv = "GANTRY_TAKEOVER_BINARY"

// The versions of RocketMQ.
const (
	java4 = "4.9.4"
	java5 = "5.5.1"
)

func TestMain(m *testing.M) {
	flag.Parse()
	if testing.Short() {
		return
	}
	if os.Getenv(binaryEnv) != "" {
		os.Exit(m.Run())
	}
	if err := runIsolated(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func jars(version string) (string, error) {
	return artifacts.Jars(context.Background(), "servers", "../cluster/java", version)
}

// runIsolated fetches what the tests need, and runs them in namespaces of their own: Java
// brokers listen on all addresses, and none may outlive the tests.
func runIsolated() error {
	dir, err := os.MkdirTemp("", "gantry-takeover-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	binary, err := gantrybin.Build(dir)
	_, err4 := jars(java4)
	_, err5 := jars(java5)
	if err := errors.Join(err, err4, err5); err != nil {
		return err
	}
	args := []string{"--net", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", "-c", `ip link set lo up && exec "$@"`, "sh"}
	cmd := exec.Command("unshare", append(args, os.Args...)...)
	cmd.Env = append(os.Environ(), binaryEnv+"="+binary, "TMPDIR="+dir)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// await polls until try succeeds: another process offers no event to wait for.
func await(t *testing.T, what string, try func() error) {
	t.Helper()
	var err error
	for range 2400 {
		if err = try(); err == nil {
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	t.Fatalf("waited in vain for %s: %v", what, err)
}

// convert runs the command, which must succeed.
func convert(t *testing.T, args ...string) (string, *os.ProcessState) {
	t.Helper()
	cmd := exec.Command(os.Getenv(binaryEnv), append([]string{"store", "convert"}, args...)...)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	must(t, err)
	return string(out), cmd.ProcessState
}
