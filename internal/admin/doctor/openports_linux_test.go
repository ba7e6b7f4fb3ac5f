package doctor

import (
	"os"
	"os/exec"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/gantrymq/gantry/broker"
	"github.com/gantrymq/gantry/internal/admin"
	"github.com/gantrymq/gantry/internal/client"
)

// TestOpenPorts runs again in a network namespace of its own, where a port on all addresses is open to nobody.
func TestOpenPorts(t *testing.T) {
	t.Parallel()
	const inside = "GANTRY_TEST_IN_NAMESPACE"
	if os.Getenv(inside) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestOpenPorts$")
		cmd.Env = append(os.Environ(), inside+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{
			Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
			UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
		}
		if out, err := cmd.CombinedOutput(); cmd.ProcessState == nil {
			t.Skipf("no network namespace: %v", err)
		} else if err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	if err := raiseLoopback(); err != nil {
		t.Skipf("no loopback interface: %v", err)
	}
	wide := []string{"bindAddress=0.0.0.0", "brokerIP1=127.0.0.1"}
	r := newRig(t, wide...)
	r.expect(r.examine(nil), OpenPorts, "Broker broker-a", "neither authenticationEnabled nor aclEnable")

	r = newRig(t)
	r.startBroker("broker-b", func(o *broker.Options) { o.GRPCListen = "0.0.0.0:18081" })
	r.expect(r.examine(nil), OpenPorts, "Broker broker-b", ":18081")

	r = newRig(t)
	r.startBroker("broker-b", nil, append(wide, "authenticationEnabled=true", `initAuthenticationUser={"username":"root","password":"12345678"}`)...)
	r.Admin = admin.New(r.connect(client.Options{Credentials: client.Credentials{AccessKey: "root", SecretKey: "12345678"}}))
	r.expectHealthy(r.examine(nil))
}

func raiseLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}
