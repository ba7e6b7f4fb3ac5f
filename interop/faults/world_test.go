//go:build interop && linux

package faults

import (
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/gantrymq/gantry/internal/testkit/sim"
	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vnet"
)

// A world is a bridge of its own, with a network namespace for each machine.
type world struct {
	t              *testing.T
	bridge, subnet string
	machines       int
	share          string
}

var worlds atomic.Int32

func newWorld(t *testing.T) *world {
	n := worlds.Add(1)
	w := &world{t: t, bridge: fmt.Sprint("br", n), subnet: fmt.Sprintf("10.%d.%d.", n/256, n%256), share: t.TempDir()}
	// A bridge without an address of its own changes it as ports are added.
	run(t, fmt.Sprintf("link add %s address 02:00:00:00:00:01 type bridge\naddr add %s1/24 dev %[1]s\nlink set %[1]s up\n", w.bridge, w.subnet), "ip", "-batch", "-")
	t.Cleanup(func() { run(t, "", "ip", "link", "delete", w.bridge) })
	return w
}

func (w *world) NewMachine(name string) (sim.Machine, string) {
	w.machines++
	ip := fmt.Sprint(w.subnet, 1+w.machines)
	return newMachine(w.t, name, w.bridge, fmt.Sprint(w.bridge, "-", w.machines), ip), ip
}

func (w *world) Network() vnet.Network { return vnet.OS() }

func (w *world) Share() (vfs.FS, string) { return vfs.OS(), w.share }
