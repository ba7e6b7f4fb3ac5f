package virtual

import (
	"fmt"
	"math/rand/v2"
	"strings"

	"github.com/gantrymq/gantry/internal/testkit/sim"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
)

// A trap is the write before which a process dies.
type trap struct {
	sim.Write // Nth counts down
	power     *rand.Rand
	crashed   func(write string)
}

func (m *machine) CrashAt(w sim.Write, power *rand.Rand, crashed func(write string)) {
	if m.process != nil {
		m.process.trap = &trap{w, power, crashed}
	}
}

func (m *machine) isTrapped(c faultfs.Call) bool {
	if m.process == nil || m.process.trap == nil {
		return false
	}
	switch m.process.trap.Kind {
	case sim.LogWrite:
		return strings.HasPrefix(c.Name, dataDir+"/commitlog")
	case sim.TableWrite:
		return strings.HasPrefix(c.Name, dataDir+"/config")
	case sim.RaftWrite:
		return strings.HasPrefix(c.Name, dataDir+"/"+sim.ControllerDir)
	case sim.ShareWrite:
		return strings.HasPrefix(c.Name, shareDir)
	case sim.Sync:
		return c.Op&syncs != 0
	case sim.Naming:
		return c.Op&(faultfs.OpCreate|faultfs.OpRename|faultfs.OpRemove) != 0
	case sim.Removal:
		return c.Op&(faultfs.OpRemove|faultfs.OpTruncate) != 0
	}
	return true
}

// countWrite runs on the goroutine that writes. At the trap it ends the process, and does not return.
func (m *machine) countWrite(c faultfs.Call) {
	t := m.process.trap
	if t.Nth--; t.Nth > 0 {
		return
	}
	outside.Join() // crashed may have to wait for a lock, and a goroutine of a killed process would never continue
	if t.power != nil {
		m.CutPower(t.power)
	} else {
		m.Kill()
	}
	t.crashed(fmt.Sprint(c.Op, " ", c.Name))
	select {}
}
