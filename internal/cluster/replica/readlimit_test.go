package replica

import (
	"io"
	"testing"
	"testing/synctest"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/faultfs"
	"github.com/gantrymq/gantry/internal/vfs/memfs"
	"github.com/gantrymq/gantry/remoting"
)

// replicas 15
func TestRestartedMasterWaitsForAnAckOfItsUnconfirmedEnd(t *testing.T) {
	withRig(t, classic, 2, func(r *rig) {
		r.end = 300
		r.resume(100)
		s := r.connect(0, 200)
		if r.shows("the slave is behind", 200); !r.unconfirmed.Load() {
			r.t.Error("the queues count as confirmed")
		}
		if r.acknowledge(s, 300); r.unconfirmed.Load() {
			r.t.Error("the queues stay unconfirmed")
		}
	})
}

func loadLimit(fsys vfs.FS) *limitFile {
	f := &limitFile{env: testEnv(nil)}
	f.env.FS, f.env.Dir = fsys, "/"
	f.load()
	return f
}

func TestReadLimitSurvivesACrashAtEveryWrite(t *testing.T) {
	for _, next := range []offset{200, unlimited} {
		for k, crashed := 0, true; crashed; k++ {
			mem := memfs.NewCrashable(1)
			loadLimit(mem).set(func() offset { return 100 })
			disk := faultfs.CrashAt(mem, k)
			f := loadLimit(mem)
			f.env.FS = disk
			f.set(func() offset { return next })
			crashed = disk.Crashed()
			for _, policy := range memfs.Policies() {
				if got := loadLimit(mem.CrashClone(policy, int64(k))).get(); got != next && (got != 100 || !crashed) {
					t.Fatalf("crash at %d, %v: %d instead of %d", k, policy, got, next)
				}
			}
		}
	}
}

func TestDamagedReadLimitConfirmsNothing(t *testing.T) {
	for _, text := range []string{"", "-1", "x", "99999999999999999999"} {
		mem := memfs.New()
		if err := vfs.WriteFileAtomic(mem, loadLimit(mem).path(), []byte(text)); err != nil {
			t.Fatal(err)
		}
		if got := loadLimit(mem).get(); got != 0 {
			t.Errorf("%q: %d", text, got)
		}
	}
}

func TestReplacedMasterShowsNothingUntilItHasComparedItsLog(t *testing.T) {
	for run, want := range map[string]bool{"": true, "own": false} {
		synctest.Test(t, func(t *testing.T) {
			env := testEnv(func(*remoting.Command) (*remoting.Command, error) { return nil, io.EOF })
			env.Log = stalledLog{end: 100}
			n := fencedNode(env)
			n.limitFile.env, n.version.now.Run = env, run
			n.limitFile.load()
			n.StartSlave(1)
			defer n.state.Load().tasks.stop()
			if got := n.Readable() || n.ReadableBefore() > 0; got != want {
				t.Errorf("run %q: readable %v", run, got)
			}
			n.dropReadLimit()
			if !n.Readable() {
				t.Errorf("run %q: not readable after the comparison", run)
			}
		})
	}
}
