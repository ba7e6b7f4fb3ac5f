package registrar

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/cluster/replica"
	"github.com/gantrymq/gantry/internal/testkit/servertest"
	"github.com/gantrymq/gantry/internal/vnet/memnet"
)

// A rival is another master of the rig's name. It takes the name without asking.
type rival struct{ gone atomic.Bool }

const rivalAddr = "127.0.0.1:3"

func (v *rival) registerWith(t *testing.T, host *memnet.Host, nameServers ...string) {
	startRigWith(t, host, time.Second, nameServers, func(env *Env) { env.Addr = func() string { return rivalAddr } }).registerAll()
}

// meet makes a rig find the rival wherever a name server lists it.
func (v *rival) meet(env *Env) {
	env.CheckMaster = func(_ context.Context, addr string) error {
		if addr == rivalAddr && !v.gone.Load() {
			return errors.New("the group has a master already")
		}
		return nil
	}
}

// expectDuplicate waits for the next periodic registration.
func (r *rig) expectDuplicate(want bool, when string) {
	r.t.Helper()
	if time.Sleep(70 * time.Second); (r.Duplicate() != nil) != want {
		r.t.Errorf("%s: Duplicate returns %v", when, r.Duplicate())
	}
}

func TestTheFirstMasterIsNoDuplicateWhileANameServerListsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host, v := memnet.New().Host(), new(rival)
		a, b := servertest.NameServer(t, host, "127.0.0.1:0").Addr().String(), servertest.NameServer(t, host, "127.0.0.1:0").Addr().String()
		first := startRigWith(t, host, time.Second, []string{a, b}, v.meet)
		first.registerAll()
		v.registerWith(t, host, b)
		first.expectDuplicate(false, "the rival has one name server")
		v.registerWith(t, host, a)
		first.expectDuplicate(true, "the rival has both")
	})
}

func TestADeadNameServerKeepsNoMasterADuplicate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host, v := memnet.New().Host(), new(rival)
		taken, free := servertest.NameServer(t, host, "127.0.0.1:0"), servertest.NameServer(t, host, "127.0.0.1:0")
		v.registerWith(t, host, taken.Addr().String())
		second := startRigWith(t, host, time.Second, []string{taken.Addr().String(), free.Addr().String()}, v.meet)
		second.expectDuplicate(true, "the rival was there first")
		servertest.Stop(t, taken)
		second.expectDuplicate(true, "the rival outlives its name server")
		v.gone.Store(true)
		if time.Sleep(2 * retryInterval); second.Duplicate() != nil {
			t.Errorf("the rival has gone: %v", second.Duplicate())
		}
	})
}

func TestASlaveIsNoDuplicate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		host, v := memnet.New().Host(), new(rival)
		names := servertest.NameServer(t, host, "127.0.0.1:0").Addr().String()
		v.registerWith(t, host, names)
		second := startRigWith(t, host, time.Second, []string{names}, v.meet)
		second.expectDuplicate(true, "as a master")
		second.role.Store(&replica.Role{Slave: true})
		second.expectDuplicate(false, "as a slave")
	})
}
