package broker

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

func TestNewDefaultOverrulesNoStoredChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startRig(t)
		file := statefile.Settings.In(r.b.opts.FS, r.b.opts.Dir)
		// Release 0.4.0 had the default 15.
		const stored = `{"transactionCheckMax": {"value": "7", "replaces": {"value": "15", "from": "options"}}}`
		if err := vfs.WriteFileAtomic(file.FS, file.Path, []byte(stored)); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			r.restart(func(o *Options) { o.Config = smallOptions(o.Network).Config })
			r.wantSettings("transactionCheckMax=7")
		}
		r.restart(func(o *Options) {
			if err := o.Set("transactionCheckMax", "9"); err != nil {
				t.Fatal(err)
			}
		})
		r.wantSettings("transactionCheckMax=9")
	})
}

func (m *groupMember) awaitSetting(name, want string) {
	m.t.Helper()
	m.until(name+"="+want, func() bool { return m.b.Settings().Value(name) == want })
}

func TestReplacedSlaveInheritsChangedSettingsOnce(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master := g.start(nil, asSyncMaster)
		master.set("fileReservedTime", "720")
		master.set("regionId", "here")
		slave := g.start(nil, asSlave)
		slave.awaitSetting("fileReservedTime", "720")
		master.awaitSlaves(1)
		master.CreateTopic("T", 1)
		time.Sleep(5 * time.Second)

		master.set("maxMessageSize", "1000") // for this replica alone
		slave = g.start(slave.stop(), asSlave)
		time.Sleep(5 * time.Second)
		if s := slave.b.Settings(); s.Value("fileReservedTime") != "720" || s.Value("regionId") == "here" || s.Value("maxMessageSize") == "1000" {
			t.Errorf("the slave has %v", s)
		}
	})
}

func TestMasterWithAnEmptyDiskGetsChangedSettingsBack(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		master, slave := g.start(nil, asSyncMaster), g.start(nil, asSlave)
		master.awaitSlaves(1)
		master.CreateTopic("T", 1)
		master.Send("T", 0, "kept")
		master.set("fileReservedTime", "720")
		slave.set("fileReservedTime", "720")
		time.Sleep(5 * time.Second)
		master.stop()
		g.start(nil, asSyncMaster).awaitSetting("fileReservedTime", "720")
	})
}

func TestBrokerHasARetentionByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { startRig(t).wantSettings("fileReservedTime=72") })
}

func TestFlippedBitInTheOffsetsSkipsNothing(t *testing.T) {
	for _, isRunning := range []bool{false, true} {
		t.Run(fmt.Sprint("while running: ", isRunning), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := startRig(t, func(o *Options) { o.Logger = nil })
				r.CreateTopic("T", 1)
				for range 100 {
					r.Peer.Send("T", 0, "body")
				}
				for _, offset := range []int64{50, 10} { // the group has gone back, so its previous offset would skip too
					r.b.offsets.Commit("CG", "T", 0, offset)
					if err := r.b.offsets.Save(); err != nil {
						t.Fatal(err)
					}
				}
				opts, path := r.b.opts, r.b.offsets.Path()
				flip := func() {
					data, err := vfs.ReadFile(opts.FS, path, 1<<20)
					if err != nil || !bytes.Contains(data, []byte("{0:10}")) {
						t.Fatalf("%s, %v", data, err)
					}
					if err := vfs.WriteFileAtomic(opts.FS, path, bytes.Replace(data, []byte("{0:10}"), []byte("{0:90}"), 1)); err != nil {
						t.Fatal(err)
					}
				}
				if isRunning {
					flip()
				}
				r.Peer.Close()
				stopBroker(t, r.b)
				if !isRunning {
					flip()
				}
				if got, _ := openRig(t, opts).offsets.Query("CG", "T", 0); got != 10 {
					t.Errorf("the group continues at %d, want 10", got)
				}
			})
		})
	}
}
