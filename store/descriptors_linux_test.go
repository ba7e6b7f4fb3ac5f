package store

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/gantrymq/gantry/internal/base/fdlimit"
)

const limitedEnv = "GANTRY_TEST_LIMITED"

// With a limit of 1024, something takes all descriptors but a few, and new queues get their first message.
func TestRealLackOfDescriptors(t *testing.T) {
	if os.Getenv(limitedEnv) == "" { // the limit holds for a whole process
		t.Parallel()
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), limitedEnv+"=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	must(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 1024, Max: 1024}))
	c := newSite(t, variant{os: true, async: true})
	s := c.open()
	defer s.Close()
	c.put(s, keyed(0))
	fill := func(topic string) {
		for i := range 12 {
			c.put(s, toTopic(fmt.Sprint(topic, i), "first"))
		}
		waitDispatched(t, s)
	}
	var taken []io.Closer
	keep := func(n int) {
		for ; len(taken) > n; taken = taken[:len(taken)-1] {
			must(t, taken[len(taken)-1].Close())
		}
	}
	defer keep(0)

	fill("Before")
	for f, err := os.Open(os.DevNull); err == nil; f, err = os.Open(os.DevNull) {
		taken = append(taken, f)
	}
	keep(len(taken) - 4)
	fill("During")
	if err := s.Sync(t.Context()); !errors.Is(err, syscall.EMFILE) || s.Writable() != nil {
		t.Fatalf("without descriptors Sync returns %v, and Writable %v", err, s.Writable())
	}
	keep(0)
	must(t, s.Sync(t.Context()))

	// Idle clients cannot do the same. Their ends are in this process too.
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	l := fdlimit.Listener(inner)
	defer l.Close()
	for {
		client, err := net.Dial("tcp", l.Addr().String())
		must(t, err)
		taken = append(taken, client)
		accepted, err := l.Accept()
		if errors.Is(err, fdlimit.ErrReserved) {
			break
		}
		must(t, err)
		taken = append(taken, accepted)
	}
	if len(taken) < 656 || len(taken) > 768 {
		t.Errorf("connections have taken %d descriptors, want nearly three quarters", len(taken))
	}
	fill("Beside")
	must(t, s.Sync(t.Context()))
	c.verify(s)
}
