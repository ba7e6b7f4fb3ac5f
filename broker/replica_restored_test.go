package broker

import (
	"testing"

	"github.com/gantrymq/gantry/internal/vfs"
	"github.com/gantrymq/gantry/internal/vfs/statefile"
)

func TestGroupStaysRestoredWhenItsMasterLosesItsDisk(t *testing.T) {
	const name, mark = "/store/config/restored.json", `{"restoredAt":1}`
	for kind, hasVersion := range map[string]bool{"a slave of the restored master": true, "the restored store": false} {
		runWithGroup(t, kind, func(t *testing.T, g *replicaGroup) {
			master, slave := g.pair()
			master.Send("T", 0, "a")
			master.stop()
			disk := slave.stop()
			slave.must(vfs.WriteFileAtomic(disk, name, []byte(mark)))
			if !hasVersion {
				slave.must(disk.Remove(versionFile))
				_ = disk.Remove(versionFile + ".bak") // there may be none
			}
			slave = g.start(disk, asSlave)

			master = g.start(nil, asSyncMaster)
			master.awaitSlaves(1)
			master.CreateTopic("U", 1) // the slave has copied the tables when this returns
			for _, m := range []*groupMember{master, slave} {
				if got, err := statefile.Restored.In(m.b.opts.FS, m.b.opts.Dir).Bytes(); string(got) != mark {
					t.Errorf("%s has the mark %q: %v", m.b.addr, got, err)
				}
			}
		})
	}
}
