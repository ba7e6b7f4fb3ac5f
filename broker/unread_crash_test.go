package broker

import (
	"strings"
	"testing"

	"github.com/gantrymq/gantry/internal/vfs/memfs"
)

func TestUnreadMessagesThatEndedBeforeACrashAreLogged(t *testing.T) {
	withGroup(t, func(t *testing.T, g *replicaGroup) {
		m := g.start(nil, "")
		for _, text := range []string{"a", "b", "c"} {
			m.Send("T", 0, text)
		}
		m.b.offsets.Commit("Late", "T", 0, 1)
		m.b.offsets.Commit("Current", "T", 0, 3)
		m.must(m.b.ops.Save())
		m.fill(2)
		m.set("fileReservedTime", "0")
		m.expireTo(1)
		crashed := m.b.opts.FS.(*memfs.FS).CrashClone(memfs.KeepAll)

		const line = "behind the start of its queues"
		m = g.start(m.stop(), "")
		if strings.Contains(m.logText(), line) {
			t.Error("the loss is logged again after a clean stop")
		}
		m.stop()
		text := g.start(crashed, "").logText()
		if strings.Count(text, line) != 1 || !strings.Contains(text, "group=Late topic=T messages=2") {
			t.Errorf("after the crash:\n%s", text)
		}
	})
}
